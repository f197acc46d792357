package simulator

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"syscall"
	"time"

	"github.com/mobula-dev/mobula/nodemanager/service"
	"github.com/mobula-dev/mobula/tests/simulator/network"
	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

const (
	// The typical delays of a message between machines, and within a machine.
	remoteLatency, localLatency = 300 * time.Microsecond, 30 * time.Microsecond
	// A connection times out when its peer has been silent for a lease. The last acknowledgement may have come keepAliveIdle before a cut.
	keepAliveIdle = 2 * time.Second
)

// wiring connects the machines, and behaves like TCP when they are cut off: data waits, and each end times out by itself.
type wiring struct {
	clock   *network.Scheduler
	history *history
	rand    *rand.Rand
	cuts    []*cut
}

// cut blocks one direction. A nil machine stands for the servers.
type cut struct{ from, to *machine }

func newWiring(clock *network.Scheduler, h *history) *wiring {
	return &wiring{clock: clock, history: h, rand: clock.Rand("timeouts")}
}

// carries reports whether packets get from one machine to another. A nil machine stands for the servers.
func (wr *wiring) carries(from, to *machine) bool {
	return (from == nil || !from.off) && (to == nil || !to.off) && !slices.ContainsFunc(wr.cuts, func(c *cut) bool { return *c == cut{from, to} })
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

// changed starts or stops the timeouts of the links, and continues the queues, after a change of the cuts or of a machine's power.
func (wr *wiring) changed() {
	for _, l := range wr.history.links {
		if silent := !wr.connects(l.nodes[0].machine, l.nodes[1].machine); silent != l.silent {
			l.silent = silent
			if l.timeouts++; silent {
				wr.startTimeouts(l)
			}
		}
	}
	wr.clock.Reopen()
}

func (wr *wiring) startTimeouts(l *link) {
	current := l.timeouts
	for _, end := range l.ends {
		wr.clock.After(scenario.Lease-time.Duration(wr.rand.Int64N(int64(keepAliveIdle))), func() {
			if l.timeouts == current && end.Open() {
				l.broken = l.broken || l.closed == 0
				end.Abort(syscall.ETIMEDOUT)
			}
		})
	}
}

// reset breaks the connections between two machines.
func (wr *wiring) reset(a, b *machine) {
	for _, l := range wr.history.links {
		if x, y := l.nodes[0].machine, l.nodes[1].machine; x == a && y == b || x == b && y == a {
			l.broken = l.broken || l.closed == 0
			l.ends[wr.rand.IntN(2)].Abort(syscall.ECONNRESET)
		}
	}
}

// disconnect ends the connections of a node whose process has died. What it has written may or may not arrive.
func (wr *wiring) disconnect(n *node) {
	for _, l := range wr.history.links {
		if i := slices.Index(l.nodes[:], n); i >= 0 && (n.machine.off || wr.rand.IntN(2) == 0) {
			l.ends[i].Abort(syscall.ECONNRESET)
		} else if i >= 0 {
			_ = l.ends[i].Close() // It cannot fail.
		}
	}
}

func (wr *wiring) closeAll() {
	for _, l := range wr.history.links {
		l.ends[0].Abort(net.ErrClosed)
		l.ends[1].Abort(net.ErrClosed)
	}
}

// dial connects a node to the node that runs on a machine now. The handshake takes one round trip.
func (wr *wiring) dial(ctx context.Context, from *node, to *machine, protocol string) (net.Conn, error) {
	if from.exited != 0 {
		return nil, net.ErrClosed
	}
	queue := func(a, b *machine) *network.Queue {
		return wr.clock.NewQueue(fmt.Sprint(a.number, b.number, protocol), remoteLatency, func() bool { return wr.carries(a, b) && !a.isPaused() && !b.isPaused() })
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

// accept opens a link, and returns the end of the node that has dialed.
func (wr *wiring) accept(from, to *node, protocol string, forth, back *network.Queue) *network.Conn {
	l, h := &link{protocol: protocol, nodes: [2]*node{from, to}}, wr.history
	l.ends[0], l.ends[1] = network.Pipe(forth, back)
	h.links = append(h.links, l)
	number := len(h.links)
	for i, end := range l.ends {
		end.OnEnd = func(err error) {
			if l.closed == 0 {
				l.closed = wr.clock.Now()
			}
			h.trace.add(Messages, "%v: %s link %d to %v has ended: %v", l.nodes[i], protocol, number, l.nodes[1-i], err)
		}
		if protocol == service.ProtocolSession {
			peer := fmt.Sprintf("%v (link %d)", l.nodes[i], number)
			end.Framed = true
			end.OnWrite = func(data []byte) {
				l.sent[i] = append(l.sent[i], data...)
				h.checkWrite(l.nodes[i], l.nodes[1-i], data)
			}
			end.OnReceive = func(data []byte) {
				h.trace.frames(Messages, l.nodes[1-i].name, peer, data)
				h.checkReceipt(l.nodes[i], l.nodes[1-i], data)
			}
		}
	}
	go to.serve(l.ends[1], from, protocol)
	return l.ends[0]
}
