//go:build !portable

package wire

import "golang.org/x/sys/unix"

// mayHaveUnread reports whether the peer of a Unix socket has not read all that was written. It also returns true if
// the kernel does not tell.
func mayHaveUnread(fd uintptr) bool {
	queued, err := unix.IoctlGetInt(int(fd), unix.SIOCOUTQ)
	return err != nil || queued > 0
}
