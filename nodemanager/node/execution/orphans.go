package execution

import (
	"cmp"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/orphan"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

const (
	// firstSweepDelay is the time from a death to the first sweep. The pause doubles up to sweepPauseMax while no
	// orphan stops.
	firstSweepDelay, sweepPauseMax = 50 * time.Millisecond, 4 * time.Second
	// orphanBatch is how many orphans one sweep looks at, because it has the lock.
	orphanBatch = 10_000 // limits.md: searchedOrphans
	// joinGrace is how long the tasks of a crashed call wait for a retry that the caller's node sends.
	joinGrace = 5 * time.Second
)

// OrphanTable marks the tasks and actors whose creator was killed or has crashed (orphans_mark.go), and stops them once
// nobody can reach them (ADR 49). Package orphan decides, from what orphanView says about this node. If other nodes
// have a say, package cluster asks them.
//
// Invariants:
//   - Only marked work is stopped, and a call is never stopped.
//   - Work is marked before the holds of its creator are dropped, and before its creator restarts.
//   - The timer runs only while there are orphans.
type OrphanTable struct {
	*kernel.Shared
	jobs   *kernel.JobTable
	tasks  *TaskTable
	actors *ActorTable

	orphans   []*kernel.Task // the marked function tasks and the constructors of the marked actors, the oldest first
	skipped   int            // how many of the newest orphans the next sweep leaves out
	pause     time.Duration  // the time before the next sweep
	timer     *time.Timer    // nil unless a sweep is due
	undecided chan struct{}  // has room for one signal; see Questions
}

// isOrphan reports whether a task is a marked function task that is unfinished, or the constructor of a marked actor
// that is alive.
func isOrphan(t *kernel.Task) bool {
	if a := t.Target(); a != nil {
		return t.Mark() != nil && a.Creation == t && a.State() != lifecycle.Dead
	}
	return t.Mark() != nil && !t.Done() && t.Stopped() == nil
}

// Questions signals that only other nodes may still reach some orphan. It has one receiver, and needs no lock.
func (op *OrphanTable) Questions() <-chan struct{} { return op.undecided }

// sweepAfter schedules the next sweep. A sweep that is already due is only ever moved forward.
func (op *OrphanTable) sweepAfter(d time.Duration) {
	if op.timer != nil && (op.pause <= d || !op.timer.Stop()) {
		op.pause = min(op.pause, d)
		return
	}
	op.pause, op.timer = d, time.AfterFunc(d, func() {
		op.Loop.Locked(func() {
			if op.timer = nil; !op.Loop.Closing() {
				op.sweep()
			}
		})
	})
}

// sweep stops the orphans that no node can reach, as far as this node can tell by itself.
func (op *OrphanTable) sweep() {
	op.orphans = slices.DeleteFunc(op.orphans, func(t *kernel.Task) bool { return !isOrphan(t) })
	if len(op.orphans) == 0 {
		op.orphans, op.skipped = nil, 0
		return
	}
	if op.pause == sweepPauseMax { // The batch is held, so older orphans get their turn.
		op.skipped += orphanBatch
	}
	if op.skipped >= len(op.orphans) {
		op.skipped = 0
	}
	batch, g := op.batch(), op.Graph(nil)
	candidates := op.candidates(batch, g)
	for _, t := range batch {
		op.tellHost(t)
		if a := t.Target(); g.Reachable(t.Object()) && (a != nil || t.Executor() != nil) {
			t.Mark().Holder = g.Holder(t.Object())
		}
	}
	if stopped := op.stopUnreachable(candidates, g, orphan.Verdict{}); stopped < len(candidates) {
		select {
		case op.undecided <- struct{}{}:
		default:
		}
	}
	if op.timer == nil {
		op.warnOfBlockedWork()
		op.sweepAfter(min(2*op.pause, sweepPauseMax))
	}
}

// batch returns the orphans that a sweep looks at. It starts with the newest, because a task holds only earlier tasks.
func (op *OrphanTable) batch() []*kernel.Task {
	end := max(0, len(op.orphans)-op.skipped)
	return slices.DeleteFunc(slices.Clone(op.orphans[max(0, end-orphanBatch):end]),
		func(t *kernel.Task) bool { return !isOrphan(t) })
}

// Graph returns what some objects and the current batch lead to.
func (op *OrphanTable) Graph(seeds []*ownership.Object) *orphan.Graph {
	for _, t := range op.batch() {
		seeds = append(slices.Clip(seeds), t.Object())
	}
	return orphan.NewGraph(op.Dir, orphanView{op.Shared, op.actors}, seeds, reclaimHoldsMax)
}

// candidates returns the orphans that are not reachable on this node, and that no retry may join.
func (op *OrphanTable) candidates(batch []*kernel.Task, g *orphan.Graph) []*kernel.Task {
	return slices.DeleteFunc(slices.Clone(batch), func(t *kernel.Task) bool {
		// Then the owner decides.
		return g.Reachable(t.Object()) || op.awaitsJoin(t) || t.ForwardedHere() && t.Object().HeldBy(t.From.ID) > 0
	})
}

// awaitsJoin reports whether a retry of an orphan's parent may still come to this node, or runs here.
func (op *OrphanTable) awaitsJoin(t *kernel.Task) bool {
	parent := t.Mark().Parent
	if parent == nil {
		return false
	}
	if o := op.Dir.Lookup(parent.First.ID); o != nil {
		if again, ok := o.Producer.(*kernel.Task); ok && !again.Latest().Done() && again.Latest().ForwardedTo() == nil {
			return true
		}
	}
	a := parent.Target()
	return a != nil && parent.ForwardedHere() && a.State() != lifecycle.Dead &&
		(a.State() != lifecycle.Alive || op.Loop.Now()-t.Mark().Since < int64(joinGrace))
}

// ApplyVerdict stops the orphans that the other nodes cannot reach either. It reports whether it has stopped any.
func (op *OrphanTable) ApplyVerdict(verdict orphan.Verdict) bool {
	g := op.Graph(nil)
	candidates := op.candidates(op.batch(), g)
	for _, t := range candidates {
		t.Mark().Holder = verdict.Holder(t.Object())
	}
	return op.stopUnreachable(candidates, g, verdict) > 0
}

// stopUnreachable stops the candidates that are unreachable according to a verdict, and returns their number.
func (op *OrphanTable) stopUnreachable(
	candidates []*kernel.Task, g *orphan.Graph, verdict orphan.Verdict,
) (stopped int) {
	g.Settle(verdict)
	for _, t := range candidates {
		if !g.Reachable(t.Object()) && isOrphan(t) {
			op.stop(t, "its creator had died or was stopped, and nobody could reach it")
			stopped++
		}
	}
	if stopped > 0 {
		op.sweepAfter(firstSweepDelay)
	}
	return stopped
}

// stop kills an orphaned actor, or cancels an orphaned task. It kills no process that may have other work.
func (op *OrphanTable) stop(t *kernel.Task, why string) {
	if a := t.Target(); a != nil {
		op.Log.Info("an orphan is stopped", "actor", a.String(), "reason", why)
		a.NoteKill(false)
		op.actors.End(a, a.Identity().Stopped(why), true)
		return
	}
	op.onStopping(t)
	op.tasks.Cancel(t, t.Sched.Class != nil && t.Sched.Class.Spec().Kind == scheduler.Isolated, false,
		"was cancelled, because "+why)
}

// onStopping orphans the work of a function task that is about to be stopped as an orphan.
func (op *OrphanTable) onStopping(t *kernel.Task) {
	if l := t.ForwardedTo(); l != nil && t.Run != 0 {
		op.sendMark(l, t)
	} else if w := t.Worker(); w != nil && t.Run != 0 {
		op.markWorkOf(creator{worker: w, task: t})
	}
}

// tellHost passes the mark of an actor to the peer that runs it. That peer decides once the owner has no handle any
// more.
func (op *OrphanTable) tellHost(t *kernel.Task) {
	a := t.Target()
	if a == nil || a.Creation != t {
		return
	}
	x := a.Executor()
	if x == nil && a.CreationTask().Run != 0 {
		x = a.CreationTask().Executor()
	}
	if x != nil && kernel.LinkBehind(x) != nil && kernel.LinkBehind(x) != t.Mark().Told {
		t.Mark().Told = kernel.LinkBehind(x)
		op.sendMark(kernel.LinkBehind(x), t)
	}
}

// OnStartedOnPeer tells the host of an actor that was marked before its constructor was sent. The next sweep may be too
// late for that, because this node forgets the actor when it drops the handle.
func (op *OrphanTable) OnStartedOnPeer(a *kernel.Actor) {
	if a.Creation != nil && a.Creation.Mark() != nil {
		op.tellHost(a.Creation)
	}
}

// sendMark sends a query that gets no reply.
func (op *OrphanTable) sendMark(l *kernel.Link, t *kernel.Task) {
	mark := &mobulav1.PeerRequest{Kind: &mobulav1.PeerRequest_MarkOrphan{MarkOrphan: t.IDBytes()}}
	op.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_QUERY, kernel.PeerQuery(mark))
}

