package service

import (
	"fmt"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/orphan"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// orphanView describes the node's objects to package orphan. Whatever it does not understand is needed.
//
// Work that a peer has forwarded is not needed as long as that peer holds it. The peer then has a say, and knows
// whether the work is an orphan.
type orphanView struct {
	loop    *eventLoop
	actors  *actorTable
	remote  *remoteObjects
	router  *callRouter
	lenders *lenderTable
}

// PeerOf implements orphan.Node.
func (ov orphanView) PeerOf(number ownership.Session) orphan.Peer {
	if s := ov.loop.session(number); s != nil && s.link != nil {
		return s.link.peer()
	}
	return ""
}

func (l *link) peer() orphan.Peer { return orphan.Peer(l.node.String()) }

// MayLeadToWork implements orphan.Node.
func (ov orphanView) MayLeadToWork(o *ownership.Object) bool {
	return ov.actorOf(o) != nil || isBorrowed(o) && mayBeHandle(o) || len(lineageRefs(o)) > 0
}

// lineageRefs returns the objects that this node holds only so that it can reconstruct an object.
func lineageRefs(o *ownership.Object) []*ownership.Object {
	t, ok := o.Producer.(*task)
	if !ok || t.recovery() == nil || t.tmpl.returns != 1 || t.Stream() != nil {
		return nil
	}
	return t.recovery().Lineage().Refs
}

// isReplacedAttempt reports whether a superseded object is the result of a task that its owner has sent again after
// their link had closed, and whether no reader can be waiting for it. The holds of readers have moved to the new
// result. t may be nil.
func (ov orphanView) isReplacedAttempt(t *task, o *ownership.Object) bool {
	successor := ov.dir().Lookup(o.ID)
	if t == nil || t.actor() != nil || !t.isOrphan() || !t.forwardedHere() || successor == nil {
		return false
	}
	holders, _ := successor.Holders()
	return !slices.ContainsFunc(holders, func(number ownership.Session) bool {
		s := ov.loop.session(number)
		return s != nil && (s.link == nil || s.link.node != t.from.link.node)
	})
}

// actorOf returns the actor whose handle an object is, or nil.
func (ov orphanView) actorOf(o *ownership.Object) *actor {
	if a := ov.actors.get(o.ID.Task()); a != nil && a.handle == o {
		return a
	}
	return nil
}

// Describe implements orphan.Node.
func (ov orphanView) Describe(o *ownership.Object) (d orphan.Description) {
	a, x := ov.actorOf(o), ov.remote.get(o.ID)
	if x != nil && x.object == o {
		addPeer(&d, x.link, x.held)
	}
	if l := ov.lenders.linkOf(o); l != nil {
		addPeer(&d, l, true)
	}
	switch t, _ := o.Producer.(*task); {
	case ov.dir().Lookup(o.ID) != o && !ov.isReplacedAttempt(t, o):
		d.Needed = true
	case isBorrowed(o):
		d.Needed = d.Needed || (x == nil || x.object != o) && (o.Value() == nil || mayBeHandle(o))
	case a != nil:
		ov.describeActor(&d, a)
	case t != nil && !t.Done() && t.tmpl.kind != mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR:
		ov.describeResult(&d, t, o)
	case o.Value() == nil:
		d.Needed = true
	default:
		d.Retained = slices.Clone(lineageRefs(o))
	}
	if a != nil && !d.Needed {
		describeCalls(&d, a)
	}
	for _, r := range ov.router.routesOf(o) {
		if !d.Needed {
			describeCalls(&d, r.actor)
		}
	}
	return d
}

func (ov orphanView) dir() *ownership.Directory { return ov.loop.dir }

// addPeer gives the peer of a link a say about an object. held says that this node has a hold there.
func addPeer(d *orphan.Description, l *link, held bool) {
	switch {
	case l.session == nil:
		d.Needed = true
	case held:
		d.Upstreams = append(d.Upstreams, l.peer())
	case !slices.Contains(d.Witnesses, l.peer()):
		d.Witnesses = append(d.Witnesses, l.peer())
	}
}

// mayBeOrphan reports whether a task or a constructor is marked, or belongs to a peer that holds it.
func (t *task) mayBeOrphan() bool {
	return t.mark() != nil || t.forwardedHere() && t.from.link.session == t.from && t.object().HeldBy(t.from.id) > 0
}

// describeActor describes an actor that this node owns or runs, without its calls.
func (ov orphanView) describeActor(d *orphan.Description, a *actor) {
	if a.creation == nil || a.State() == lifecycle.Dead || a.detached() || a.AwaitsHost() || !a.creation.mayBeOrphan() {
		d.Needed = true
		return
	}
	d.Retained = slices.Clone(a.spec.refs)
	if a.checkpoint.saved != nil {
		d.Retained = append(d.Retained, a.checkpoint.saved)
	}
	if a.handle.Value() == nil {
		d.Retained = append(d.Retained, a.handle) // The constructor holds its result.
	}
	x := a.Executor()
	if t := taskBehind(a.CreationTask()); !t.Done() {
		d.Retained, x = append(d.Retained, t.refs...), t.Executor()
		if l := t.forwardedTo(); l != nil && t.Run != 0 {
			addPeer(d, l, true)
		}
	}
	if x == nil {
		return
	}
	if l := linkBehind(x); l != nil {
		addPeer(d, l, false)
	} else if w := workerBehind(x); w.session != nil && w.soleActor() == a {
		d.Session = w.session.id
	}
}

// describeCalls adds the unfinished calls of an actor. Each of them holds the actor, and keeps its arguments for as
// long as the actor lives.
func describeCalls(d *orphan.Description, a *actor) {
	for call := range a.Calls() {
		t := taskBehind(call)
		if !t.isPartOfActor() {
			d.Related = append(d.Related, t.object())
			continue
		}
		d.Retained = append(append(d.Retained, a.handle), t.refs...)
		if t.forwardedHere() && t.from.link.session != nil { // Otherwise the caller has given the call up.
			addPeer(d, t.from.link, false) // That peer knows whose call it is.
		}
	}
	slices.Sort(d.Witnesses)
}

// isPartOfActor reports whether nothing on this node needs a call but its actor. Such a call has no vertex of its own.
func (t *task) isPartOfActor() bool {
	if t.original() != t || t.mark() == nil && !t.forwardedHere() {
		return false
	}
	for o := range t.results {
		sessions, internal := o.Holders()
		if o.Value() != nil || internal != 1 || len(sessions) > 0 && (!t.forwardedHere() || !heldOnlyBy(t.from, o)) {
			return false
		}
	}
	return true
}

// describeResult describes a result of an unfinished function task or call. The first result stands for the task.
func (ov orphanView) describeResult(d *orphan.Description, t *task, o *ownership.Object) {
	call := t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD
	if t.recovery() != nil && t.recovery().AwaitsItems() || call && (t.actor() == nil || t.isPartOfActor()) {
		d.Needed = true
		return
	}
	if o.Value() == nil {
		d.Retained = append(d.Retained, o) // The task holds its result.
		if l := t.forwardedTo(); l != nil && t.Run != 0 && !call {
			addPeer(d, l, true)
		}
	}
	if o != t.object() {
		d.Related = append(d.Related, t.object())
		return
	}
	d.Retained = append(d.Retained, t.refs...)
	for result := range t.results {
		if result != o && result.Live() {
			d.KeptBy = append(d.KeptBy, result)
		}
	}
	if !call {
		d.Needed = d.Needed || !t.mayBeOrphan()
		return
	}
	d.Retained, d.KeptBy = append(d.Retained, t.actor().handle), append(d.KeptBy, t.actor().handle)
	switch w := t.from.worker; {
	case t.mark() != nil:
	case w != nil && w.soleActor() != nil && t.submittedByActorOf(w):
		d.KeptBy = append(d.KeptBy, w.soleActor().handle)
	default:
		d.Needed = true
	}
}

// Holder implements orphan.Node.
func (ov orphanView) Holder(o *ownership.Object, except []ownership.Session) string {
	sessions, _ := o.Holders()
	for _, number := range sessions {
		if s := ov.loop.session(number); s != nil && s.link == nil && !slices.Contains(except, number) {
			return ov.process(s)
		}
	}
	t, _ := o.Producer.(*task)
	if a := ov.actorOf(o); a != nil && a.creation != nil && !a.creation.mayBeOrphan() {
		return "actor " + a.String()
	} else if a == nil && t != nil && !t.Done() && t.mark() == nil && !t.forwardedHere() {
		return fmt.Sprintf("an unfinished call of %s by %s", t.tmpl.name, ov.process(t.from))
	}
	return fmt.Sprintf("an object, a checkpoint or an unfinished task on node %v", ov.loop.id)
}

// process names the client of a session.
func (ov orphanView) process(s *session) string {
	switch {
	case s.worker == nil:
		return fmt.Sprintf("the driver of job %v", s.job)
	case s.worker.soleActor() != nil:
		return "actor " + s.worker.soleActor().String()
	default:
		return fmt.Sprintf("process %d on node %v", s.pid, ov.loop.id)
	}
}
