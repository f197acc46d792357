package view

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
)

const (
	// explainLines bounds the lines of this node's explanation, which is built without releasing the node's lock.
	explainLines = 20
	// explainReferrals bounds how often one explanation refers to a peer.
	explainReferrals = 4
)

// Explain explains the task, actor or object with an id, as far as this node knows. If ownedOnly is set, it ignores
// objects that a peer owns.
func (ex *Explainer) Explain(subject []byte, ownedOnly bool) stateapi.Explanation {
	ex.Loop.BeginEvent()
	defer ex.Loop.Unlock()
	e := &explanation{
		explainer: ex,
		now:       ex.Loop.Now(),
		seen:      make(map[*ownership.Object]bool),
		ancestors: make(map[*ownership.Object]bool),
	}
	var oid id.Object
	if len(subject) == id.ObjectSize {
		oid = id.Object(subject)
	} else {
		oid = id.Task(subject).Object(0)
	}
	o := ex.Dir.Lookup(oid)
	if ownedOnly && o != nil && ownedByPeer(ex.Shared, o) {
		return e.Explanation
	}
	a, ofTask := ex.actors.Get(oid.Task()), len(subject) == id.TaskSize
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
	explainer *Explainer
	now       int64             // the time on the node's clock
	task      *ownership.Object // the first result of the task that was asked about, or nil
	seen      map[*ownership.Object]bool
	ancestors map[*ownership.Object]bool // the objects on the path from the first line to the current one
}

// referTo notes that a peer knows more about the subject of the last line.
func (e *explanation) referTo(depth int, node id.Node, subject []byte) {
	if node != e.explainer.ID && len(e.Lines) <= explainLines && len(e.Referrals) < explainReferrals {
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
func (e *explanation) actor(a *kernel.Actor) {
	e.line(0, "actor %s: %v, incarnation %d, %d calls waiting, %d at its process", a, a.State(), a.Incarnation(),
		a.Waiting(), len(a.InFlight()))
	e.about(&mobulav1.ExplanationStep{ActorId: bytes.Clone(a.ID[:]), Function: a.Template.Name})
	if x := a.Executor(); x != nil && kernel.LinkBehind(x) != nil && a.State() != lifecycle.Dead {
		e.Lines[0] += ", at " + kernel.LinkBehind(x).Name()
		e.referTo(0, kernel.LinkBehind(x).Node, a.ID[:])
	}
	switch {
	case a.State() == lifecycle.Dead:
		e.line(1, "%s", a.Death().GetMessage())
	case a.State() == lifecycle.Creating:
		e.object(a.Handle, 1)
	case a.State() == lifecycle.Restarting:
		t := kernel.TaskBehind(a.CreationTask())
		switch {
		case a.PausesBeforeRestart():
			e.line(1, "it pauses before its next restart: %s", a.LastEnd().GetMessage())
		case e.explainer.waitsForTransfer(t):
			e.line(1, "its constructor runs again: %s", e.explainer.explainPulledArgs(t))
		default:
			e.line(1, "its constructor runs again: %v", e.explainer.explainQueued(t))
		}
		e.about(e.explainer.stepOf(t))
	}
}

// routes explains an actor of another node from this node's routes to it, and reports whether there was anything to
// say. known is the entry of a borrowed handle, or nil.
func (e *explanation) routes(aid id.Actor, known *kernel.Actor) bool {
	a, peer, text := e.explainer.explainRoutes(aid, known)
	if a == nil {
		return false
	}
	e.line(0, "actor %s: %s", a, text)
	e.about(&mobulav1.ExplanationStep{ActorId: bytes.Clone(a.ID[:]), Function: a.Template.Name})
	if peer != nil {
		e.referTo(0, peer.Node, a.ID[:])
	}
	return true
}

// explainRoutes returns a record of another node's actor, the link to a peer that knows more, and the state of the
// routes in words. The record and the link may be nil.
func (ex *Explainer) explainRoutes(
	aid id.Actor, known *kernel.Actor,
) (_ *kernel.Actor, peer *kernel.Link, text string) {
	waiting, where := 0, "is on another node"
	if known != nil {
		aid, peer = known.ID, ex.Upstream(known.Handle)
	}
	for r := range ex.Cluster.Actors.Callees {
		if r.ID != aid {
			continue
		}
		if waiting += r.Waiting() + len(callsBehind(r)); r.State() == lifecycle.Alive {
			known, peer = r, kernel.LinkBehind(r.Executor())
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
		e.referTo(depth, l.Node, key)
	}
	if !ok || t.Done() {
		return
	}
	for _, arg := range t.Refs[:t.Args] {
		if arg.Value() == nil && len(e.Lines) <= explainLines {
			e.object(arg, depth+1)
		}
	}
	switch {
	case t.Run != 0 && isBlocked(t):
		e.gets(t, depth+1)
	case t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD:
		e.ahead(t, depth+1)
	case t.Sched.State() == scheduler.Queued:
		e.holders(t, depth+1)
	}
}

// producingPeer returns the link to the peer that produces a pending object. It returns nil if the object is resolved
// or is produced here.
func (ex *Explainer) producingPeer(o *ownership.Object) *kernel.Link {
	if o.Value() != nil {
		return nil
	}
	if t, ok := latestProducer(o); ok {
		return t.ForwardedTo()
	}
	return ex.Cluster.Objects.Source(o.ID).Link
}

// gets explains the pending objects that a blocked task's process waits for. It scans all objects, which is acceptable
// because explanations are rare.
func (e *explanation) gets(t *kernel.Task, depth int) {
	var missing []*ownership.Object
	for o := range e.explainer.Dir.All() {
		if o.Value() == nil && o.AwaitedBy(t.Worker().Session.ID) {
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
func (e *explanation) ahead(t *kernel.Task, depth int) {
	a := t.Target()
	if a == nil {
		return
	}
	for _, other := range runningCalls(a) {
		if other != t && !other.Done() && len(e.Lines) <= explainLines {
			e.object(other.Object(), depth)
		}
	}
}

// holders names the holders of the resources that a queued task lacks.
func (e *explanation) holders(t *kernel.Task, depth int) {
	for _, short := range e.explainer.Sched.Explain(&t.Sched, e.now).Short {
		for _, h := range short.Holders {
			what := fmt.Sprintf("%d running", h.Lanes-h.Actors)
			if h.Actors > 0 {
				what = fmt.Sprintf("%d actors", h.Actors)
			}
			e.line(depth, "%s of %s is held by %s: %s", resource.Format(short.Column, h.Amount), short.Resource,
				kernel.ClassName(h.Class), what)
		}
	}
}