// OnMark handles a peer's report that an actor which it has forwarded is an orphan, or that it is stopping a forwarded
// task as an orphan.
func (op *OrphanTable) OnMark(s *kernel.Session, request []byte) {
	if len(request) != id.TaskSize {
		return
	}
	o := op.Dir.Lookup(id.Task(request).Object(0))
	if o == nil {
		return
	}
	switch t, ok := o.Producer.(*kernel.Task); {
	case !ok || t.From != s:
	case t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION:
		op.onStopping(t)
	case t.Target() != nil && t.Target().Creation == t && !t.Target().Detached():
		op.Add([]*kernel.Task{t}, nil)
	}
}

// Add marks tasks, calls and the constructors of actors. parentOf returns the task whose retry may join a task. It may
// be nil.
func (op *OrphanTable) Add(work []*kernel.Task, parentOf map[*kernel.Task]*kernel.Task) {
	slices.SortFunc(work, func(a, b *kernel.Task) int {
		return cmp.Or(cmp.Compare(a.Submitted, b.Submitted), kernel.CompareTasks(a, b))
	})
	for _, t := range work {
		if t.Mark() != nil {
			continue
		}
		t.SetMark(&kernel.OrphanMark{Since: op.Loop.Now(), Parent: parentOf[t]})
		if t.Template.Kind != mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
			op.orphans = append(op.orphans, t)
			op.tellHost(t)
		}
	}
	if len(work) > 0 && len(op.orphans) > 0 {
		op.sweepAfter(firstSweepDelay)
	}
}
