//go:build !linux

package transport

import "net"

// setUserTimeout does nothing. On this system only keep-alive probes detect an unreachable machine.
func setUserTimeout(*net.TCPConn) error { return nil }
