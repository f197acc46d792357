package transport

import (
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/mobula-dev/mobula/internal/tlsbatch"
)

const (
	// silence is how long to wait for an unreachable machine to acknowledge data, or keep-alive probes on an idle
	// connection. It suits a connection that can be replaced without a loss.
	silence = 5 * time.Second
	// probesPerOutage is how many probes or retransmissions are sent during the longest outage that a connection
	// outlasts. Linux closes a connection after 15 unanswered probes, whatever its user timeout is.
	probesPerOutage = 8
)

// tune configures a connection so that the system notices when the other machine becomes unreachable.
func tune(nc net.Conn) error {
	tcp, ok := nc.(*net.TCPConn)
	if !ok {
		return fmt.Errorf("%T is not a TCP connection", nc)
	}
	return setSilence(tcp, silence, time.Second)
}

// Outlast makes a connection between two nodes survive an outage or a stall that their lease survives.
func Outlast(nc net.Conn, lease time.Duration) error {
	queue := tlsbatch.Of(nc)
	if queue == nil || lease <= silence {
		return nil
	}
	tcp, ok := queue.Conn.(*net.TCPConn)
	if !ok {
		return nil
	}
	interval := max(time.Second, lease/probesPerOutage)
	if !limitRetransmissionDelay(tcp, interval) {
		// The delay doubles each time. After an outage of two thirds of the lease, the next retransmission may take as
		// long again.
		lease += lease / 2
	}
	return setSilence(tcp, lease, interval)
}

// unsentMax is enough to keep a link of 10 Gbit/s busy while the next piece of a value is encrypted.
const unsentMax = 256 << 10

// localRoundTripMax is the longest round trip of a network that counts as local.
const localRoundTripMax = 2 * time.Millisecond

// TuneForValues prepares a connection on which this node sends values.
//
// The kernel no longer buffers megabytes of its data. Such bytes delay a value that is needed urgently, and they are
// sent in vain if their reader moves to another source. On a local network, the connection also avoids BBR.
func TuneForValues(nc net.Conn) error {
	if queue := tlsbatch.Of(nc); queue != nil {
		if tcp, ok := queue.Conn.(*net.TCPConn); ok {
			return errors.Join(limitUnsent(tcp, unsentMax), avoidBBR(tcp, localRoundTripMax))
		}
	}
	return nil
}

// setSilence closes a connection whose peer has acknowledged nothing for limit. An idle connection sends a probe at
// each interval.
func setSilence(tcp *net.TCPConn, limit, interval time.Duration) error {
	const idle = 2 * time.Second
	if err := tcp.SetKeepAliveConfig(net.KeepAliveConfig{
		Enable: true, Idle: idle, Interval: interval, Count: int((limit - idle) / interval),
	}); err != nil {
		return fmt.Errorf("enable keep-alive probes: %w", err)
	}
	return setUserTimeout(tcp, limit)
}
