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
	complete bool
	source   id.Node // the replica from which an incomplete copy is read; the zero value for any other source
}

// Copied records that a node has a complete copy.
func (o *Object) Copied(p Peer) []Effect {
	o.enter(p, true)
	return o.settle()
}

// Abandoned records that a node has stopped receiving the bytes.
func (o *Object) Abandoned(node id.Node) {
	o.drop(func(c replica) bool { return c.Node == node && !c.complete })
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
	o.drop(func(c replica) bool { return c.Link == link })
	o.requests = slices.DeleteFunc(o.requests, func(r Request) bool { return r.From.Link == link })
}

// enter adds or replaces the copy of a node.
func (o *Object) enter(p Peer, complete bool) {
	if c := o.find(p.Node); c != nil {
		*c = replica{Peer: p, complete: complete}
		return
	}
	o.copies = append(o.copies, replica{Peer: p, complete: complete})
}

func (o *Object) find(node id.Node) *replica {
	for i := range o.copies {
		if o.copies[i].Node == node {
			return &o.copies[i]
		}
	}
	return nil
}

func (o *Object) drop(match func(replica) bool) { o.copies = slices.DeleteFunc(o.copies, match) }

// dropComplete forgets a copy that a reader has not found. An incomplete copy stays, because its node reports the end
// of its pull.
func (o *Object) dropComplete(node id.Node) {
	o.drop(func(c replica) bool { return c.Node == node && c.complete })
}

// readerCost is how many levels of the tree one more reader of a node is worth. A reader takes a share of the node's
// bandwidth, but a level only delays the bytes by the time of a few ranges.
const readerCost = 2

// bestCopy returns the copy that is best for a request, or nil. An incomplete copy serves only receivers, and none from
// which it reads itself, directly or not.
func (o *Object) bestCopy(r Request) *replica {
	readers, sources := make(map[id.Node]int), make(map[id.Node]id.Node)
	for _, c := range o.copies {
		readers[c.source]++
		sources[c.Node] = c.source
	}
	var best *replica
	least := 0
	for i := range o.copies {
		c := &o.copies[i]
		if slices.Contains(r.Avoid, c.Node) || !c.complete && !r.Receiving {
			continue
		}
		cost, node := readerCost*readers[c.Node], c.Node
		for node != r.From.Node && sources[node] != (id.Node{}) {
			cost, node = cost+1, sources[node]
		}
		if node == r.From.Node {
			continue
		}
		if !c.complete {
			cost++
		}
		if best == nil || cost < least {
			best, least = c, cost
		}
	}
	return best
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
	for i := range o.copies {
		c := &o.copies[i]
		for steps := 0; c != nil; steps++ {
			if steps > len(o.copies) {
				return fmt.Errorf("the copy on node %v is read from itself", c.Node)
			}
			c = o.find(c.source)
		}
	}
	return nil
}
