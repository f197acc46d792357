package forward

import (
	"cmp"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/errorreason"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/reconstruction"
)

// Reconstructor carries out lineage reconstruction: it runs a task again when a result is lost with the node that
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
type Reconstructor struct {
	*kernel.Shared
	jobs      *kernel.JobTable
	objects   *objects.Table
	templates *execution.TemplateTable
	tasks     *execution.TaskTable
	actors    *execution.ActorTable
	peers     *peers.Links
	remote    *remoteobjects.Table
	lineage   *remoteobjects.Lineage
	router    *CallRouter
	specs     *SpecKeeper
	copies    *remoteobjects.CopyFinder
}

// TaskFinished retains or drops the lineage of a run that has finished. Awaited items that the run has not yielded
// fail. If the run's stream was abandoned, its producer may have stopped early, so the stream runs again for those
// items instead.
func (rs *Reconstructor) TaskFinished(t *kernel.Task) {
	state := t.Recovery()
	again := state != nil && state.AwaitsItems() && t.Stream().Abandoned()
	if state != nil && !again {
		rs.failAwaitedItems(state)
	}
	if again || rs.remote.Count() > 0 || t.Original() != t {
		rs.decideRetention(t)
	}
	if again {
		rs.repeatForAwaitedItems(t.Original())
	}
}

// decideRetention retains or drops the lineage of a finished run.
func (rs *Reconstructor) decideRetention(t *kernel.Task) {
	original, j := t.Original(), t.Template.Job
	run := reconstruction.Run{
		Record:        t,
		JobBytes:      j.MaxBytes,
		StoppedStream: t.Stopped() != nil && t.Stream() != nil,
		RetriesUsed:   t.RetriesUsed(),
		Creation:      t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR,
		Lineage: reconstruction.Lineage{
			Spec: t.Raw, Refs: t.Refs, Args: t.Args, Attempt: t.Attempt(), Retries: t.MaxRetries(),
		},
	}
	for o := range original.Results {
		run.RemoteResult = run.RemoteResult || rs.remote.UpstreamOf(o) != nil && o.Value() != nil && o.Value().Stored
	}
	if t.Recovery() == nil {
		switch j.Lineage.Retention(&run) {
		case reconstruction.Retain:
		case reconstruction.OverBudget:
			rs.jobs.NoteLineageOverBudget(j)
			return
		default:
			return // most tasks need no state
		}
	}
	if a := original.Target(); a != nil {
		run.Lineage.Actor = &a.Lineage.Actor
	}
	switch decision, dropped := original.EnsureRecovery().Finished(&run); decision {
	case reconstruction.Retain:
		for _, o := range t.Refs {
			rs.Dir.Retain(o)
		}
		rs.templates.Retain(t.Template)
		if a := original.Target(); a != nil && a.Remote() {
			rs.specs.keep(a)
		}
	case reconstruction.Drop:
		rs.releaseLineage(original, dropped)
	case reconstruction.OverBudget:
		rs.jobs.NoteLineageOverBudget(j)
	case reconstruction.AlreadyRetained, reconstruction.NotNeeded, reconstruction.NotRepeatable:
	}
}

// BecameLocal records that an object is no longer remote, because it was pulled, has failed or was freed.
func (rs *Reconstructor) BecameLocal(o *ownership.Object) {
	t := kernel.TaskOfObject(o)
	if t == nil || t.Recovery() == nil {
		return
	}
	remoteResult := false
	for r := range t.Results {
		if remoteResult = r != o && rs.remote.UpstreamOf(r) != nil; remoteResult {
			break
		}
	}
	if dropped, ok := t.Recovery().Local(itemStateOf(o), remoteResult); ok {
		rs.releaseLineage(t, dropped)
	}
}

// releaseLineage releases what the dropped lineage of a task held.
func (rs *Reconstructor) releaseLineage(t *kernel.Task, dropped reconstruction.Lineage) {
	for _, o := range dropped.Refs {
		rs.Dir.Drop(o)
	}
	rs.templates.Release(t.Template)
	if a := t.Target(); a != nil && a.Lineage.SpecRetained() {
		rs.actors.DropSpec(a)
	} else if a != nil && a.Remote() {
		rs.specs.releaseIfUnused(a)
	}
}

