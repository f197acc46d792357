package peercred

import (
	"errors"
	"fmt"
	"net"

	"golang.org/x/sys/unix"
)

// checkUser ignores the peer's pid, because a process in another pid namespace knows itself by a different one.
func checkUser(uc *net.UnixConn, uid int) error {
	raw, err := uc.SyscallConn()
	if err != nil {
		return fmt.Errorf("peer of the socket: %w", err)
	}
	var cred *unix.Ucred
	closed := raw.Control(func(fd uintptr) { cred, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) })
	if err := errors.Join(closed, err); err != nil {
		return fmt.Errorf("peer of the socket: %w", err)
	}
	if int(cred.Uid) != uid {
		return fmt.Errorf("the process at the other end belongs to user %d, the node to user %d", cred.Uid, uid)
	}
	return nil
}
