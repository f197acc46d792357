package otlp

import (
	"net"
	"sync"
)

// outage breaks the connections of listeners.
type outage struct {
	mu sync.Mutex
	// open and refusals are guarded by mu.
	open []net.Conn
	// refusals is the number of new connections that are still to be closed.
	refusals int
}

// begin closes the open connections, and then so many new connections.
func (o *outage) begin(refusals int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, conn := range o.open {
		_ = conn.Close() // The server may have closed it already.
	}
	o.open, o.refusals = nil, refusals
}

// admit reports whether a new connection may stay open.
func (o *outage) admit(conn net.Conn) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.refusals > 0 {
		o.refusals--
		return false
	}
	o.open = append(o.open, conn)
	return true
}

// guard returns a listener whose connections the outage breaks.
func (o *outage) guard(l net.Listener) net.Listener { return guarded{l, o} }

// guarded is a listener that is subject to an outage.
type guarded struct {
	net.Listener
	outage *outage
}

// Accept returns the next connection that the outage admits.
func (g guarded) Accept() (net.Conn, error) {
	for {
		conn, err := g.Listener.Accept()
		if err != nil || g.outage.admit(conn) {
			return conn, err
		}
		_ = conn.Close() // The client is meant to see a failure.
	}
}
