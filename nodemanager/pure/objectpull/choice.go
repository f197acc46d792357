package objectpull

import (
	"math"
	"slices"
)

// The cost of a source is the time until the reader has the value. Its unit is the time that a node of the usual speed
// needs for one byte.
const (
	// hopCost is the delay that each relay adds. A link of 10 Gbit/s carries that many bytes in 0.2 ms. The readers of
	// a value that is much larger form a chain, in which each link carries the value once. Those of a smaller value
	// form a tree, unless the nodes are busy with other values.
	hopCost = 256 << 10
	// originFactor raises the cost of the origin. It alone can send the first copy of each value, and it may also serve
	// readers that this node does not know, and values that nobody has asked for yet.
	originFactor = 2
	// newPairShare is the share of a reader's other values that is added to the cost of a source from which it reads
	// nothing yet. Many connections on one link overflow its queue, and TCP then sends many bytes twice.
	newPairShare = 0.5
	// avoidedMax is how many sources may fail for a reader before it is sent to the origin. A firewall may separate it
	// from all other readers, and each attempt then takes a second.
	avoidedMax = 3
)

// path describes how the bytes reach a copy.
type path struct {
	choice uint64  // the choice for which the other fields were computed
	relays int     // the number of incomplete copies on the path, including this one
	speed  float64 // that of the slowest node on the path, as a share of the usual speed
	// barred means that the path passes through the reader, or that it begins with a copy that waits for a source.
	barred bool
}

// choose returns the best source for a request. A nil copy stands for the origin, which is a candidate only if
// withOrigin is set. An incomplete copy serves only receivers, and none from which it reads itself, directly or not.
// Nor does it serve before it has a source. So readers that wait for the origin keep the order of their requests.
func (o *Object) choose(r Request, withOrigin bool) (best *replica, found bool) {
	if withOrigin && len(r.Avoid) >= avoidedMax {
		return nil, true
	}
	load, least := o.cfg.Load, math.Inf(1)
	reader := load.hosts[r.From.Node]
	own := float64(o.cfg.Size) * load.receivingSpeed(reader)
	newPair := func(source *host) float64 {
		if reader == nil || reader.sources[source] > 0 {
			return 0
		}
		return own * float64(max(len(reader.reads)-1, 0)) * newPairShare
	}
	if withOrigin {
		h := load.hosts[o.originPeer().Node]
		least, found = (h.busy()+own)/load.sendingSpeed(h)*originFactor+newPair(h), true
	}
	o.choices++
	for _, c := range o.copies {
		if slices.Contains(r.Avoid, c.Node) || !c.complete && !r.Receiving {
			continue
		}
		p := o.pathTo(c, r.From)
		if p.barred {
			continue
		}
		h := load.hostOf(c)
		if cost := (h.busy()+own)/p.speed + float64(max(p.relays, 1))*hopCost + newPair(h); cost < least {
			best, least, found = c, cost, true
		}
	}
	return best, found
}

// pathTo returns the path to a copy. It computes each path once for each choice.
func (o *Object) pathTo(c *replica, reader Peer) path {
	if c.path.choice == o.choices {
		return c.path
	}
	p := path{choice: o.choices, speed: 1}
	if c.source != nil {
		p = o.pathTo(c.source, reader)
	}
	if !c.complete {
		p.relays++
	}
	p.speed = min(p.speed, o.cfg.Load.sendingSpeed(o.cfg.Load.hostOf(c)))
	p.barred = p.barred || c.Node == reader.Node || !c.complete && c.from == nil
	c.path = p
	return p
}

// originPeer returns the origin, which is the zero value if this node has the bytes.
func (o *Object) originPeer() Peer {
	if o.state == Local {
		return Peer{}
	}
	return o.origin
}

// originServes reports whether a request can be sent to the origin.
func (o *Object) originServes(r Request) bool {
	return o.state == Local ||
		o.state == Located && !slices.Contains(r.Avoid, o.origin.Node) && o.origin.Node != r.From.Node
}

// hasOtherCopy reports whether a reader could use a complete copy instead of the origin.
func (o *Object) hasOtherCopy(r Request) bool {
	return slices.ContainsFunc(o.copies, func(c *replica) bool {
		return c.complete && c.Node != o.origin.Node && !slices.Contains(r.Avoid, c.Node)
	})
}

// assign records that a request is sent to a copy, or else to the origin. It returns that source.
func (o *Object) assign(r Request, c *replica) Peer {
	source := o.originPeer()
	if c != nil {
		source = c.asSource()
	} else if source != (Peer{}) {
		source.Optional = source.Optional || o.hasOtherCopy(r)
	}
	if reader := o.find(r.From.Node); reader != nil && r.Receiving && !reader.complete {
		o.cfg.Load.connect(reader, source.Node, c)
	}
	return source
}

// reassign chooses another source for a copy that is being received, if possible not on the node slow. It reports
// whether the source has changed.
func (o *Object) reassign(c *replica, slow *host) (source Peer, changed bool) {
	r := Request{From: c.Peer, Receiving: true, Avoid: append(slices.Clip(c.avoid), slow.node)}
	before := c.from
	o.cfg.Load.recharge(c, 0)
	best, found := o.choose(r, o.originServes(r))
	if !found {
		o.cfg.Load.charge(c)
		return Peer{}, false
	}
	source = o.assign(r, best)
	return source, source.Node != before.node
}
