package objectpull

import (
	"slices"

	"github.com/mobula-dev/mobula/internal/id"
)

// Peer is another node.
type Peer struct {
	Node    id.Node
	Address string
	// Link is the caller's record of its link to the node. It is nil for an origin that the upstream has named. It must
	// be comparable.
	Link any
	// Optional is set in a chosen source if the value is on another node too. A reader soon leaves it if it is silent.
	Optional bool
}

// Request is the question of a node that needs a source.
type Request struct {
	// From is the node that asks.
	From Peer
	// Number is repeated in the answer.
	Number uint64
	// Avoid lists the sources that have failed for the reader.
	Avoid []id.Node
	// Gone is a source that no longer had the bytes, or the zero value.
	Gone id.Node
	// Receiving means that the node is about to receive the bytes. Otherwise it asks on behalf of other nodes.
	Receiving bool

	asked bool // the question that the upstream is answering was sent after this request arrived
}

// EffectKind identifies the action that an Effect requests.
type EffectKind uint8

const (
	// Ask means that the caller sends Request to the upstream. It answers with Found or UpstreamLost.
	Ask EffectKind = iota + 1
	// Answer means that the caller sends Request.From to Peer. If Peer is the zero value, the source is this node.
	Answer
	// Refuse means that the caller tells Request.From that this node no longer has the value.
	Refuse
	// Fetch means that the pull reads the missing bytes from Peer, and no longer from an earlier source. The caller
	// answers with Arrived or FetchFailed.
	Fetch
	// Keep means that Peer is the upstream from now on, and that the caller asks it for a hold. It answers with Kept or
	// UpstreamLost.
	Keep
	// Copied means that the caller tells the upstream that this node has a complete copy.
	Copied
	// Abandoned means that the caller tells the upstream that this node no longer receives the bytes.
	Abandoned
	// Lost means that no copy can be reached. The object is Closed.
	Lost
)

// Effect is an action that the caller must perform.
type Effect struct {
	Kind    EffectKind
	Request Request
	Peer    Peer
}

// Config describes a value when its Object is created.
type Config struct {
	// Upstream is the peer at which this node holds the object. It is the zero value if the bytes are local.
	Upstream Peer
	// AtUpstream means that the upstream has said that it has the bytes.
	AtUpstream bool
	// Owner means that this node may replace a lost primary copy with another copy.
	Owner bool
	// Size is the value's length in bytes.
	Size uint64
	// Load is shared by all objects of a node.
	Load *Load
	// Value is the caller's record of the value. A Move names it.
	Value any
}

// Object is what one node knows about the copies of one value.
type Object struct {
	cfg        Config
	state      State
	origin     Peer       // valid in the state Located
	copies     []*replica // in the order in which the nodes have first asked or reported
	requests   []Request  // the requests that wait for a source, oldest first
	pull       pull
	registered bool // the upstream may list this node as a receiver
	// wasRegistered means that the origin may be that of an abandoned pull. It may read from this node by now.
	wasRegistered bool

	choices uint64 // counts the calls of choose
	effects []Effect
	observe func(edge) // set by tests, to see which rows of the table are used
}

// New returns the Object of a value.
func New(cfg Config) *Object {
	o := &Object{cfg: cfg, pull: pull{state: Idle}}
	switch {
	case cfg.Upstream == Peer{}:
		o.state = Local
	case cfg.AtUpstream && cfg.Owner:
		// A borrower asks, in order to get a place in the tree.
		o.state, o.origin = Located, cfg.Upstream
	}
	return o
}

// State returns the object's state.
func (o *Object) State() State { return o.state }

// Locate handles the question of another node. The effect Answer or Refuse answers it, now or after a later event.
func (o *Object) Locate(r Request) []Effect {
	o.dropComplete(r.Gone)
	if r.Receiving {
		if c := o.find(r.From.Node); c != nil && c.from != nil && c.from.node != r.Gone &&
			slices.Contains(r.Avoid, c.from.node) {
			o.cfg.Load.failed(c.from)
		}
		o.enter(r.From, false).avoid = r.Avoid
	}
	o.requests = append(o.requests, r)
	return o.settle()
}

// Found handles the upstream's answer to the effect Ask.
func (o *Object) Found(origin Peer) []Effect {
	o.step(&o.state, originFound)
	o.origin = origin
	o.serve(true)
	return o.settle()
}

// Kept records that the new upstream has confirmed the effect Keep.
func (o *Object) Kept() []Effect {
	o.markAsked()
	return o.Found(o.cfg.Upstream)
}

