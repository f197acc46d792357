package service

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/resource"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/stateapi"
)

const (
	// explainLines bounds the lines of this node's explanation, which is built without releasing the node's lock.
	explainLines = 20
	// explainReferrals bounds how often one explanation refers to a peer.
	explainReferrals = 4
)

// explain explains the task, actor or object with an id, as far as this node knows. If ownedOnly is set, it ignores
// objects that a peer owns.
func (ex *explainer) explain(subject []byte, ownedOnly bool) stateapi.Explanation {
	ex.loop.beginEvent()
	defer ex.loop.unlock()
	e := &explanation{
		explainer: ex,
		now:       ex.loop.now(),
		seen:      make(map[*ownership.Object]bool),
		ancestors: make(map[*ownership.Object]bool),
	}
	var oid id.Object
	if len(subject) == id.ObjectSize {
		oid = id.Object(subject)
	} else {
		oid = id.Task(subject).Object(0)
	}
	o := ex.dir.Lookup(oid)
	if ownedOnly && o != nil && ownedByPeer(o) {
		return e.Explanation
	}
	a, ofTask := ex.actors.get(oid.Task()), len(subject) == id.TaskSize
	switch {
	case ofTask && a != nil && (!a.Remote() || a.State() == lifecycle.Dead):
		e.actor(a)
	case ofTask && !ownedOnly && e.routes(oid.Task(), a):
	case o != nil:
		e.root(o, ofTask)
	}
	return e.Explanation
}

// explanation builds an explanation as a tree of lines. The things that a line waits for are indented below it.
type explanation struct {
	stateapi.Explanation
	explainer *explainer
	now       int64             // the time on the node's clock
	task      *ownership.Object // the first result of the task that was asked about, or nil
	seen      map[*ownership.Object]bool
	ancestors map[*ownership.Object]bool // the objects on the path from the first line to the current one
}

// referTo notes that a peer knows more about the subject of the last line.
func (e *explanation) referTo(depth int, node id.Node, subject []byte) {
	if node != e.explainer.id && len(e.Lines) <= explainLines && len(e.Referrals) < explainReferrals {
		e.Referrals = append(e.Referrals, stateapi.Referral{
			Line: len(e.Lines), Depth: depth, Node: node, ID: bytes.Clone(subject),
		})
	}
}

// line appends a line. It returns false if the explanation is full.
func (e *explanation) line(depth int, format string, args ...any) bool {
	if len(e.Lines) == explainLines {
		e.Lines = append(e.Lines, "…")
	}
	if len(e.Lines) > explainLines {
		return false
	}
	e.Lines = append(e.Lines, strings.Repeat("  ", depth)+fmt.Sprintf(format, args...))
	return true
}

// about notes what the last line is about.
func (e *explanation) about(step *mobulav1.ExplanationStep) {
	if e.Subjects == nil {
		e.Subjects = make(map[int]*mobulav1.ExplanationStep)
	}
	e.Subjects[len(e.Lines)-1] = step
}

// actor explains an actor and, while it is being created, its constructor.
func (e *explanation) actor(a *actor) {
	e.line(0, "actor %s: %v, incarnation %d, %d calls waiting, %d at its process", a, a.State(), a.Incarnation(),
		a.Waiting(), len(a.InFlight()))
	e.about(&mobulav1.ExplanationStep{ActorId: bytes.Clone(a.id[:]), Function: a.tmpl.name})
	if x := a.Executor(); x != nil && linkBehind(x) != nil && a.State() != lifecycle.Dead {
		e.Lines[0] += ", at " + linkBehind(x).name()
		e.referTo(0, linkBehind(x).node, a.id[:])
	}
	switch {
	case a.State() == lifecycle.Dead:
		e.line(1, "%s", a.Death().GetMessage())
	case a.State() == lifecycle.Creating:
		e.object(a.handle, 1)
	case a.State() == lifecycle.Restarting:
		e.line(1, "its constructor runs again: %v", e.explainer.explainQueued(taskBehind(a.CreationTask())))
		e.about(e.explainer.stepOf(taskBehind(a.CreationTask())))
	}
}

// routes explains an actor of another node from this node's routes to it, and reports whether there was anything to
// say. known is the entry of a borrowed handle, or nil.
func (e *explanation) routes(aid id.Actor, known *actor) bool {
	a, peer, text := e.explainer.explainRoutes(aid, known)
	if a == nil {
		return false
	}
	e.line(0, "actor %s: %s", a, text)
	e.about(&mobulav1.ExplanationStep{ActorId: bytes.Clone(a.id[:]), Function: a.tmpl.name})
	if peer != nil {
		e.referTo(0, peer.node, a.id[:])
	}
	return true
}

