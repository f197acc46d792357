package execution

import (
	"fmt"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/orphan"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// orphanView describes the node's objects to package orphan. Whatever it does not understand is needed.
//
// Work that a peer has forwarded is not needed as long as that peer holds it. The peer then has a say, and knows
// whether the work is an orphan.
type orphanView struct {
	*kernel.Shared
	actors *ActorTable
}

// PeerOf implements orphan.Node.
func (ov orphanView) PeerOf(number ownership.Session) orphan.Peer {
	if s := ov.Loop.Session(number); s != nil && s.Link != nil {
		return orphanPeer(s.Link)
	}
	return ""
}

// orphanPeer returns the name under which package orphan knows the peer of a link.
func orphanPeer(l *kernel.Link) orphan.Peer { return orphan.Peer(l.Node.String()) }

// MayLeadToWork implements orphan.Node.
func (ov orphanView) MayLeadToWork(o *ownership.Object) bool {
	return ov.actorOf(o) != nil || kernel.IsBorrowed(o) && kernel.MayBeHandle(o) || len(lineageRefs(o)) > 0
}

// lineageRefs returns the objects that this node holds only so that it can reconstruct an object.
func lineageRefs(o *ownership.Object) []*ownership.Object {
	t, ok := o.Producer.(*kernel.Task)
	if !ok || t.Recovery() == nil || t.Template.Returns != 1 || t.Stream() != nil {
		return nil
	}
	return t.Recovery().Lineage().Refs
}

// isReplacedAttempt reports whether a superseded object is the result of a task that its owner has sent again after
// their link had closed, and whether no reader can be waiting for it. The holds of readers have moved to the new
// result. t may be nil.
func (ov orphanView) isReplacedAttempt(t *kernel.Task, o *ownership.Object) bool {
	successor := ov.Dir.Lookup(o.ID)
	if t == nil || t.Target() != nil || !isOrphan(t) || !t.ForwardedHere() || successor == nil {
		return false
	}
	holders, _ := successor.Holders()
	return !slices.ContainsFunc(holders, func(number ownership.Session) bool {
		s := ov.Loop.Session(number)
		return s != nil && (s.Link == nil || s.Link.Node != t.From.Link.Node)
	})
}

// actorOf returns the actor whose handle an object is, or nil.
func (ov orphanView) actorOf(o *ownership.Object) *kernel.Actor {
	if a := ov.actors.Get(o.ID.Task()); a != nil && a.Handle == o {
		return a
	}
	return nil
}

// Describe implements orphan.Node.
func (ov orphanView) Describe(o *ownership.Object) (d orphan.Description) {
	a, from := ov.actorOf(o), ov.Cluster.Objects.Source(o.ID)
	if from.Object == o {
		addPeer(&d, from.Link, from.Held)
	}
	if l := ov.Cluster.Objects.Lender(o); l != nil {
		addPeer(&d, l, true)
	}
	switch t, _ := o.Producer.(*kernel.Task); {
	case ov.Dir.Lookup(o.ID) != o && !ov.isReplacedAttempt(t, o):
		d.Needed = true
	case kernel.IsBorrowed(o):
		// A value with refs is no handle, so it is needed only by those that hold it.
		d.Needed = d.Needed ||
			from.Object != o && (o.Value() == nil || kernel.MayBeHandle(o) && len(o.Value().Refs) == 0)
	case a != nil:
		ov.describeActor(&d, a)
	case t != nil && !t.Done() && t.Template.Kind != mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR:
		ov.describeResult(&d, t, o)
	case o.Value() == nil:
		d.Needed = true
	default:
		d.Retained = slices.Clone(lineageRefs(o))
	}
	if a != nil && !d.Needed {
		describeCalls(&d, a)
	}
	for _, callee := range ov.Cluster.Actors.CalleesOf(o) {
		if !d.Needed {
			describeCalls(&d, callee)
		}
	}
	return d
}

// addPeer gives the peer of a link a say about an object. held says that this node has a hold there.
func addPeer(d *orphan.Description, l *kernel.Link, held bool) {
	switch {
	case l.Session == nil:
		d.Needed = true
	case held:
		d.Upstreams = append(d.Upstreams, orphanPeer(l))
	case !slices.Contains(d.Witnesses, orphanPeer(l)):
		d.Witnesses = append(d.Witnesses, orphanPeer(l))
	}
}

// mayBeOrphan reports whether a task or a constructor is marked, or belongs to a peer that holds it.
func mayBeOrphan(t *kernel.Task) bool {
	return t.Mark() != nil || t.ForwardedHere() && t.From.Link.Session == t.From && t.Object().HeldBy(t.From.ID) > 0
}

// describeActor describes an actor that this node owns or runs, without its calls.
func (ov orphanView) describeActor(d *orphan.Description, a *kernel.Actor) {
	if a.Creation == nil || a.State() == lifecycle.Dead || a.Detached() || a.AwaitsHost() || !mayBeOrphan(a.Creation) {
		d.Needed = true
		return
	}
	d.Retained = retainedBy(a)
	if a.Handle.Value() == nil {
		d.Retained = append(d.Retained, a.Handle) // The constructor holds its result.
	}
	x := a.Executor()
	if t := kernel.TaskBehind(a.CreationTask()); !t.Done() {
		d.Retained, x = append(d.Retained, t.Refs...), t.Executor()
		if l := t.ForwardedTo(); l != nil && t.Run != 0 {
			addPeer(d, l, true)
		}
	}
	if x == nil {
		return
	}
	if l := kernel.LinkBehind(x); l != nil {
		addPeer(d, l, false)
	} else if w := kernel.WorkerBehind(x); w.Session != nil && w.SoleActor() == a {
		d.Session = w.Session.ID
	}
}

// describeCalls adds the unfinished calls of an actor. Each of them holds the actor, and keeps its arguments for as
// long as the actor lives.
func describeCalls(d *orphan.Description, a *kernel.Actor) {
	for call := range a.Calls() {
		t := kernel.TaskBehind(call)
		if !isPartOfActor(t) {
			d.Related = append(d.Related, t.Object())
			continue
		}
		d.Retained = append(append(d.Retained, a.Handle), t.Refs...)
		if t.ForwardedHere() && t.From.Link.Session != nil { // Otherwise the caller has given the call up.
			addPeer(d, t.From.Link, false) // That peer knows whose call it is.
		}
	}
	slices.Sort(d.Witnesses)
}

// isPartOfActor reports whether nothing on this node needs a call but its actor. Such a call has no vertex of its own.
func isPartOfActor(t *kernel.Task) bool {
	if t.Original() != t || t.Mark() == nil && !t.ForwardedHere() {
		return false
	}
	for o := range t.Results {
		sessions, internal := o.Holders()
		if o.Value() != nil || internal != 1 ||
			len(sessions) > 0 && (!t.ForwardedHere() || !kernel.HeldOnlyBy(t.From, o)) {
			return false
		}
	}
	return true
}

// describeResult describes a result of an unfinished function task or call. The first result stands for the task.
func (ov orphanView) describeResult(d *orphan.Description, t *kernel.Task, o *ownership.Object) {
	call := t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD
	if t.Recovery() != nil && t.Recovery().AwaitsItems() || call && (t.Target() == nil || isPartOfActor(t)) {
		d.Needed = true
		return
	}
	if o.Value() == nil {
		d.Retained = append(d.Retained, o) // The task holds its result.
		if l := t.ForwardedTo(); l != nil && t.Run != 0 && !call {
			addPeer(d, l, true)
		}
	}
	if o != t.Object() {
		d.Related = append(d.Related, t.Object())
		return
	}
	d.Retained = append(d.Retained, t.Refs...)
	for result := range t.Results {
		if result != o && result.Live() {
			d.KeptBy = append(d.KeptBy, result)
		}
	}
	if !call {
		d.Needed = d.Needed || !mayBeOrphan(t)
		return
	}
	d.Retained, d.KeptBy = append(d.Retained, t.Target().Handle), append(d.KeptBy, t.Target().Handle)
	switch w := t.From.Worker; {
	case t.Mark() != nil:
	case w != nil && w.SoleActor() != nil && submittedByActorOf(t, w):
		d.KeptBy = append(d.KeptBy, w.SoleActor().Handle)
	default:
		d.Needed = true
	}
}

// Holder implements orphan.Node.
func (ov orphanView) Holder(o *ownership.Object, except []ownership.Session) string {
	sessions, _ := o.Holders()
	for _, number := range sessions {
		if s := ov.Loop.Session(number); s != nil && s.Link == nil && !slices.Contains(except, number) {
			return ov.process(s)
		}
	}
	t, _ := o.Producer.(*kernel.Task)
	if a := ov.actorOf(o); a != nil && a.Creation != nil && !mayBeOrphan(a.Creation) {
		return "actor " + a.String()
	} else if a == nil && t != nil && !t.Done() && t.Mark() == nil && !t.ForwardedHere() {
		return fmt.Sprintf("an unfinished call of %s by %s", t.Template.Name, ov.process(t.From))
	}
	return fmt.Sprintf("an object, a checkpoint or an unfinished task on node %v", ov.ID)
}

// process names the client of a session.
func (ov orphanView) process(s *kernel.Session) string {
	switch {
	case s.Worker == nil:
		return fmt.Sprintf("the driver of job %v", s.Job)
	case s.Worker.SoleActor() != nil:
		return "actor " + s.Worker.SoleActor().String()
	default:
		return fmt.Sprintf("process %d on node %v", s.PID, ov.ID)
	}
}
