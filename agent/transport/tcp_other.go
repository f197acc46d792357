//go:build !linux || portable

package transport

import (
	"net"
	"time"
)

// setUserTimeout does nothing. On this system only keep-alive probes detect an unreachable machine.
func setUserTimeout(*net.TCPConn, time.Duration) error { return nil }

// limitRetransmissionDelay reports that this system cannot limit the time between two retransmissions.
func limitRetransmissionDelay(*net.TCPConn, time.Duration) bool { return false }

// limitUnsent does nothing. On this system, only the size of the socket's buffer limits the unsent bytes.
func limitUnsent(*net.TCPConn, int) error { return nil }

// avoidBBR does nothing, because this system cannot choose the congestion control of a connection.
func avoidBBR(*net.TCPConn, time.Duration) error { return nil }
