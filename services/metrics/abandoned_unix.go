//go:build unix

package metrics

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/mobula-dev/mobula/internal/descriptor"
)

// abandoned reports whether the process that created a file has exited. That process holds a lock on the file while it
// runs. Node.js cannot lock files, so its processes listen on a socket of that name instead.
func abandoned(name string) bool {
	if info, err := os.Stat(name); err == nil && info.Mode().Type() == fs.ModeSocket {
		conn, err := (&net.Dialer{Timeout: time.Second}).Dial("unix", name)
		if err == nil {
			_ = conn.Close()
		}
		return errors.Is(err, syscall.ECONNREFUSED)
	}
	f, err := os.Open(name)
	if err != nil {
		return os.IsNotExist(err)
	}
	defer func() { _ = f.Close() }()
	return descriptor.Flock(f, syscall.LOCK_SH|syscall.LOCK_NB) == nil
}
