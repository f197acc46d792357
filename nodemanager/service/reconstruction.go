package service

import (
	"cmp"
	"fmt"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/errorreason"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/peerref"
	"github.com/mobula-dev/mobula/nodemanager/reconstruction"
)

// reconstructor carries out lineage reconstruction: it runs a task again when a result is lost with the node that
// stored it. Lost arguments of the task are reconstructed in the same way. A call of an actor is repeated if it allows
// retries and the actor is alive, on any node, or can be replaced (reconstruction_actor.go).
//
// Package reconstruction makes the decisions and has all the state. The reconstructor reports events to it and does
// what it decides.
//
// Invariants:
//   - Retained lineage holds its refs and its template.
//   - A reconstruction is a task record of its own. It has the id of the original task, and resolves the objects of the
//     original task.
//   - No task is reconstruction.Due when an event is over.
//   - An awaited item is pending, and the latest run of its stream has not finished.
type reconstructor struct {
	*shared
	loop      *eventLoop
	queries   *queryServer
	objects   *objectTable
	templates *templateTable
	tasks     *taskTable
	actors    *actorTable
	peers     *peerLinks
	remote    *remoteObjects
	router    *callRouter
	specs     *specKeeper
	copies    *copyFinder
}

// taskFinished retains or drops the lineage of a run that has finished. Awaited items that the run has not yielded
// fail. If the run's stream was abandoned, its producer may have stopped early, so the stream runs again for those
// items instead.
func (rs *reconstructor) taskFinished(t *task) {
	state := t.recovery()
	again := state != nil && state.AwaitsItems() && t.Stream().Abandoned()
	if state != nil && !again {
		rs.failAwaitedItems(state)
	}
	if again || rs.remote.count() > 0 || t.original() != t {
		rs.peering.decideRetention(rs, t)
	}
	if again {
		rs.peering.repeatStream(rs, t.original())
	}
}

// decideRetention retains or drops the lineage of a finished run.
func (rs *reconstructor) decideRetention(t *task) {
	original, j := t.original(), t.tmpl.job
	run := reconstruction.Run{
		Record:        t,
		JobBytes:      j.MaxBytes,
		StoppedStream: t.Stopped() != nil && t.Stream() != nil,
		RetriesUsed:   t.RetriesUsed(),
		Creation:      t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR,
		Lineage: reconstruction.Lineage{
			Spec: t.raw, Refs: t.refs, Args: t.Args, Attempt: t.Attempt(), Retries: t.MaxRetries(),
		},
	}
	for o := range original.results {
		run.RemoteResult = run.RemoteResult || rs.remote.upstreamOf(o) != nil && o.Value() != nil && o.Value().Stored
	}
	if t.recovery() == nil && j.lineage.Retention(&run) != reconstruction.Retain {
		return // most tasks need no state
	}
	if a := original.actor(); a != nil {
		run.Lineage.Actor = &a.lineage.Actor
	}
	switch decision, dropped := original.ensureRecovery().Finished(&run); decision {
	case reconstruction.Retain:
		for _, o := range t.refs {
			rs.dir.Retain(o)
		}
		rs.templates.retain(t.tmpl)
		if a := original.actor(); a != nil && a.Remote() {
			rs.specs.keep(a)
		}
	case reconstruction.Drop:
		rs.releaseLineage(original, dropped)
	case reconstruction.AlreadyRetained, reconstruction.NotNeeded, reconstruction.NotRepeatable,
		reconstruction.OverBudget:
	}
}

// becameLocal records that an object is no longer remote, because it was pulled, has failed or was freed.
func (rs *reconstructor) becameLocal(o *ownership.Object) {
	t := taskOfObject(o)
	if t == nil || t.recovery() == nil {
		return
	}
	remoteResult := false
	for r := range t.results {
		if remoteResult = r != o && rs.remote.upstreamOf(r) != nil; remoteResult {
			break
		}
	}
	if dropped, ok := t.recovery().Local(itemStateOf(o), remoteResult); ok {
		rs.releaseLineage(t, dropped)
	}
}

