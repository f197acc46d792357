package service

import (
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
)

// LifecycleEffect routes one effect of the lifecycle machine.
func (rt *router) LifecycleEffect(e lifecycle.Effect) {
	if e.Executor != nil {
		if l := kernel.LinkBehind(e.Executor); l != nil && rt.Cluster.Events.ExecutorEffect(l, e) {
			return
		}
	}
	switch e.Kind {
	case lifecycle.Fail:
		rt.Execution.Tasks.OnFailed(kernel.TaskBehind(e.Task), e)
	case lifecycle.Drop:
		rt.Execution.Tasks.Finish(kernel.TaskBehind(e.Task), e.Executor, 0)
	case lifecycle.Retry:
		rt.Observation.Activity.OnRetry(kernel.TaskBehind(e.Task), e)
		rt.Cluster.Events.LifecycleEffect(e)
	case lifecycle.Unassign:
		t, w := kernel.TaskBehind(e.Task), kernel.WorkerBehind(e.Executor)
		if e.StillRunning {
			rt.Execution.Dispatcher.RetainAbandoned(t, w, e.Run)
		}
		rt.Execution.Dispatcher.ReleaseHandle(t, e.Run)
	case lifecycle.Send:
		if e.Task.Executor() == e.Executor && e.Task.Run == 0 { // Otherwise an earlier effect has stopped the task.
			t, w := kernel.TaskBehind(e.Task), kernel.WorkerBehind(e.Executor)
			rt.Execution.Dispatcher.Execute(t, w, e.Actor.Lane().Number(), nil)
		}
	case lifecycle.Interrupt:
		rt.Execution.Tasks.Interrupt(kernel.TaskBehind(e.Task), e)
	case lifecycle.Kill:
		rt.Workers.Table.Kill(kernel.WorkerBehind(e.Executor), e.Why)
	case lifecycle.AwaitPermit:
		rt.Execution.Dispatcher.AwaitPermit(kernel.WorkerBehind(e.Executor), time.Duration(e.Delay))
	case lifecycle.Retire:
		rt.Log.Info("worker is retired", "worker", kernel.WorkerBehind(e.Executor).ID, "reason", e.Why)
	case lifecycle.Pause:
		rt.Execution.Tasks.Pause(kernel.TaskBehind(e.Task), time.Duration(e.Delay))
	case lifecycle.Alias:
		rt.Execution.Actors.AliasTo(kernel.ActorOf(e.Actor), kernel.ActorOf(e.Holder))
	case lifecycle.ActorStarted:
		rt.Execution.Actors.OnCreated(kernel.ActorOf(e.Actor), kernel.WorkerBehind(e.Executor))
		rt.Checkpoints.Committer.OnStarted(kernel.ActorOf(e.Actor))
		rt.Cluster.Events.LifecycleEffect(e)
	case lifecycle.RestartActor:
		rt.Execution.Actors.Restart(kernel.ActorOf(e.Actor), time.Duration(e.Delay))
	case lifecycle.ActorCrashed:
		a := kernel.ActorOf(e.Actor)
		rt.Checkpoints.OnIncarnationEnded(a)
		rt.Execution.Orphans.OnActorLost(a, e.Error)
		rt.Execution.OrphanedGroups.OnActorEnded(a, e.Error)
		rt.Execution.Actors.RecordDeath(a, e.Error, false)
		rt.Cluster.Events.LifecycleEffect(e)
	case lifecycle.ForgetActor:
		rt.Execution.Actors.DropFromWorker(kernel.ActorOf(e.Actor), e)
	case lifecycle.ActorDied:
		a := kernel.ActorOf(e.Actor)
		rt.Checkpoints.OnIncarnationEnded(a)
		rt.Execution.Orphans.OnActorLost(a, e.Error)
		rt.Execution.OrphanedGroups.OnActorEnded(a, e.Error)
		rt.Execution.Actors.OnDead(a, e.Error)
		rt.Cluster.Events.LifecycleEffect(e)
		rt.Observation.Activity.OnActorDied(a)
	case lifecycle.Progress:
		rt.Execution.Streams.ReportProgress(kernel.WorkerBehind(e.Executor), e.Task.Run, e.Count)
	case lifecycle.Grant:
		rt.Loop.Send(kernel.WorkerBehind(e.Executor).Session, mobulav1.FrameKind_FRAME_KIND_CREDIT,
			&mobulav1.Credit{ItemBytes: e.Count})
	case lifecycle.Reroute, lifecycle.AnnounceRetry:
		rt.Cluster.Events.LifecycleEffect(e)
	case lifecycle.DetachJob:
		rt.stopUndetached(kernel.JobBehind(e.Job))
	case lifecycle.EndJob:
		rt.endJob(kernel.JobBehind(e.Job))
	default:
		panic(fmt.Sprintf("invariant: lifecycle effect %d", e.Kind))
	}
}
