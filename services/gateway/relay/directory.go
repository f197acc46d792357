package relay

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"net"
	"os"
	"path/filepath"
)

// parentBytesMax is the longest temporary directory that leaves room for the sockets' names. A socket's path has at
// most 103 bytes on macOS.
const parentBytesMax = 64

// directory is what a client takes for the directory of a node. Only its user can enter it.
type directory struct {
	path             string
	secret           []byte
	sessions, values net.Listener
}

func createDirectory(ctx context.Context, parent string) (*directory, error) {
	if parent == "" {
		parent = os.TempDir()
	}
	if len(parent) > parentBytesMax || !filepath.IsAbs(parent) {
		parent = "/tmp"
	}
	path, err := os.MkdirTemp(parent, "mobula-relay-")
	if err != nil {
		return nil, err
	}
	d := &directory{path: path, secret: make([]byte, 32)}
	_, _ = rand.Read(d.secret) // Read never returns an error.
	var sessionsErr, valuesErr error
	d.sessions, sessionsErr = new(net.ListenConfig).Listen(ctx, "unix", filepath.Join(path, "node.sock"))
	d.values, valuesErr = new(net.ListenConfig).Listen(ctx, "unix", filepath.Join(path, "values.sock"))
	if err := errors.Join(sessionsErr, valuesErr,
		os.WriteFile(filepath.Join(path, "token"), []byte(hex.EncodeToString(d.secret)+"\n"), 0o600)); err != nil {
		return nil, errors.Join(err, d.remove())
	}
	return d, nil
}

// remove closes the listeners, and deletes the directory with the snapshots in it.
func (d *directory) remove() error {
	for _, l := range []net.Listener{d.sessions, d.values} {
		if l != nil {
			_ = l.Close() // It may be closed already.
		}
	}
	return os.RemoveAll(d.path)
}
