package service

import (
	"bytes"
	"errors"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/transfer"
)

// Nodes hold each other's objects as clients do: a ref that comes in a value or in the arguments of a task is held by whoever sent it until the frame has
// been dealt with, and the receiver holds it from then on, once, for as long as anybody here does. So nothing has to be counted across nodes.

// foreign is the maker of an object that another node owns, as far as this one knows.
type foreign struct {
	object  ownership.Object
	job     *job
	asked   bool                 // its outcome comes as soon as the other node has it
	stopped bool                 // its task was cancelled from here, or its actor killed: its will is void
	claimed bool                 // its owner is lost, whose wills are being read
	again   int                  // how often it was asked for again
	giver   string               // the function in whose result a ref to it came, if it came so
	found   *mobulav1.ActorFound // if it is the handle of an actor that was found by its name
	name    *mobulav1.GetActor   // if that is detached
	stamp   uint64               // of its bytes, once they are here
}

// abroad is what this node knows of an object that another one owns, or of a result of its own whose bytes lie there.
type abroad struct {
	link     *link
	object   *ownership.Object    // of which all this is known; another may have had its id before
	held     bool                 // the other node has a hold of this one on it
	fetching bool                 // its bytes are on their way
	waiting  []func()             // for them
	failure  *mobulav1.ErrorValue // why they did not come
}

// find is lookup, and enters an object of which another node speaks and that this one does not know. lent says that the other node holds it until it has the
// outcome of the task whose argument it is, and sends its value unasked.
func (n *Node) find(s *session, oid id.Object, lent bool) *ownership.Object {
	if o := n.lookup(s, oid); o != nil || s.link == nil {
		return o
	}
	if o := n.dir.Lookup(oid); o != nil {
		if _, ok := o.Maker.(*foreign); ok {
			o.Crossed = true // the other node vouches for it
			return o
		}
		return nil
	}
	f := &foreign{job: s.job, asked: lent}
	f.object.Maker = f
	if err := n.dir.Create(&f.object, oid); err != nil {
		panic("invariant: " + err.Error())
	}
	x := n.abroad[oid]
	if x == nil || !x.held { // else nobody needed it any more until now, and the other node has not been told: the hold serves again
		x = &abroad{link: s.link}
		n.abroad[oid] = x
	}
	x.object = &f.object
	if !lent {
		n.holdAbroad(oid)
	}
	n.strangers = append(n.strangers, &f.object)
	return &f.object
}

// adopt makes an object that is known here already the result of a task that has come from another node: who waits for it here hears of its outcome. It
// reports whether it did: an object whose value is here stays what it is.
func (n *Node) adopt(t *task, index uint32, o *ownership.Object) bool {
	creation := t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR
	switch m := o.Maker.(type) {
	case *foreign:
		switch v := o.Value(); {
		case v == nil:
			n.dir.Retain(o)
		case creation, v.Stored && n.abroad[o.ID] != nil: // it was lost, and is made again
			if !v.Stored {
				m.job.refund(len(v.Encoded))
			}
			n.dir.Lose(o)
		case t.from.conn == nil: // an heir runs its task for the sake of another result
		default:
			return false
		}
		if !creation { // whoever has an actor made ends it unless somebody has its handle: answerNode lets go
			n.leaveAbroad(o.ID)
		}
	case *put: // an heir has taken its value, and runs its task for the sake of another result
		if t.from.conn != nil {
			return false
		}
	case *task: // a call that went to the node that was to have its actor made, which is here
		if t.from.link == nil || m.away() != t.from.link || o.Value() != nil {
			return false
		}
	default:
		return false
	}
	x := t.extend()
	if x.adopted == nil {
		x.adopted = make(map[uint32]*ownership.Object)
	}
	x.adopted[index], o.Maker = o, t
	return true
}

