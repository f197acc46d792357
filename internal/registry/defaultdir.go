package registry

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/mobula-dev/mobula/internal/descriptor"
)

// The Python client repeats these names and limits in _program/default_node.py.
const (
	// hostFile is the file in a node's directory that names the host on which the node ran last. Earlier versions do
	// not write it.
	hostFile = "host"
	// hostPrefix starts the name of each host's directory in the cache.
	hostPrefix = "host-"
	// dirMax is the longest path of a node's directory: 103 bytes for a socket, less "/node.sock".
	dirMax = 93
)

// DefaultDir returns the directory of a node that is started without one. Machines may share a home directory, so a
// directory in the user's cache has the host's name.
func DefaultDir() (string, error) {
	if dir := os.Getenv("XDG_RUNTIME_DIR"); dir != "" {
		return filepath.Join(dir, "mobula"), nil
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	host, err := os.Hostname()
	return defaultDirIn(filepath.Join(cache, "mobula"), host), err
}

// defaultDirIn chooses between the host's own directory below old, and old itself. Earlier versions used old on every
// host.
func defaultDirIn(old, host string) string {
	own := filepath.Join(old, hostPrefix+filepath.Base(host))
	if len(own) > dirMax {
		own = filepath.Join(old, fmt.Sprintf("%s%.4x", hostPrefix, sha256.Sum256([]byte(host))))
	}
	last, ctx := HostOf(old), context.Background() // Connecting to a Unix socket does not block.
	var useOld bool
	switch {
	case len(own) > dirMax:
		useOld = true
	case isLocked(own):
	case isLocked(old): // The socket of a node on another machine refuses connections.
		useOld = last == host || last == "" && listens(ctx, old)
	case HasNode(old) && !HasNode(own):
		// If no other host has a directory, this may be the same machine with a new name, such as a container.
		useOld = last == host || last == "" || !hasHostDirs(old)
	}
	if useOld {
		return old
	}
	return own
}

// HasNode reports whether a directory has the stored identity of a node.
func HasNode(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "node"))
	return err == nil
}

func hasHostDirs(dir string) bool {
	entries, _ := os.ReadDir(dir) // After an error, the partial list is used.
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), hostPrefix) {
			return true
		}
	}
	return false
}

// isLocked reports whether a node runs in a directory, on any machine.
func isLocked(dir string) bool {
	f, err := os.Open(filepath.Join(dir, "pid"))
	if err != nil {
		return false
	}
	defer f.Close() //nolint:errcheck // nothing was written
	err = descriptor.Flock(f, syscall.LOCK_SH|syscall.LOCK_NB)
	// Closing unlocks too, but only after a child that was forked meanwhile has called exec.
	_ = descriptor.Flock(f, syscall.LOCK_UN)
	return errors.Is(err, syscall.EWOULDBLOCK)
}

// RecordHost notes in a node's directory that the node runs on this host.
func RecordHost(dir string) error {
	host, err := os.Hostname()
	if err != nil || host == HostOf(dir) {
		return err
	}
	return replaceFile(filepath.Join(dir, hostFile), []byte(host+"\n"))
}

// HostOf returns the host on which the node of a directory ran last, or "" if that is not known.
func HostOf(dir string) string {
	text, _ := os.ReadFile(filepath.Join(dir, hostFile)) // Without the file, the name is empty.
	return strings.TrimSpace(string(text))
}