// releaseLineage releases what the dropped lineage of a task held.
func (rs *reconstructor) releaseLineage(t *task, dropped reconstruction.Lineage) {
	for _, o := range dropped.Refs {
		rs.dir.Drop(o)
	}
	rs.templates.release(t.tmpl)
	if a := t.actor(); a != nil && a.lineage.SpecRetained() {
		rs.actors.dropSpec(a)
	} else if a != nil && a.Remote() {
		rs.peering.releaseSpec(rs.specs, a)
	}
}

// objectLost handles an object whose bytes are lost. If it returns true, the object is pending again, and the caller
// must pass it to reconstruct during the same event. Otherwise the object has failed with e, is an item that waits for
// its running stream, or waits for a search for copies that begins at from.
func (rs *reconstructor) objectLost(o *ownership.Object, e *mobulav1.ErrorValue, from copySources) (due bool) {
	t, decision := taskOfObject(o), reconstruction.Fail
	if t != nil {
		loss := rs.loss(t, itemStateOf(o), e)
		// The job is about to end here too, and the peer has the value.
		loss.Runnable = loss.Runnable && (from.lost == nil || !from.lost.jobEnded)
		decision = t.ensureRecovery().Lost(loss)
	}
	v, failed := o.Value(), decision != reconstruction.Reconstruct && decision != reconstruction.AwaitRun
	fail := func() {
		rs.objects.resolve(o, failedValue(errorvalue.Encode(e)))
		rs.becameLocal(o)
	}
	searching := failed && t != nil && v != nil && from.lost != nil &&
		rs.peering.searchCopy(rs.copies, o, v, from, fail)
	if v != nil {
		rs.dir.MarkLost(o)
		rs.objects.chargeItem(o, v, false)
	} else if decision != reconstruction.Reconstruct {
		rs.dir.Retain(o) // resolving drops the producer's hold, and the object has no producer on this node
	}
	switch decision {
	case reconstruction.Reconstruct, reconstruction.AwaitRun:
		if x, ok := o.Producer.(*item); ok {
			rs.limitWait(x)
		}
		return decision == reconstruction.Reconstruct
	case reconstruction.FailRetriesExhausted:
		errorreason.MarkRetriesExhausted(e)
	case reconstruction.FailLineageEvicted:
		errorreason.MarkLineageEvicted(e)
	case reconstruction.Fail:
	}
	if t != nil {
		e.CallSite = t.from.callSite(t.first.CallSite)
	}
	if !searching {
		fail()
	}
	return false
}

// reconstruct resubmits the tasks of the objects for which objectLost has returned true. All objects that are lost
// together must be pending by then, because they may be arguments of each other's tasks.
func (rs *reconstructor) reconstruct(lost []*ownership.Object) {
	var tasks []*task
	for _, o := range lost {
		tasks = append(tasks, taskOfObject(o))
	}
	slices.SortStableFunc(tasks, func(a, b *task) int {
		return cmp.Compare(a.recovery().Order(), b.recovery().Order())
	})
	var actors []*actor // the keys of calls, in a deterministic order
	calls := make(map[*actor][]*task)
	for _, t := range tasks {
		if t.recovery().State() != reconstruction.Due {
			continue // it was resubmitted for another of its objects
		}
		rs.log.Info("reconstructing a task whose results were lost", "function", t.tmpl.name, "task", t.id())
		run, a := rs.tasks.newReconstruction(t), rs.calleeOf(t)
		if a == nil {
			rs.tasks.schedule(run)
			continue
		}
		if len(calls[a]) == 0 {
			actors = append(actors, a)
		}
		run.extend().LineageOrder = t.recovery().Order()
		calls[a] = append(calls[a], run)
	}
	for _, a := range actors {
		rs.repeatCalls(a, calls[a])
	}
}

// recovery returns the state that a task shares with its reconstructions, or nil if the task has never needed any.
func (t *task) recovery() *reconstruction.Task {
	if t.Extra == nil {
		return nil
	}
	return t.extend().recovery
}

// shareRecovery makes t a reconstruction of the original task.
func (t *task) shareRecovery(original *task) { t.extend().recovery = original.recovery() }

// ensureRecovery is like recovery, but creates the state if necessary.
func (t *task) ensureRecovery() *reconstruction.Task {
	x := t.extend()
	if x.recovery == nil {
		x.recovery = t.tmpl.job.lineage.NewTask(t)
	}
	return x.recovery
}