// disown gives a result that was adopted back to the node that has sent its task, which has failed here, and reports whether it did. That node may have it run
// elsewhere, and says to who waits for it here what came of it.
func (n *Node) disown(t *task, o *ownership.Object, failure []byte) bool {
	l := t.from.link
	if l == nil || l.session == nil || t.tmpl.kind != mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION || t.Rare == nil || t.extend().adopted[o.ID.Index()] != o {
		return false
	}
	m := &n.scratchSubmit
	resetSubmit(m)
	if err := m.UnmarshalVTUnsafe(t.raw); err != nil {
		panic("invariant: a spec that was read once can be read again: " + err.Error())
	}
	n.dir.Withdraw(o, l.session.id)
	o.Maker = &foreign{job: t.tmpl.job}
	n.abroad[o.ID] = &abroad{link: l, object: o}
	n.holdAbroad(o.ID)
	n.send(l.session, mobulav1.FrameKind_FRAME_KIND_RESULT, &mobulav1.Result{Sequence: m.GetSequence(), Index: o.ID.Index(), Value: failure})
	n.want(o)
	n.dir.Drop(o) // it is not made here any more
	return true
}

// acquainted drops the makers' holds on objects that were entered because another node spoke of them: by now those that are needed are held.
func (n *Node) acquainted() {
	for _, o := range n.strangers {
		n.dir.Drop(o)
	}
	clear(n.strangers)
	n.strangers = n.strangers[:0]
}

// holdAbroad gives this node a hold on an object at the node that owns it.
func (n *Node) holdAbroad(oid id.Object) {
	if x := n.abroad[oid]; !x.held {
		x.held = true
		n.send(x.link.session, mobulav1.FrameKind_FRAME_KIND_HOLD, &mobulav1.Hold{ObjectIds: oid[:]})
	}
}

// leaveAbroad forgets an object of another node, which nobody here needs any more, or which is all here.
func (n *Node) leaveAbroad(oid id.Object) {
	x := n.abroad[oid]
	if x == nil {
		return
	}
	delete(n.abroad, oid)
	if x.held {
		n.send(x.link.session, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: oid[:]})
	}
}

// want asks the owner of an object for its outcome, if that is another node.
func (n *Node) want(o *ownership.Object) {
	f, ok := o.Maker.(*foreign)
	if !ok || f.asked || o.Value() != nil {
		return
	}
	f.asked = true
	n.send(n.abroad[o.ID].link.session, mobulav1.FrameKind_FRAME_KIND_GET, &mobulav1.Get{ObjectIds: o.ID[:]})
}

// askAgainMax is how often an owner is asked again: each time the value may have been lost with another node.
const askAgainMax = 10

// askAgain asks the owner of an object for its outcome once more, whose bytes that node does not have any more, and reports whether it did: they may be lost and
// made again.
func (n *Node) askAgain(o *ownership.Object, x *abroad, err error) bool {
	f, ok := o.Maker.(*foreign)
	gone := errors.Is(err, transfer.ErrGone) || errors.Is(err, transfer.ErrSize)
	if !ok || f.again == askAgainMax || x.link.session == nil || !gone && !n.testate(x.link) { // the end of the link may be noticed next
		return false
	}
	n.dir.Lose(o)
	n.dir.Drop(o) // nobody here makes it
	f.asked = false
	f.again++
	n.want(o)
	return true
}

// heard takes the outcome of an object from its owner.
func (n *Node) heard(s *session, m *mobulav1.Result) error {
	oid, err := id.ObjectFromBytes(m.GetObjectId())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	o := n.dir.Lookup(oid)
	if o == nil || o.Value() != nil {
		return nil // nobody needs it any more, or it is known
	}
	f, ok := o.Maker.(*foreign)
	if !ok {
		return nil
	}
	v, err := n.value(s, oid, m.GetValue())
	if err != nil {
		return err
	}
	if v.Stored {
		if f.claimed { // its owner is lost, and this node has a copy
			f.claimed, n.abroad[oid] = false, &abroad{link: s.link, object: o}
		}
		n.holdAbroad(oid) // until its bytes are here
	}
	n.resolveForeign(o, v)
	return nil
}

// resolveForeign gives an object of another node its outcome. It has no maker's hold, which an outcome ends.
func (n *Node) resolveForeign(o *ownership.Object, v *ownership.Value) {
	n.dir.Retain(o)
	n.resolve(o, v)
}

