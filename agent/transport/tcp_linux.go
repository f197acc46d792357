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

// avoidBBR gives a connection a congestion control that reacts to losses, if it has BBR and a round trip of less than
// limit. BBR takes the losses of a shuffle for the work of a policer. It then keeps its small share of the link for
// seconds after the other connections have finished. Over long distances it is usually the better choice.
func avoidBBR(tcp *net.TCPConn, limit time.Duration) error {
	return control(tcp, func(fd int) error {
		name, err := unix.GetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION)
		if err != nil || name != "bbr" {
			return err
		}
		info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		if err != nil || time.Duration(info.Min_rtt)*time.Microsecond >= limit {
			return err
		}
		if unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, "cubic") == nil {
			return nil
		}
		return unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, "reno") // Every user may choose it.
	})
}

func setMilliseconds(tcp *net.TCPConn, option int, d time.Duration) error {
	return setOption(tcp, option, int(d.Milliseconds()))
}

func setOption(tcp *net.TCPConn, option, value int) error {
	return control(tcp, func(fd int) error { return unix.SetsockoptInt(fd, unix.IPPROTO_TCP, option, value) })
}

// control calls f with the descriptor of a connection.
func control(tcp *net.TCPConn, f func(fd int) error) error {
	raw, err := tcp.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = raw.Control(func(fd uintptr) { failed = f(int(fd)) })
	return errors.Join(err, failed)
}
