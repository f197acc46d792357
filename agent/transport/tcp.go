package transport

import (
	"fmt"
	"net"
	"time"
)

// silence is how long to wait for an unreachable machine to acknowledge data, or keep-alive probes on an idle connection.
const silence = 5 * time.Second

// tune configures a connection so that the system notices when the other machine becomes unreachable.
func tune(nc net.Conn) error {
	tcp, ok := nc.(*net.TCPConn)
	if !ok {
		return fmt.Errorf("%T is not a TCP connection", nc)
	}
	if err := tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: 2 * time.Second, Interval: time.Second, Count: 3}); err != nil {
		return fmt.Errorf("enable keep-alive probes: %w", err)
	}
	return setUserTimeout(tcp)
}
