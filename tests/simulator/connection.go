package simulator

import (
	"cmp"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/tests/simulator/network"
	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// connection connects two nodes. The first node has dialed. It enters its channels into the history as links.
type connection struct {
	nodes    [2]*node
	ends     [2]*network.Conn
	channels map[uint16]*link
	closed   time.Duration
	broken   bool // a reset or a timeout has closed it
	timeouts int  // changes when the pending timeouts no longer apply
	silent   bool
	greeted  bool    // the first node has sent its Hello
	used     [2]bool // that end has written on a channel
}

// onWrite records the frames that one end has written.
func (c *connection) onWrite(h *history, end int, data []byte) {
	for frame := range network.Frames(data) {
		f := wire.Frame(frame)
		if f.Channel() != 0 && f.Kind() == mobulav1.FrameKind_FRAME_KIND_HELLO {
			c.channels[f.Channel()] = &link{
				nodes: [2]*node{c.nodes[end], c.nodes[1-end]}, closed: c.closed, broken: c.broken,
			}
			h.links = append(h.links, c.channels[f.Channel()])
		}
		if f.Channel() != 0 && f.Kind() == mobulav1.FrameKind_FRAME_KIND_RELEASE {
			noteRelease(h, c.nodes[end], frame[wire.HeaderSize:])
		}
		switch l := c.channels[f.Channel()]; {
		case l == nil:
		case f.Kind() == mobulav1.FrameKind_FRAME_KIND_CHANNEL_CLOSE:
			l.closed = cmp.Or(l.closed, h.clock.Now())
		case l.nodes[0] == c.nodes[end]:
			l.sent[0] = append(l.sent[0], frame...)
		default:
			l.sent[1] = append(l.sent[1], frame...)
		}
	}
}

// noteRelease notes the actors whose handles their owner releases in a frame.
func noteRelease(h *history, sender *node, payload []byte) {
	var m mobulav1.Release
	must(m.UnmarshalVT(payload))
	ids, err := id.Objects(m.GetObjectIds())
	must(err)
	for oid := range ids {
		if x := h.byID[oid.Task()]; x != nil && x.op.Kind == scenario.Actor && x.owner() == sender {
			x.released = cmp.Or(x.released, h.clock.Now())
		}
	}
}

// These counts show which races a run has had.
const (
	crossedDials = "race: two nodes dial each other at once"
	redial       = "race: a node connects to a peer again"
)

// checkOneConnection checks invariant 12. first is the first frame that an end is writing.
func (wr *wiring) checkOneConnection(c *connection, end int, first wire.Frame) {
	hello := end == 0 && !c.greeted
	c.greeted = true
	if !hello && (c.used[end] || first.Channel() == 0) {
		return
	}
	c.used[end] = !hello
	for _, other := range wr.connections {
		i := slices.Index(other.nodes[:], c.nodes[end])
		switch {
		case other == c || i < 0 || other.nodes[1-i] != c.nodes[1-end]:
		case !hello && other.used[i] && other.ends[i].Open():
			wr.history.report(twoConnections, nil, "%v has two connections to %v", c.nodes[end], c.nodes[1-end])
		case hello && other.used[i]:
			wr.history.counts[redial]++
		case hello && other.greeted && other.closed == 0:
			wr.history.counts[crossedDials]++
		}
	}
}

// onBroken is called before a reset or a timeout.
func (c *connection) onBroken() {
	if c.closed != 0 {
		return
	}
	c.broken = true
	for _, l := range c.channels {
		l.broken = l.closed == 0
	}
}

// onEnd is called when either end has closed.
func (c *connection) onEnd(now time.Duration) {
	c.closed = cmp.Or(c.closed, now)
	for _, l := range c.channels {
		l.closed = cmp.Or(l.closed, now)
	}
}
