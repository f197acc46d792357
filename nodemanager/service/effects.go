package service

import (
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// applyEffects applies the effects of the object directory, the scheduler and the object store until none is left.
func (n *Node) applyEffects() {
	for {
		effects := n.dir.Effects()
		for _, e := range effects {
			n.objectEffect(e)
		}
		idle := len(effects) == 0
		if n.schedulerEffects() || n.storage.applyEffects() {
			idle = false
		}
		if idle {
			n.answers.sendDeclines()
			n.remoteActors.sendDeathNotices()
			return
		}
	}
}

// objectEffect routes one effect of the object directory.
func (n *Node) objectEffect(e ownership.Effect) {
	switch e.Kind {
	case ownership.Deliver:
		n.objects.deliver(n.loop.session(e.Session), e)
	case ownership.ArgReady:
		for _, w := range e.Waiters {
			if t, ok := w.(*task); ok {
				n.spillback.onArgReady(t, e.Object.Value())
			}
		}
	case ownership.Released:
		n.peering.onReleased(n.lenders, e.Object)
	case ownership.HolderGone:
		n.cluster.holderGone(e.Object)
	case ownership.Freed:
		n.objectFreed(e.Object)
	default:
		panic(fmt.Sprintf("invariant: object effect %d", e.Kind))
	}
}

// schedulerEffects applies the scheduler's pending effects, and reports whether there were any.
func (n *Node) schedulerEffects() bool {
	effects := n.sched.Effects()
	if len(effects) == 0 {
		return false
	}
	n.schedEffects = append(n.schedEffects[:0], effects...) // Applying an effect may overwrite the scheduler's slice.
	for _, e := range n.schedEffects {
		n.schedulerEffect(e)
	}
	return true
}

// schedulerEffect routes one effect of the scheduler.
func (n *Node) schedulerEffect(e scheduler.Effect) {
	switch e.Kind {
	case scheduler.Dispatch:
		if x, ok := e.Task.Record.(*reservation); ok {
			n.groups.onPlaced(x, e.Lane)
			return
		}
		t, w := taskOf(e.Task), workerOf(e.Lane.Worker())
		if n.lifecycle.Dispatched(&t.Task, &w.Executor, e.Lane, n.loop.now()) {
			n.dispatcher.execute(t, w, e.Lane.Number(), w.gpus)
		}
		n.loop.applyLifecycleEffects()
	case scheduler.StartWorker:
		if e.Worker.Env() == placementEnv {
			n.sched.WorkerStarted(e.Worker, n.loop.now()) // The worker that holds placement groups has no process.
			return
		}
		n.workers.start(e.Worker)
	case scheduler.StopWorker:
		if e.Worker.Env() == placementEnv {
			n.sched.WorkerGone(e.Worker, n.loop.now())
			return
		}
		n.workers.stop(e.Worker)
	case scheduler.Revoke:
		if w, ok := e.Lane.Worker().Record.(*worker); ok {
			w.beginRevoke(e.Lane)
			n.loop.sendAndSignal(w, mobulav1.FrameKind_FRAME_KIND_REVOKE, &mobulav1.Revoke{Lane: e.Lane.Number()})
		}
	case scheduler.Spillback:
		n.cluster.forwardExcess(e.Class)
	case scheduler.Overdue:
		n.spillback.reportOverdue(e.Class)
	case scheduler.Unplaceable:
		n.spillback.onUnplaceable(e.Task)
	case scheduler.BlockedByReservations:
		if e.Class != nil {
			n.spillback.declineQueued(e.Class)
		} else {
			n.jobs.warnBlocked(e.Task)
		}
	case scheduler.Infeasible:
		t := taskOf(e.Task)
		n.tasks.fail(t, t.tmpl.fitsNoBundle(n.jobs.infeasibleReason(e.Task)))
	case scheduler.StartFailed:
		t := taskOf(e.Task)
		n.spillback.onStartFailed(t, n.workers.startError(t))
	case scheduler.WakeAt:
		n.wakeAt(e.Time)
	case scheduler.Warn:
		n.log.Warn("many workers are running, because many tasks are blocked waiting for other tasks", "workers",
			e.Count)
	default:
		panic(fmt.Sprintf("invariant: scheduler effect %v", e.Kind))
	}
}

// wakeAt sets the timer that calls tick at the given time on the node's clock.
func (n *Node) wakeAt(at int64) {
	if !n.loop.closing() { // Otherwise the tasks that are still queued would keep the timer running for ever.
		n.wake.Reset(max(0, time.Duration(at-n.loop.now())))
	}
}

// tick tells the scheduler that time has passed.
func (n *Node) tick() {
	n.loop.locked(func() { n.sched.Tick(n.loop.now()) })
}

// runControlEffects applies the effects that the control plane has for this node, until the node closes.
func (n *Node) runControlEffects() {
	retry := backoff.New(recordRetry, recordRetryMax)
	for n.ctx.Err() == nil {
		err := n.watchControlEffects(retry.Reset)
		if n.ctx.Err() != nil {
			return
		}
		if status.Code(err) != codes.FailedPrecondition { // That code means that the node is not registered yet.
			n.log.Debug("stream of effects ended; opening it again", "error", err)
		}
		retry.Wait(n.ctx)
	}
}

// watchControlEffects applies and acknowledges the effects of one stream, until the stream fails. It calls progress
// after each message.
func (n *Node) watchControlEffects(progress func()) error {
	stream, err := n.cfg.ControlPlane.WatchEffects(n.ctx, &mobulav1.WatchEffectsRequest{Node: n.nodeRef()})
	if err != nil {
		return err
	}
	for {
		m, err := stream.Recv()
		if err != nil {
			return err
		}
		progress()
		n.loop.locked(func() {
			last := uint64(0)
			for _, e := range m.GetEffects() {
				n.controlEffect(e)
				last = e.GetId()
			}
			n.recorder.Record(&mobulav1.Command{
				Kind: &mobulav1.Command_AckEffects{AckEffects: &mobulav1.AckEffects{Node: n.nodeRef(), Through: last}},
			}, nil)
		})
	}
}

// controlEffect routes one effect of the control plane. The same effect may arrive more than once.
func (n *Node) controlEffect(e *mobulav1.Effect) {
	switch k := e.GetKind().(type) {
	case *mobulav1.Effect_EndActor:
		if len(k.EndActor.GetActorId()) != 16 {
			return
		}
		switch a := n.actors.get([16]byte(k.EndActor.GetActorId())); {
		case a == nil || a.Remote():
		case a.Incarnation() == k.EndActor.GetIncarnation():
			n.actors.kill(a, &mobulav1.KillActor{NoRestart: true})
		case n.cfg.Network != nil: // The record was behind. A final kill also applies to a later incarnation.
			n.actors.killIfRecorded(a)
		}
	case *mobulav1.Effect_EndJob:
		if len(k.EndJob.GetJobId()) != 16 {
			return
		}
		// The driver's node stops the driver. The exit of the driver then ends the job as usual.
		if j := n.jobs.get([16]byte(k.EndJob.GetJobId())); j != nil && j.driver != nil && j.driverLink == nil {
			j.driver.conn.Fail(errors.New("the control plane ended the job"))
		}
	case *mobulav1.Effect_GroupAnswer:
		n.peering.answerGroup(n.groupPlanner, k.GroupAnswer)
	case *mobulav1.Effect_PlaceActor:
		n.cluster.placeActor(k.PlaceActor)
	case *mobulav1.Effect_Drain:
		n.drainer.begin(k.Drain.GetReason())
	}
}