// explainRoutes returns a record of another node's actor, the link to a peer that knows more, and the state of the
// routes in words. The record and the link may be nil.
func (ex *explainer) explainRoutes(aid id.Actor, known *actor) (_ *actor, peer *link, text string) {
	waiting, where := 0, "is on another node"
	if known != nil {
		aid, peer = known.id, ex.remote.upstreamOf(known.handle)
	}
	for r := range ex.router.records {
		if r.id != aid {
			continue
		}
		if waiting += r.Waiting() + len(r.callsBehind()); r.State() == lifecycle.Alive {
			known, peer = r, linkBehind(r.Executor())
		} else if r.HasCalls() {
			known, where = r, beingLookedFor
		}
	}
	return known, peer, fmt.Sprintf("%s, with %d calls waiting on this node", where, waiting)
}

// root explains the object that was asked about, and adds the deadlock that it waits for, if there is one. ofTask means
// that the question was about the task that returns the object.
func (e *explanation) root(o *ownership.Object, ofTask bool) {
	if ofTask {
		e.task = o
	}
	e.object(o, 0)
	if cycle := e.explainer.deadlockOf(o); len(cycle) > 0 {
		e.Lines = append(e.Lines, e.explainer.describeDeadlock(cycle)...)
	}
}

// subject returns the name under which an object appears, and the id by which a peer is asked about it.
func (e *explanation) subject(o *ownership.Object) (name string, key []byte) {
	if o == e.task {
		return "task " + o.ID.Task().String(), o.ID[:id.TaskSize]
	}
	return "object " + o.ID.String(), o.ID[:]
}

// object explains an object, and then everything that it waits for.
func (e *explanation) object(o *ownership.Object, depth int) {
	name, key := e.subject(o)
	if e.ancestors[o] {
		e.line(depth,
			"%s: see above; this is a deadlock, unless one of the gets in this cycle can return for another reason",
			name)
		return
	}
	if e.seen[o] {
		e.line(depth, "%s: see above", name)
		return
	}
	e.seen[o], e.ancestors[o] = true, true
	defer delete(e.ancestors, o)
	if !e.line(depth, "%s: %s", name, e.explainer.explainObject(o)) {
		return
	}
	t, ok := latestProducer(o)
	if ok {
		e.about(e.explainer.stepOf(t))
	}
	if o.Value() != nil {
		return
	}
	if l := e.explainer.producingPeer(o); l != nil {
		e.referTo(depth, l.node, key)
	}
	if !ok || t.Done() {
		return
	}
	for _, arg := range t.refs[:t.Args] {
		if arg.Value() == nil && len(e.Lines) <= explainLines {
			e.object(arg, depth+1)
		}
	}
	switch {
	case t.Run != 0 && t.blocks():
		e.gets(t, depth+1)
	case t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD:
		e.ahead(t, depth+1)
	case t.Sched.State() == scheduler.Queued:
		e.holders(t, depth+1)
	}
}

// producingPeer returns the link to the peer that produces a pending object. It returns nil if the object is resolved
// or is produced here.
func (ex *explainer) producingPeer(o *ownership.Object) *link {
	t, ok := latestProducer(o)
	switch x := ex.remote.get(o.ID); {
	case o.Value() != nil:
		return nil
	case ok:
		return t.forwardedTo()
	case x != nil:
		return x.link
	default:
		return nil
	}
}

// gets explains the pending objects that a blocked task's process waits for. It scans all objects, which is acceptable
// because explanations are rare.
func (e *explanation) gets(t *task, depth int) {
	var missing []*ownership.Object
	for o := range e.explainer.dir.All() {
		if o.Value() == nil && o.AwaitedBy(t.worker().session.id) {
			missing = append(missing, o)
		}
	}
	slices.SortFunc(missing, func(a, b *ownership.Object) int { return bytes.Compare(a.ID[:], b.ID[:]) })
	for _, o := range missing {
		if len(e.Lines) <= explainLines {
			e.object(o, depth)
		}
	}
}

// ahead explains the running calls of an actor, behind which the call t waits.
func (e *explanation) ahead(t *task, depth int) {
	a := t.actor()
	if a == nil {
		return
	}
	for _, other := range a.running() {
		if other != t && !other.Done() && len(e.Lines) <= explainLines {
			e.object(other.object(), depth)
		}
	}
}

// holders names the holders of the resources that a queued task lacks.
func (e *explanation) holders(t *task, depth int) {
	for _, short := range e.explainer.sched.Explain(&t.Sched, e.now).Short {
		for _, h := range short.Holders {
			what := fmt.Sprintf("%d running", h.Lanes-h.Actors)
			if h.Actors > 0 {
				what = fmt.Sprintf("%d actors", h.Actors)
			}
			e.line(depth, "%s of %s is held by %s: %s", resource.Format(short.Column, h.Amount), short.Resource,
				className(h.Class), what)
		}
	}
}