// keepAbroad takes note of a result of this node that another one has made: its bytes may lie there, or an actor whose handle it is may live there. A small
// one is all here, with holds on what it contains.
func (n *Node) keepAbroad(l *link, o *ownership.Object, v *ownership.Value, handle bool) {
	if t, ok := o.Maker.(*task); ok {
		for _, r := range v.Refs {
			if f, ok := r.Maker.(*foreign); ok {
				f.giver = t.tmpl.name
			}
		}
	}
	if v.Stored || len(v.Refs) > 0 || handle {
		n.abroad[o.ID] = &abroad{link: l, object: o, held: true}
	}
	if !v.Stored && !handle {
		n.leaveAbroad(o.ID)
	}
}

// abroadAt returns the objects that another node owns, or of which it has the bytes, in the order of their ids.
func (n *Node) abroadAt(l *link) []id.Object {
	var there []id.Object
	for oid, x := range n.abroad {
		if x.link == l {
			there = append(there, oid)
		}
	}
	slices.SortFunc(there, func(a, b id.Object) int { return bytes.Compare(a[:], b[:]) })
	return there
}

// abroadGone deals with them when that node is lost: they are made again, or have an error.
func (n *Node) abroadGone(l *link, cause *mobulav1.ErrorValue) {
	var again []*ownership.Object
	for _, oid := range n.abroadAt(l) {
		o := n.dir.Lookup(oid)
		delete(n.abroad, oid)
		if o == nil || o.Value() != nil && !o.Value().Stored { // all of it is here, or it is an actor's handle: its life has its own rules
			continue
		}
		if n.lose(o, lostWith(o, l, cause)) {
			again = append(again, o)
		}
	}
	n.recover(again)
}

// bringFirst sees to it that the bytes of a value are here, and are what was written if they lie on disk, before anybody is told where they are. It reports
// whether that takes time: then is called afterwards.
func (n *Node) bringFirst(o *ownership.Object, then func()) bool {
	x := n.abroad[o.ID]
	if x == nil || !o.Value().Stored || x.failure != nil {
		return n.readFirst(o, then)
	}
	if !x.fetching && n.revive(o, x) {
		return false
	}
	x.waiting = append(x.waiting, then)
	if x.fetching {
		return true
	}
	x.fetching = true
	n.dir.Retain(o)
	l, size := x.link, o.Value().Size
	fetched := n.aside(func() {
		b, err := n.inbound.fetch(n.ctx, l.bytes, o.ID, size)
		n.locked(func() { n.brought(o, x, b, err) })
	})
	if !fetched {
		n.dir.Drop(o)
	}
	return true
}

// elsewhere returns the error of a value whose bytes did not come, or nil.
func (n *Node) elsewhere(o *ownership.Object) *mobulav1.ErrorValue {
	if x := n.abroad[o.ID]; x != nil {
		return x.failure
	}
	return nil
}

// bringArgs fetches the arguments of a task whose bytes lie at other nodes, and reports whether there are any: then is called when one is here.
func (n *Node) bringArgs(t *task, then func()) bool {
	bringing := false
	for _, o := range t.refs[:t.Args] {
		if v := o.Value(); v == nil || !v.Stored || n.abroad[o.ID] == nil {
			continue // one that is being made again the worker gets itself
		}
		if e := n.elsewhere(o); e != nil {
			n.life.Unsendable(&t.Task, e, n.now)
			n.carry()
			return true
		}
		if n.bringFirst(o, then) {
			bringing, then = true, func() {} // one of them is enough: it looks at the others
		}
	}
	if bringing {
		t.Lost() // should its worker end meanwhile
	}
	return bringing
}

// onCollect passes on to the job's clients here that memory is short at another node: its objects are kept for them.
func (n *Node) onCollect(s *session, m *mobulav1.Collect) error {
	for _, client := range n.sessions {
		if client.job == s.job && client.link == nil {
			n.send(client, mobulav1.FrameKind_FRAME_KIND_COLLECT, m)
		}
	}
	return nil
}
