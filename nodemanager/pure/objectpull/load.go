package objectpull

import (
	"errors"
	"slices"

	"github.com/mobula-dev/mobula/internal/id"
)

// leastSpeed is the lowest speed that a node is assumed to have, as a share of the usual speed.
const leastSpeed = 1.0 / 64

// Load is what a node knows about the transfers that it has arranged, across all values: how many bytes each source
// still has to send, and how fast the readers are. The zero value is ready for use.
type Load struct {
	hosts map[id.Node]*host // the zero key stands for this node
	// usual is the rate of a reader that nothing holds up, in bytes per second.
	usual float64
	// compared means that two readers have had the first place of a chain. Until then, usual may be the rate of a slow
	// reader.
	compared bool
}

// host is a node that receives or sends values. Its record exists only for that time.
type host struct {
	node    id.Node
	reads   []*replica    // the copies that it receives
	sources map[*host]int // how many of them each node sends
	serves  []*replica    // the copies that it sends
	pending float64       // the sum of their charges

	rate        float64 // the mean of its latest reports
	received    float64 // the sum of its reports
	slowReports int     // how many reports in a row were much below what its sources could send
	slowReaders int     // how many nodes were demoted while they read from it

	peak float64 // its highest recent report
	// demoted means that the node has held its readers up. Before that, a low peak may be the fault of its sources.
	demoted bool
	sends   float64 // the rate at which it has sent, if that was why it was demoted; otherwise 0
}

// Hosts returns the number of nodes that are known to receive or send values.
func (l *Load) Hosts() int { return len(l.hosts) }

// busy returns how many bytes a node still has to send. h may be nil.
func (h *host) busy() float64 {
	if h == nil {
		return 0
	}
	return h.pending
}

// receivingSpeed returns how fast a node receives, as a share of the usual speed. h may be nil.
func (l *Load) receivingSpeed(h *host) float64 {
	if h == nil || !h.demoted {
		return 1
	}
	return l.share(h.peak)
}

// sendingSpeed returns how fast a node passes bytes on, as a share of the usual speed. h may be nil.
func (l *Load) sendingSpeed(h *host) float64 {
	if h == nil || h.sends == 0 {
		return l.receivingSpeed(h)
	}
	return min(l.receivingSpeed(h), l.share(h.sends))
}

func (l *Load) share(rate float64) float64 { return min(max(rate/max(l.usual, 1), leastSpeed), 1) }

// hostOf returns the record of the node that has a copy, or nil.
func (l *Load) hostOf(c *replica) *host {
	if c.host != nil {
		return c.host
	}
	return l.hosts[c.Node]
}

// add returns the record of a node, and creates it if necessary.
func (l *Load) add(node id.Node) *host {
	if l.hosts == nil {
		l.hosts = make(map[id.Node]*host)
	}
	if l.hosts[node] == nil {
		l.hosts[node] = &host{node: node, sources: make(map[*host]int)}
	}
	return l.hosts[node]
}

// remove takes a copy off one of a node's lists, and forgets the node if it has become idle.
func (l *Load) remove(h *host, list *[]*replica, c *replica) {
	i := slices.Index(*list, c)
	if *list = slices.Delete(*list, i, i+1); len(h.reads)+len(h.serves) == 0 {
		delete(l.hosts, h.node)
	}
}

// begin records that a copy is being received, and has no source.
func (l *Load) begin(c *replica) {
	if c.host == nil {
		c.host = l.add(c.Node)
		c.host.reads = append(c.host.reads, c)
	}
	l.disconnect(c)
}

// end records that a copy is not being received.
func (l *Load) end(c *replica) {
	if l.disconnect(c); c.host != nil {
		l.remove(c.host, &c.host.reads, c)
	}
	c.host, c.avoid = nil, nil
}

// connect records that a copy is read from a node. source is the listed copy on that node, or nil.
func (l *Load) connect(c *replica, node id.Node, source *replica) {
	if c.from == nil || c.from.node != node {
		l.disconnect(c)
		c.from = l.add(node)
		c.from.serves = append(c.from.serves, c)
		c.host.sources[c.from]++
	}
	c.source = source
	l.charge(c)
}

func (l *Load) disconnect(c *replica) {
	if c.from != nil {
		l.recharge(c, 0)
		if c.host.sources[c.from]--; c.host.sources[c.from] == 0 {
			delete(c.host.sources, c.from)
		}
		l.remove(c.from, &c.from.serves, c)
	}
	c.from, c.source = nil, nil
}

// charge counts a copy against its source. A slow reader takes only a part of the source's link, so it counts less.
func (l *Load) charge(c *replica) {
	l.recharge(c, float64(c.object.cfg.Size)*l.receivingSpeed(c.host))
}

func (*Load) recharge(c *replica, charge float64) {
	if c.from != nil {
		c.from.pending, c.charge = c.from.pending-c.charge+charge, charge
	}
}

// check verifies that a copy is in the records of the nodes that receive and send it.
func (l *Load) check(c *replica) error {
	switch {
	case c.complete != (c.host == nil),
		c.host != nil && (l.hosts[c.Node] != c.host || !slices.Contains(c.host.reads, c)):
		return errors.New("it contradicts the record of its node")
	case c.from != nil && (c.complete || l.hosts[c.from.node] != c.from || !slices.Contains(c.from.serves, c)):
		return errors.New("it contradicts the record of its source")
	}
	return nil
}
