// Package peercred checks which user is at the other end of a Unix socket.
package peercred

import (
	"errors"
	"fmt"
	"net"

	"github.com/mobula-dev/mobula/internal/platform"
)

// Check returns an error unless nc is a Unix socket whose other end belongs to the given user.
func Check(nc net.Conn, uid int) error {
	uc, ok := nc.(*net.UnixConn)
	if !ok {
		return fmt.Errorf("a session needs a Unix socket, not %T", nc)
	}
	return checkUser(uc, uid)
}

// checkUser compares only the user. It ignores the peer's pid, because a process in another pid namespace sees a
// different pid for itself.
func checkUser(uc *net.UnixConn, uid int) error {
	raw, err := uc.SyscallConn()
	if err != nil {
		return fmt.Errorf("peer of the socket: %w", err)
	}
	var peer int
	closed := raw.Control(func(fd uintptr) { peer, err = platform.PeerUser(int(fd)) })
	if err := errors.Join(closed, err); err != nil {
		return fmt.Errorf("peer of the socket: %w", err)
	}
	if peer != uid {
		return fmt.Errorf("the process at the other end belongs to user %d, the node to user %d", peer, uid)
	}
	return nil
}
