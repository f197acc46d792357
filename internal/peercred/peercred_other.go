//go:build !linux

package peercred

import "net"

func checkUser(*net.UnixConn, int) error { return nil }
