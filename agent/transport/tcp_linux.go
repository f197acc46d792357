//go:build !portable

package transport

import (
	"errors"
	"fmt"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// tcpRTOMaxMs is TCP_RTO_MAX_MS, which Linux has since 6.15. It accepts at most rtoMax.
const tcpRTOMaxMs, rtoMax = 44, 2 * time.Minute

// setUserTimeout limits how long sent data may remain unacknowledged.
func setUserTimeout(tcp *net.TCPConn, limit time.Duration) error {
	if err := setMilliseconds(tcp, unix.TCP_USER_TIMEOUT, limit); err != nil {
		return fmt.Errorf("set the TCP user timeout: %w", err)
	}
	return nil
}

// limitRetransmissionDelay limits the time between two retransmissions, and reports whether the kernel can do that.
func limitRetransmissionDelay(tcp *net.TCPConn, limit time.Duration) bool {
	return setMilliseconds(tcp, tcpRTOMaxMs, min(limit, rtoMax)) == nil
}

// limitUnsent makes a write wait while the kernel has more than some bytes that it has not begun to send.
func limitUnsent(tcp *net.TCPConn, bytes int) error {
	return setOption(tcp, unix.TCP_NOTSENT_LOWAT, bytes)
}

func setMilliseconds(tcp *net.TCPConn, option int, d time.Duration) error {
	return setOption(tcp, option, int(d.Milliseconds()))
}

func setOption(tcp *net.TCPConn, option, value int) error {
	raw, err := tcp.SyscallConn()
	if err != nil {
		return err
	}
	var set error
	err = raw.Control(func(fd uintptr) {
		set = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, option, value)
	})
	return errors.Join(err, set)
}