// ObjectLost handles an object whose bytes are lost. If it returns true, the object is pending again, and the caller
// must pass it to Reconstruct during the same event. Otherwise the object has failed with e, is an item that waits for
// its running stream, or waits for a search for copies that begins at from.
func (rs *Reconstructor) ObjectLost(
	o *ownership.Object, e *mobulav1.ErrorValue, from remoteobjects.CopySources,
) (due bool) {
	t, decision := kernel.TaskOfObject(o), reconstruction.Fail
	if t != nil {
		loss := rs.loss(t, itemStateOf(o), e)
		// The job is about to end here too, and the peer has the value.
		loss.Runnable = loss.Runnable && (from.Lost == nil || !from.Lost.JobEnded)
		decision = t.EnsureRecovery().Lost(loss)
	}
	v, failed := o.Value(), decision != reconstruction.Reconstruct && decision != reconstruction.AwaitRun
	fail := func() {
		rs.objects.Resolve(o, objects.FailedValue(errorvalue.Encode(e)))
		rs.BecameLocal(o)
	}
	searching := failed && t != nil && v != nil && from.Lost != nil && rs.copies.Search(o, v, from, fail)
	if v != nil {
		rs.Dir.MarkLost(o)
		rs.objects.ChargeItem(o, v, false)
	} else if decision != reconstruction.Reconstruct {
		rs.Dir.Retain(o) // resolving drops the producer's hold, and the object has no producer on this node
	}
	switch decision {
	case reconstruction.Reconstruct, reconstruction.AwaitRun:
		if x, ok := o.Producer.(*kernel.Item); ok {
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
		e.CallSite = t.From.CallSite(t.First.CallSite)
	}
	if !searching {
		fail()
	}
	return false
}

// Reconstruct resubmits the tasks of the objects for which ObjectLost has returned true. All objects that are lost
// together must be pending by then, because they may be arguments of each other's tasks.
func (rs *Reconstructor) Reconstruct(lost []*ownership.Object) {
	var tasks []*kernel.Task
	for _, o := range lost {
		tasks = append(tasks, kernel.TaskOfObject(o))
	}
	slices.SortStableFunc(tasks, func(a, b *kernel.Task) int {
		return cmp.Compare(a.Recovery().Order(), b.Recovery().Order())
	})
	var actors []*kernel.Actor // the keys of calls, in a deterministic order
	calls := make(map[*kernel.Actor][]*kernel.Task)
	for _, t := range tasks {
		if t.Recovery().State() != reconstruction.Due {
			continue // it was resubmitted for another of its objects
		}
		rs.Log.Info("reconstructing a task whose results were lost", "function", t.Template.Name, "task", t.ID())
		run := rs.tasks.NewReconstruction(t)
		rs.lineage.TaskRepeated(run)
		a := rs.calleeOf(t)
		if a == nil {
			rs.tasks.Schedule(run)
			continue
		}
		if len(calls[a]) == 0 {
			actors = append(actors, a)
		}
		run.Extend().LineageOrder = t.Recovery().Order()
		calls[a] = append(calls[a], run)
	}
	for _, a := range actors {
		rs.repeatCalls(a, calls[a])
	}
}

// loss describes the loss of an item of an original task, or of a result if x is nil.
func (rs *Reconstructor) loss(t *kernel.Task, x *reconstruction.Item, cause *mobulav1.ErrorValue) reconstruction.Loss {
	return reconstruction.Loss{
		Item: x, Cause: cause, MaxRetries: t.MaxRetries(), Stream: t.Stream() != nil, Runnable: rs.canRunAgain(t),
		Running: !t.Latest().Done(), Retried: t.Attempt() > 1, Done: t.Done(), Stopped: t.Stopped() != nil,
	}
}

// canRunAgain reports whether a task's job, template and actor allow a reconstruction.
func (rs *Reconstructor) canRunAgain(t *kernel.Task) bool {
	a := rs.calleeOf(t)
	return !t.Template.Job.Ended() && t.Template.Refused == nil &&
		(a == nil || a.Callable() || a.Reconstructible() || rs.specs.where(a).link != nil)
}
