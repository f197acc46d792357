// Package peercred checks which user is at the other end of a Unix socket.
package peercred

import (
	"fmt"
	"net"
)

// Check returns an error unless nc is a Unix socket whose other end belongs to the given user.
//
// Only Linux tells the user. On other systems Check accepts every Unix socket, so the permissions of the socket's directory must protect it.
func Check(nc net.Conn, uid int) error {
	uc, ok := nc.(*net.UnixConn)
	if !ok {
		return fmt.Errorf("a session needs a Unix socket, not %T", nc)
	}
	return checkUser(uc, uid)
}