// UpstreamLost records that the upstream is lost, or no longer has the value.
func (o *Object) UpstreamLost() []Effect {
	o.replaceUpstream()
	return o.settle()
}

// replaceUpstream asks a node with a complete copy to keep it. If there is none, the value is lost.
func (o *Object) replaceUpstream() {
	o.drop(func(c *replica) bool { return c.Link == o.cfg.Upstream.Link })
	i := slices.IndexFunc(o.copies, func(c *replica) bool { return c.complete })
	if i < 0 || !o.cfg.Owner {
		o.close()
		o.emit(Effect{Kind: Lost})
		return
	}
	o.step(&o.state, copyChosen)
	o.cfg.Upstream, o.registered, o.pull.repeats = o.copies[i].Peer, false, 0
	o.drop(func(c *replica) bool { return c.Peer == o.cfg.Upstream })
	o.emit(Effect{Kind: Keep, Peer: o.cfg.Upstream})
}

// Arrived records that the bytes are in this node's store, because they were pulled or were cached.
func (o *Object) Arrived() []Effect {
	o.step(&o.state, arrived)
	o.endPull()
	o.emit(Effect{Kind: Copied})
	o.registered = false
	return o.settle()
}

// Close records that the value is freed, or was replaced.
func (o *Object) Close() []Effect {
	o.close()
	return o.settle()
}

func (o *Object) close() {
	o.step(&o.state, closed)
	o.endPull()
	o.deregister()
	o.drop(func(*replica) bool { return true })
}

// settle gives a source to every request that can have one, asks the upstream for the others, and returns the effects
// of the event.
func (o *Object) settle() []Effect {
	o.serve(false)
	if len(o.requests) > 0 || o.pull.state == Waiting {
		before := o.state
		if o.step(&o.state, sourceNeeded); o.state != before {
			o.ask()
		}
	}
	effects := o.effects
	o.effects = nil
	return effects
}

// serve answers the requests that have a source, and gives the pull one. answered means that the origin has just been
// confirmed.
func (o *Object) serve(answered bool) {
	o.requests = slices.DeleteFunc(o.requests, func(r Request) bool {
		if o.state == Closed {
			o.emit(Effect{Kind: Refuse, Request: r})
			return true
		}
		source, ok := o.sourceFor(r, answered && r.asked)
		if ok {
			o.emit(Effect{Kind: Answer, Request: r, Peer: source})
		}
		return ok
	})
	if o.pull.state == Waiting {
		o.servePull(answered && o.pull.asked)
	}
}

// sourceFor chooses the source for another node. confirmed means that the origin was confirmed after the request
// arrived. The reader is then sent there even if the origin has failed for it, because there is no other source.
func (o *Object) sourceFor(r Request, confirmed bool) (source Peer, ok bool) {
	c, found := o.choose(r, o.originServes(r))
	switch {
	case found:
		return o.assign(r, c), true
	case !confirmed:
		return Peer{}, false
	case o.origin.Node == r.From.Node:
		return Peer{}, true
	default:
		return o.assign(r, nil), true
	}
}

// ask asks the upstream for an origin on behalf of all that wait.
func (o *Object) ask() {
	q := Request{Receiving: o.pull.state == Waiting}
	if q.Receiving {
		q.Avoid, q.Gone, o.registered = slices.Clone(o.pull.avoid), o.pull.gone, true
	}
	for _, r := range o.requests {
		if r.Receiving { // The upstream may still list a copy that the reader has freed.
			q.Avoid = including(q.Avoid, r.From.Node)
		}
		for _, node := range r.Avoid {
			q.Avoid = including(q.Avoid, node)
		}
		if r.Gone == o.origin.Node && r.Gone != (id.Node{}) {
			q.Gone = r.Gone
		}
	}
	o.markAsked()
	o.emit(Effect{Kind: Ask, Request: q})
}

// markAsked records that the upstream's next answer applies to all that wait now.
func (o *Object) markAsked() {
	for i := range o.requests {
		o.requests[i].asked = true
	}
	o.pull.asked = true
}

// deregister takes this node off the upstream's list of receivers.
func (o *Object) deregister() {
	if o.registered {
		o.registered, o.wasRegistered = false, true
		o.emit(Effect{Kind: Abandoned})
	}
}

func (o *Object) emit(e Effect) { o.effects = append(o.effects, e) }

// including returns nodes, with node appended if it is missing.
func including(nodes []id.Node, node id.Node) []id.Node {
	if slices.Contains(nodes, node) {
		return nodes
	}
	return append(nodes, node)
}
