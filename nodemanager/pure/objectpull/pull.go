package objectpull

import (
	"slices"

	"github.com/mobula-dev/mobula/internal/id"
)

// A source that has failed is used again only if the upstream confirms it, because there is no other. A repeat is one
// more failure of such a source, without any progress.
const (
	// relayAfter is the number of repeats after which a pull reads from the upstream, which then pulls the value
	// itself. That is the way around a broken network path between the reader and the source.
	relayAfter = 2
	// giveUpAfter is the number of repeats after which the upstream is regarded as having lost the value.
	giveUpAfter = 4
)

// pull is the state of this node's own pull.
type pull struct {
	state   State
	source  Peer
	avoid   []id.Node // the sources that have failed
	gone    id.Node   // the latest source that no longer had the bytes
	repeats int
	asked   bool // see Request.asked
}

// Failure is the reason why a source has failed.
type Failure uint8

const (
	// Gone means that the source has answered that it does not have the bytes.
	Gone Failure = iota + 1
	// Unreachable means that the source does not answer, or cannot read the bytes.
	Unreachable
	// Slow means that the source answers, but has been waiting for the bytes itself for a long time. That never ends a
	// pull.
	Slow
)

// Pull starts this node's own pull. The caller must have room for the value, because other nodes may wait for its copy
// from now on.
func (o *Object) Pull() []Effect {
	o.step(&o.pull.state, pullStarted)
	return o.settle()
}

// FetchFailed records that the source of the effect Fetch has failed. progress means that some bytes have arrived from
// it.
func (o *Object) FetchFailed(why Failure, progress bool) []Effect {
	p := &o.pull
	o.step(&p.state, sourceFailed)
	switch {
	case progress:
		p.repeats = 0
	case why != Slow && slices.Contains(p.avoid, p.source.Node):
		p.repeats++
	}
	p.avoid, p.asked = including(p.avoid, p.source.Node), false
	if why == Gone {
		p.gone = p.source.Node
		o.dropComplete(p.gone)
	}
	if o.state != Moving && p.repeats >= giveUpAfter {
		o.replaceUpstream()
	}
	return o.settle()
}

// Moved handles a Move of the upstream. It is ignored if the pull no longer reads from the source that the upstream has
// named before.
func (o *Object) Moved(origin Peer) []Effect {
	p := &o.pull
	if o.state == Located && p.state == Receiving && p.source == o.origin && !slices.Contains(p.avoid, origin.Node) {
		o.step(&p.state, sourceChosen)
		o.origin, p.source = origin, origin
		o.emit(Effect{Kind: Fetch, Peer: origin})
	}
	return o.settle()
}

// Registered reports whether the upstream knows that this node receives the value. It then needs this node's rate.
func (o *Object) Registered() bool { return o.registered }

// Abandon ends a pull that cannot store the value. A later pull starts afresh.
func (o *Object) Abandon() []Effect {
	o.endPull()
	o.deregister()
	return o.settle()
}

func (o *Object) endPull() {
	o.step(&o.pull.state, pullEnded)
	o.pull = pull{state: o.pull.state}
}

// servePull gives the waiting pull a source, if there is one. See sourceFor for confirmed. The pull never reads an
// incomplete copy from this node's own list, because that copy may be relayed through this node.
func (o *Object) servePull(confirmed bool) {
	p := &o.pull
	switch c, _ := o.choose(Request{Avoid: p.avoid}, false); {
	case o.state == Located && confirmed && p.repeats >= relayAfter:
		p.source = o.cfg.Upstream
	case o.state == Located && !slices.Contains(p.avoid, o.origin.Node) && (o.registered || !o.wasRegistered):
		p.source = o.origin
	case c != nil:
		p.source = c.asSource()
	case confirmed:
		p.source = o.origin
	default:
		return
	}
	o.step(&p.state, sourceChosen)
	o.emit(Effect{Kind: Fetch, Peer: p.source})
}
