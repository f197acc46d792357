package objectpull

import (
	"errors"
	"fmt"
	"slices"

	"github.com/mobula-dev/mobula/internal/id"
)

// replica is the copy of a node whose upstream is this node.
type replica struct {
	Peer
	object   *Object
	complete bool

	// These fields are set while the copy is being received.
	host   *host
	avoid  []id.Node // the sources that have failed for it
	from   *host     // the node from which it is read, or nil until it has one
	source *replica  // the listed copy on that node, or nil
	charge float64   // its part of from.pending

	path path
}

// asSource returns the node of a copy, for the reader that is sent there.
func (c *replica) asSource() Peer {
	source := c.Peer
	source.Optional = true
	return source
}

// Copied records that a node has a complete copy.
func (o *Object) Copied(p Peer) []Effect {
	o.enter(p, true)
	return o.settle()
}

// Abandoned records that a node has stopped receiving the bytes.
func (o *Object) Abandoned(node id.Node) {
	o.drop(func(c *replica) bool { return c.Node == node && !c.complete })
}

// Copies returns the nodes that have reported a complete copy.
func (o *Object) Copies() (peers []Peer) {
	for _, r := range o.copies {
		if r.complete {
			peers = append(peers, r.Peer)
		}
	}
	return peers
}

// LinkClosed forgets the copy and the requests of the node behind a link. It does not concern the upstream: see
// UpstreamLost.
func (o *Object) LinkClosed(link any) {
	o.drop(func(c *replica) bool { return c.Link == link })
	o.requests = slices.DeleteFunc(o.requests, func(r Request) bool { return r.From.Link == link })
}

// enter adds or renews the copy of a node. An incomplete copy has no source afterwards.
func (o *Object) enter(p Peer, complete bool) *replica {
	c := o.find(p.Node)
	if c == nil {
		c = &replica{object: o}
		for _, reader := range o.copies { // They still read from an earlier copy on that node.
			if reader.from != nil && reader.from.node == p.Node {
				reader.source = c
			}
		}
		o.copies = append(o.copies, c)
	}
	if c.Peer, c.complete = p, complete; complete {
		o.cfg.Load.end(c)
	} else {
		o.cfg.Load.begin(c)
	}
	return c
}

func (o *Object) find(node id.Node) *replica {
	for _, c := range o.copies {
		if c.Node == node {
			return c
		}
	}
	return nil
}

// drop forgets the copies that match.
func (o *Object) drop(match func(*replica) bool) {
	before := len(o.copies)
	o.copies = slices.DeleteFunc(o.copies, func(c *replica) bool {
		if !match(c) {
			return false
		}
		o.cfg.Load.end(c)
		c.object = nil
		return true
	})
	if len(o.copies) == before {
		return
	}
	for _, c := range o.copies {
		if c.source != nil && c.source.object == nil {
			c.source = nil
		}
	}
}

// dropComplete forgets a copy that a reader has not found. An incomplete copy stays, because its node reports the end
// of its pull.
func (o *Object) dropComplete(node id.Node) {
	o.drop(func(c *replica) bool { return c.Node == node && c.complete })
}

// Check verifies the invariants of the object between two events, and returns an error if one is broken. It is for
// tests.
func Check(o *Object) error {
	waits := len(o.requests) > 0 || o.pull.state == Waiting
	switch {
	case waits && o.state != Asking && o.state != Moving:
		return fmt.Errorf("a request waits in the state %v, in which no answer is expected", o.state)
	case o.pull.state != Idle && (o.state == Local || o.state == Closed):
		return fmt.Errorf("a pull is in progress in the state %v", o.state)
	case o.registered && o.pull.state == Idle:
		return errors.New("the upstream lists this node as a receiver, but it does not pull")
	}
	for _, c := range o.copies {
		if err := o.cfg.Load.check(c); err != nil {
			return fmt.Errorf("the copy on node %v: %w", c.Node, err)
		}
		for steps := 0; c != nil; c, steps = c.source, steps+1 {
			if steps > len(o.copies) {
				return fmt.Errorf("the copy on node %v is read from itself", c.Node)
			}
		}
	}
	return nil
}
