package service

import (
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// ApplyEffects applies the effects of the object directory, the scheduler and the object store until none is left.
func (rt *router) ApplyEffects() {
	for {
		effects := rt.Dir.Effects()
		for _, e := range effects {
			rt.objectEffect(e)
		}
		idle := len(effects) == 0
		if rt.schedulerEffects() || rt.Objects.Storage.ApplyEffects() {
			idle = false
		}
		if idle && !rt.Checkpoints.Committer.Advance() {
			rt.Objects.Answers.SendDeclines()
			rt.Cluster.Events.EffectsApplied()
			return
		}
	}
}

// objectEffect routes one effect of the object directory.
func (rt *router) objectEffect(e ownership.Effect) {
	switch e.Kind {
	case ownership.Deliver:
		rt.Objects.Table.Deliver(rt.Loop.Session(e.Session), e)
	case ownership.ArgReady:
		for _, w := range e.Waiters {
			if t, ok := w.(*kernel.Task); ok {
				rt.Execution.Tasks.OnArgReady(t, e.Object.Value())
			}
		}
	case ownership.Released, ownership.HolderGone:
		rt.Cluster.Events.ObjectEffect(e)
	case ownership.Freed:
		rt.objectFreed(e.Object)
	default:
		panic(fmt.Sprintf("invariant: object effect %d", e.Kind))
	}
}

// schedulerEffects applies the scheduler's pending effects, and reports whether there were any.
func (rt *router) schedulerEffects() bool {
	effects := rt.Sched.Effects()
	if len(effects) == 0 {
		return false
	}
	rt.schedEffects = append(rt.schedEffects[:0], effects...) // Applying an effect may overwrite the scheduler's slice.
	for _, e := range rt.schedEffects {
		rt.schedulerEffect(e)
	}
	return true
}

// schedulerEffect routes one effect of the scheduler.
func (rt *router) schedulerEffect(e scheduler.Effect) {
	switch e.Kind {
	case scheduler.Dispatch:
		if x, ok := e.Task.Record.(*kernel.Reservation); ok {
			rt.Execution.Groups.OnPlaced(x, e.Lane)
			return
		}
		t, w := kernel.TaskOf(e.Task), kernel.WorkerOf(e.Lane.Worker())
		if rt.Lifecycle.Dispatched(&t.Task, &w.Executor, e.Lane, rt.Loop.Now()) {
			rt.Execution.Dispatcher.Execute(t, w, e.Lane.Number(), w.GPUs)
		}
		rt.Loop.ApplyLifecycleEffects()
	case scheduler.StartWorker:
		if e.Worker.Env() == kernel.GroupEnv {
			rt.Sched.WorkerStarted(e.Worker, rt.Loop.Now()) // The worker that holds placement groups has no process.
			return
		}
		rt.Workers.Table.Start(e.Worker)
	case scheduler.StopWorker:
		if e.Worker.Env() == kernel.GroupEnv {
			rt.Sched.WorkerGone(e.Worker, rt.Loop.Now())
			return
		}
		rt.Workers.Table.Stop(e.Worker)
	case scheduler.Revoke:
		if w, ok := e.Lane.Worker().Record.(*kernel.Worker); ok {
			w.BeginRevoke(e.Lane)
			rt.Loop.SendAndSignal(w, mobulav1.FrameKind_FRAME_KIND_REVOKE, &mobulav1.Revoke{Lane: e.Lane.Number()})
		}
	case scheduler.Spillback, scheduler.Overdue, scheduler.Unplaceable, scheduler.BlockedByReservations,
		scheduler.StartFailed:
		if !rt.Cluster.Events.SchedulerEffect(e) {
			rt.cannotRun(e)
		}
	case scheduler.Infeasible:
		t := kernel.TaskOf(e.Task)
		rt.Execution.Tasks.Fail(t, execution.FitsNoBundle(t.Template, rt.Kernel.Jobs.InfeasibleReason(e.Task)))
	case scheduler.WakeAt:
		rt.wakeAt(e.Time)
	case scheduler.Warn:
		rt.Log.Warn("many workers are running, because many tasks are blocked waiting for other tasks", "workers",
			e.Count)
	default:
		panic(fmt.Sprintf("invariant: scheduler effect %v", e.Kind))
	}
}

// cannotRun warns of a task that this node cannot run now, or fails it, if no other node will run it.
func (rt *router) cannotRun(e scheduler.Effect) {
	switch e.Kind { //nolint:exhaustive // The scheduler sends the other effects only on a node that has peers.
	case scheduler.Unplaceable:
		rt.Kernel.Jobs.WarnUnplaceable(e.Task)
	case scheduler.BlockedByReservations:
		rt.Kernel.Jobs.WarnBlocked(e.Task)
	case scheduler.StartFailed:
		if t := kernel.TaskOf(e.Task); !t.Done() {
			rt.Execution.Tasks.Fail(t, rt.Workers.Table.StartError(t))
		}
	}
}

// initWake creates the timer that calls tick. The timer does not run yet.
func (rt *router) initWake() {
	rt.wake = time.AfterFunc(time.Hour, rt.tick)
	rt.wake.Stop()
}

// stopWake stops the timer that calls tick.
func (rt *router) stopWake() { rt.wake.Stop() }

// wakeAt sets the timer that calls tick at the given time on the node's clock.
func (rt *router) wakeAt(at int64) {
	if !rt.Loop.Closing() { // Otherwise the tasks that are still queued would keep the timer running for ever.
		rt.wake.Reset(max(0, time.Duration(at-rt.Loop.Now())))
	}
}

// tick tells the scheduler that time has passed.
func (rt *router) tick() {
	rt.Loop.Locked(func() { rt.Sched.Tick(rt.Loop.Now()) })
}
