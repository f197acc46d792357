package service

import (
	"cmp"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/orphan"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

const (
	// firstSweepDelay is the time from a death to the first sweep. The pause doubles up to sweepPauseMax while no
	// orphan stops.
	firstSweepDelay, sweepPauseMax = 50 * time.Millisecond, 4 * time.Second
	// orphanBatch is how many orphans one sweep looks at, because it has the lock.
	orphanBatch = 10_000 // limits.md: searchedOrphans
	// joinGrace is how long the tasks of a crashed call wait for a retry that the caller's node sends.
	joinGrace = 5 * time.Second
	// markMethod is the method of the StateCall that tells a peer of an orphan which the peer runs. Its request is the
	// id of the task or actor.
	markMethod = "MarkOrphan1"
)

// orphanage marks the tasks and actors whose creator was killed or has crashed (orphans_mark.go), and stops them once
// nobody can reach them (ADR 49). Package orphan decides, from what orphanView says about this node. If other nodes
// have a say, orphanSearch asks them.
//
// Invariants:
//   - Only marked work is stopped, and a call is never stopped.
//   - Work is marked before the holds of its creator are dropped, and before its creator restarts.
//   - The timer runs only while there are orphans.
type orphanage struct {
	*shared
	loop    *eventLoop
	jobs    *jobTable
	tasks   *taskTable
	actors  *actorTable
	remote  *remoteObjects
	router  *callRouter
	lenders *lenderTable

	orphans   []*task       // the marked function tasks and the constructors of the marked actors, the oldest first
	skipped   int           // how many of the newest orphans the next sweep leaves out
	pause     time.Duration // the time before the next sweep
	timer     *time.Timer   // nil unless a sweep is due
	undecided chan struct{} // has room for one signal; see questions
}

// orphanMark is the state of a task that has lost its creator. The mark of an actor is on its first constructor.
type orphanMark struct {
	since  int64  // on the node's clock
	parent *task  // the task whose retry may join this task, or nil
	told   *link  // the link over which the actor's node was told of the mark
	holder string // who reaches the orphan, as far as the last sweep knows
}

// mark returns the mark of an orphan or of a dead creator's call. It returns nil for any other task.
func (t *task) mark() *orphanMark {
	if t.Extra == nil {
		return nil
	}
	return t.extend().orphan
}

// setMark marks a task, or adopts it if m is nil.
func (t *task) setMark(m *orphanMark) { t.extend().orphan = m }

// isOrphan reports whether a task is a marked function task that is unfinished, or the constructor of a marked actor
// that is alive.
func (t *task) isOrphan() bool {
	if a := t.actor(); a != nil {
		return t.mark() != nil && a.creation == t && a.State() != lifecycle.Dead
	}
	return t.mark() != nil && !t.Done() && t.Stopped() == nil
}

// questions signals that only other nodes may still reach some orphan. It has one receiver, and needs no lock.
func (op *orphanage) questions() <-chan struct{} { return op.undecided }

// sweepAfter schedules the next sweep. A sweep that is already due is only ever moved forward.
func (op *orphanage) sweepAfter(d time.Duration) {
	if op.timer != nil && (op.pause <= d || !op.timer.Stop()) {
		op.pause = min(op.pause, d)
		return
	}
	op.pause, op.timer = d, time.AfterFunc(d, func() {
		op.loop.locked(func() {
			if op.timer = nil; !op.loop.closing() {
				op.sweep()
			}
		})
	})
}

// sweep stops the orphans that no node can reach, as far as this node can tell by itself.
func (op *orphanage) sweep() {
	if op.orphans = slices.DeleteFunc(op.orphans, func(t *task) bool { return !t.isOrphan() }); len(op.orphans) == 0 {
		op.orphans, op.skipped = nil, 0
		return
	}
	if op.pause == sweepPauseMax { // The batch is held, so older orphans get their turn.
		op.skipped += orphanBatch
	}
	if op.skipped >= len(op.orphans) {
		op.skipped = 0
	}
	batch, g := op.batch(), op.graph(nil)
	candidates := op.candidates(batch, g)
	for _, t := range batch {
		op.tellHost(t)
		if a := t.actor(); g.Reachable(t.object()) && (a != nil || t.Executor() != nil) {
			t.mark().holder = g.Holder(t.object())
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
func (op *orphanage) batch() []*task {
	end := max(0, len(op.orphans)-op.skipped)
	return slices.DeleteFunc(slices.Clone(op.orphans[max(0, end-orphanBatch):end]),
		func(t *task) bool { return !t.isOrphan() })
}

// graph returns what some objects and the current batch lead to.
func (op *orphanage) graph(seeds []*ownership.Object) *orphan.Graph {
	for _, t := range op.batch() {
		seeds = append(slices.Clip(seeds), t.object())
	}
	return orphan.NewGraph(op.dir, orphanView{op.loop, op.actors, op.remote, op.router, op.lenders},
		seeds, reclaimHoldsMax)
}

// candidates returns the orphans that are not reachable on this node, and that no retry may join.
func (op *orphanage) candidates(batch []*task, g *orphan.Graph) []*task {
	return slices.DeleteFunc(slices.Clone(batch), func(t *task) bool {
		// Then the owner decides.
		return g.Reachable(t.object()) || op.awaitsJoin(t) || t.forwardedHere() && t.object().HeldBy(t.from.id) > 0
	})
}

// awaitsJoin reports whether a retry of an orphan's parent may still come to this node, or runs here.
func (op *orphanage) awaitsJoin(t *task) bool {
	parent := t.mark().parent
	if parent == nil {
		return false
	}
	if o := op.dir.Lookup(parent.first.ID); o != nil {
		if again, ok := o.Producer.(*task); ok && !again.latest().Done() && again.latest().forwardedTo() == nil {
			return true
		}
	}
	a := parent.actor()
	return a != nil && parent.forwardedHere() && a.State() != lifecycle.Dead &&
		(a.State() != lifecycle.Alive || op.loop.now()-t.mark().since < int64(joinGrace))
}

// applyVerdict stops the orphans that the other nodes cannot reach either. It reports whether it has stopped any.
func (op *orphanage) applyVerdict(verdict orphan.Verdict) bool {
	g := op.graph(nil)
	candidates := op.candidates(op.batch(), g)
	for _, t := range candidates {
		t.mark().holder = verdict.Holder(t.object())
	}
	return op.stopUnreachable(candidates, g, verdict) > 0
}

// stopUnreachable stops the candidates that are unreachable according to a verdict, and returns their number.
func (op *orphanage) stopUnreachable(candidates []*task, g *orphan.Graph, verdict orphan.Verdict) (stopped int) {
	g.Settle(verdict)
	for _, t := range candidates {
		if !g.Reachable(t.object()) && t.isOrphan() {
			op.stop(t, "its creator had died, and nobody could reach it")
			stopped++
		}
	}
	if stopped > 0 {
		op.sweepAfter(firstSweepDelay)
	}
	return stopped
}

// stop kills an orphaned actor, or cancels an orphaned task. It kills no process that may have other work.
func (op *orphanage) stop(t *task, why string) {
	if a := t.actor(); a != nil {
		op.log.Info("an orphan is stopped", "actor", a.String(), "reason", why)
		a.noteKill(false)
		op.actors.end(a, a.Identity().Stopped(why), true)
		return
	}
	op.onStopping(t)
	op.tasks.cancel(t, t.Sched.Class != nil && t.Sched.Class.Spec().Kind == scheduler.Isolated, false,
		"was cancelled, because "+why)
}

// onStopping orphans the work of a function task that is about to be stopped as an orphan.
func (op *orphanage) onStopping(t *task) {
	if l := t.forwardedTo(); l != nil && t.Run != 0 {
		op.sendMark(l, t)
	} else if w := t.worker(); w != nil && t.Run != 0 {
		op.markWorkOf(creator{worker: w, task: t})
	}
}

// tellHost passes the mark of an actor to the peer that runs it. That peer decides once the owner has no handle any
// more.
func (op *orphanage) tellHost(t *task) {
	a := t.actor()
	if a == nil || a.creation != t {
		return
	}
	x := a.Executor()
	if x == nil && a.CreationTask().Run != 0 {
		x = a.CreationTask().Executor()
	}
	if x != nil && linkBehind(x) != nil && linkBehind(x) != t.mark().told {
		t.mark().told = linkBehind(x)
		op.sendMark(linkBehind(x), t)
	}
}

// sendMark sends a query that gets no reply.
func (op *orphanage) sendMark(l *link, t *task) {
	call := &mobulav1.StateCall{Method: markMethod, Request: t.idBytes()}
	op.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_QUERY,
		&mobulav1.Query{Kind: &mobulav1.Query_State{State: call}})
}

// onMark handles a peer's report that an actor which it has forwarded is an orphan, or that it is stopping a forwarded
// task as an orphan.
func (op *orphanage) onMark(s *session, request []byte) {
	if len(request) != id.TaskSize {
		return
	}
	o := op.dir.Lookup(id.Task(request).Object(0))
	if o == nil {
		return
	}
	switch t, ok := o.Producer.(*task); {
	case !ok || t.from != s:
	case t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION:
		op.onStopping(t)
	case t.actor() != nil && t.actor().creation == t && !t.actor().detached():
		op.add([]*task{t}, nil)
	}
}

// add marks tasks, calls and the constructors of actors. parentOf returns the task whose retry may join a task. It may
// be nil.
func (op *orphanage) add(work []*task, parentOf map[*task]*task) {
	slices.SortFunc(work, func(a, b *task) int { return cmp.Or(cmp.Compare(a.submitted, b.submitted), byID(a, b)) })
	for _, t := range work {
		if t.mark() != nil {
			continue
		}
		t.setMark(&orphanMark{since: op.loop.now(), parent: parentOf[t]})
		if t.tmpl.kind != mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
			op.orphans = append(op.orphans, t)
			op.tellHost(t)
		}
	}
	if len(work) > 0 && len(op.orphans) > 0 {
		op.sweepAfter(firstSweepDelay)
	}
}