// original returns the task that a reconstruction repeats. For any other task it returns the task itself.
func (t *task) original() *task {
	if state := t.recovery(); state != nil {
		if original, ok := state.Record.(*task); ok {
			return original
		}
	}
	return t
}

// latest returns the unfinished reconstruction of an original task, or the task itself if there is none.
func (t *task) latest() *task {
	if state := t.recovery(); state != nil {
		if run, ok := state.Reconstruction().(*task); ok {
			return run
		}
	}
	return t
}

// loss describes the loss of an item of an original task, or of a result if x is nil.
func (rs *reconstructor) loss(t *task, x *reconstruction.Item, cause *mobulav1.ErrorValue) reconstruction.Loss {
	return reconstruction.Loss{
		Item: x, Cause: cause, MaxRetries: t.MaxRetries(), Stream: t.Stream() != nil, Runnable: rs.canRunAgain(t),
		Running: !t.latest().Done(), Retried: t.Attempt() > 1, Done: t.Done(), Stopped: t.Stopped() != nil,
	}
}

// canRunAgain reports whether a task's job, template and actor allow a reconstruction.
func (rs *reconstructor) canRunAgain(t *task) bool {
	a := rs.calleeOf(t)
	return !t.tmpl.job.Ended() && t.tmpl.refused == nil &&
		(a == nil || a.callable() || a.reconstructible() || rs.specs.where(a).link != nil)
}

// taskOfObject returns the original task whose result or item an object is, or nil.
func taskOfObject(o *ownership.Object) *task {
	if x, ok := o.Producer.(*item); ok {
		return x.task
	}
	t, _ := o.Producer.(*task)
	return t
}

// lostObjectHint is the usual hint in the error of a lost object.
const lostObjectHint = "submit the task that created the object again, or put the value again"

// lostWithNodeError returns the error of an object that was lost with the peer of a link.
func lostWithNodeError(o *ownership.Object, l *link, cause *mobulav1.ErrorValue) *mobulav1.ErrorValue {
	if b, ok := o.Producer.(*borrowedObject); ok {
		return ownerLostError(o, b, l.node, cause)
	}
	e := errorreason.ObjectLost(o.ID, "was lost with its node: %s", cause.GetMessage())
	e.Reason = mobulav1.ErrorReason_ERROR_REASON_OBJECT_NOT_RECONSTRUCTED
	e.Hint = lostObjectHint
	if t, ok := o.Producer.(*task); ok && t.actor() != nil &&
		t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		e.Hint = t.actor().whyNotReconstructed(t)
	}
	e.Node, e.Cause, e.Hint = l.node.String(), cause, errorreason.Hint(cause, e.GetHint())
	return e
}

// ownerLostError returns the error of a borrowed object that was lost with its owner. This node does not know how the
// object was created, so the hint can name only the function that returned a ref to it.
func ownerLostError(
	o *ownership.Object, b *borrowedObject, owner id.Node, cause *mobulav1.ErrorValue,
) *mobulav1.ErrorValue {
	e := errorreason.ObjectLost(o.ID,
		"was lost with its owner, the node on which a task had put it or submitted its task: %s", cause.GetMessage())
	e.Reason = mobulav1.ErrorReason_ERROR_REASON_OBJECT_OWNER_DIED
	hint := fmt.Sprintf(
		"run %s again to get a new ref; if a value must outlive its node, return the value instead of a ref",
		cmp.Or(b.returnedBy, "the task"),
	)
	e.Node, e.Cause, e.Hint = owner.String(), cause, errorreason.Hint(cause, hint)
	return e
}

// ownerUnreachableError returns the error of a borrowed object whose owner is alive, but does not answer.
func ownerUnreachableError(o *ownership.Object, owner peerref.Ref, cause *mobulav1.ErrorValue) *mobulav1.ErrorValue {
	e := errorreason.ObjectLost(o.ID, "cannot be read, because this node cannot reach its owner, node %v at %s",
		owner.Node, owner.Address)
	e.Reason = mobulav1.ErrorReason_ERROR_REASON_OBJECT_UNREACHABLE
	e.Node, e.Cause, e.Hint = owner.Node.String(), cause, "check the network between the two nodes"
	return e
}
