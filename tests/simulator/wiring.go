package simulator

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"syscall"
	"time"

	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/tests/simulator/network"
	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

const (
	// The typical delays of a message between machines, and within a machine.
	remoteLatency, localLatency = 300 * time.Microsecond, 30 * time.Microsecond
	// A connection times out when its peer has been silent for a lease. The last acknowledgement may have come
	// keepAliveIdle before a cut.
	keepAliveIdle = 2 * time.Second
)

// wiring connects the machines, and behaves like TCP when they are cut off: data waits, and each end times out by
// itself.
type wiring struct {
	clock   *network.Scheduler
	history *history
	rand    *rand.Rand
	cuts    []*cut

	connections []*connection
	// onFrames is called with the frames that a node writes to a peer.
	onFrames func(n, peer *node, data []byte)
}

// cut blocks one direction. A nil machine stands for the servers.
type cut struct{ from, to *machine }

func newWiring(clock *network.Scheduler, h *history) *wiring {
	return &wiring{clock: clock, history: h, rand: clock.Rand("timeouts")}
}

// carries reports whether packets get from one machine to another. A nil machine stands for the servers.
func (wr *wiring) carries(from, to *machine) bool {
	return (from == nil || !from.off) && (to == nil || !to.off) &&
		!slices.ContainsFunc(wr.cuts, func(c *cut) bool { return *c == cut{from, to} })
}

func (wr *wiring) connects(a, b *machine) bool { return wr.carries(a, b) && wr.carries(b, a) }

// block adds cuts, and returns the function that heals them.
func (wr *wiring) block(cuts ...*cut) (heal func()) {
	wr.cuts = append(wr.cuts, cuts...)
	wr.changed()
	return func() {
		wr.cuts = slices.DeleteFunc(wr.cuts, func(c *cut) bool { return slices.Contains(cuts, c) })
		wr.changed()
	}
}

func (wr *wiring) healAll() {
	wr.cuts = nil
	wr.changed()
}

// changed starts or stops the timeouts of the connections, and continues the queues, after a change of the cuts or of a
// machine's power.
func (wr *wiring) changed() {
	for _, c := range wr.connections {
		if silent := !wr.connects(c.nodes[0].machine, c.nodes[1].machine); silent != c.silent {
			c.silent = silent
			if c.timeouts++; silent {
				wr.startTimeouts(c)
			}
		}
	}
	wr.clock.Reopen()
}

func (wr *wiring) startTimeouts(c *connection) {
	current := c.timeouts
	for _, end := range c.ends {
		wr.clock.After(scenario.Lease-time.Duration(wr.rand.Int64N(int64(keepAliveIdle))), func() {
			if c.timeouts == current && end.Open() {
				c.onBroken()
				end.Abort(syscall.ETIMEDOUT)
			}
		})
	}
}

// reset breaks the connections between two machines.
func (wr *wiring) reset(a, b *machine) {
	for _, c := range wr.connections {
		if x, y := c.nodes[0].machine, c.nodes[1].machine; x == a && y == b || x == b && y == a {
			c.onBroken()
			c.ends[wr.rand.IntN(2)].Abort(syscall.ECONNRESET)
		}
	}
}

// disconnect ends the connections of a node whose process has died. What it has written may or may not arrive.
func (wr *wiring) disconnect(n *node) {
	for _, c := range wr.connections {
		if i := slices.Index(c.nodes[:], n); i >= 0 && (n.machine.off || wr.rand.IntN(2) == 0) {
			c.ends[i].Abort(syscall.ECONNRESET)
		} else if i >= 0 {
			_ = c.ends[i].Close() // It cannot fail.
		}
	}
}

func (wr *wiring) closeAll() {
	for _, c := range wr.connections {
		c.ends[0].Abort(net.ErrClosed)
		c.ends[1].Abort(net.ErrClosed)
	}
}

// dial connects a node to the node that runs on a machine now. The handshake takes one round trip.
func (wr *wiring) dial(ctx context.Context, from *node, to *machine, protocol string) (net.Conn, error) {
	if from.exited != 0 {
		return nil, net.ErrClosed
	}
	queue := func(a, b *machine) *network.Queue {
		return wr.clock.NewQueue(fmt.Sprint(a.number, b.number, protocol), remoteLatency, func() bool {
			return wr.carries(a, b) && !a.isPaused() && !b.isPaused()
		})
	}
	forth, back := queue(from.machine, to), queue(to, from.machine)
	var nc *network.Conn
	answered := make(chan struct{})
	forth.Post(func() {
		if ctx.Err() == nil && from.exited == 0 && to.node.exited == 0 {
			nc = wr.accept(from, to.node, protocol, forth, back)
			wr.changed() // The way back may be cut.
		}
		back.Post(func() { close(answered) })
	})
	select {
	case <-answered:
		if nc == nil {
			return nil, syscall.ECONNREFUSED
		}
		return nc, nil
	case <-ctx.Done():
		if nc != nil {
			nc.Abort(net.ErrClosed)
		}
		return nil, ctx.Err()
	}
}

// accept opens a connection, and returns the end of the node that has dialed.
func (wr *wiring) accept(from, to *node, protocol string, forth, back *network.Queue) *network.Conn {
	c, h := &connection{nodes: [2]*node{from, to}, channels: make(map[uint16]*link)}, wr.history
	c.ends[0], c.ends[1] = network.Pipe(forth, back)
	wr.connections = append(wr.connections, c)
	number := len(wr.connections)
	for i, end := range c.ends {
		end.OnEnd = func(err error) {
			c.onEnd(wr.clock.Now())
			h.trace.add(Messages, "%v: %s connection %d to %v has ended: %v", c.nodes[i], protocol,
				number, c.nodes[1-i], err)
		}
		if protocol == kernel.ProtocolSession {
			peer := fmt.Sprintf("%v (connection %d)", c.nodes[i], number)
			end.Framed = true
			end.OnWrite = func(data []byte) {
				c.onWrite(h, i, data)
				wr.checkOneConnection(c, i, wire.Frame(data))
				h.checkWrite(c.nodes[i], c.nodes[1-i], data)
				countLocations(h, data)
				wr.onFrames(c.nodes[i], c.nodes[1-i], data)
			}
			end.OnReceive = func(data []byte) {
				h.trace.frames(Messages, c.nodes[1-i].name, peer, data)
				h.checkReceipt(c.nodes[i], c.nodes[1-i], data)
			}
		}
	}
	go to.serve(c.ends[1], from, protocol)
	return c.ends[0]
}
