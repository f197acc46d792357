package service

import (
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
)

// lifecycleEffect routes one effect of the lifecycle machine.
func (n *Node) lifecycleEffect(e lifecycle.Effect) {
	if e.Executor != nil {
		if l := linkBehind(e.Executor); l != nil && n.cluster.effect(l, e) {
			return
		}
	}
	switch e.Kind {
	case lifecycle.Fail:
		n.tasks.onFailed(taskBehind(e.Task), e)
	case lifecycle.Drop:
		n.tasks.finish(taskBehind(e.Task), e.Executor, 0)
	case lifecycle.Retry:
		n.activity.onRetry(taskBehind(e.Task), e)
		if t := taskBehind(e.Task); t.tmpl.job.lineage.records.Len() > 0 {
			n.peering.recordRetry(n.lineageRecords, t)
		}
	case lifecycle.Unassign:
		t, w := taskBehind(e.Task), workerBehind(e.Executor)
		if e.StillRunning {
			n.dispatcher.retainAbandoned(t, w, e.Run)
		}
		n.dispatcher.releaseHandle(t, e.Run)
	case lifecycle.Send:
		if e.Task.Executor() == e.Executor && e.Task.Run == 0 { // Otherwise an earlier effect has stopped the task.
			n.dispatcher.execute(taskBehind(e.Task), workerBehind(e.Executor), e.Actor.Lane().Number(), nil)
		}
	case lifecycle.Interrupt:
		n.tasks.interrupt(taskBehind(e.Task), e)
	case lifecycle.Kill:
		n.workers.kill(workerBehind(e.Executor), e.Why)
	case lifecycle.AwaitPermit:
		n.dispatcher.awaitPermit(workerBehind(e.Executor), time.Duration(e.Delay))
	case lifecycle.Retire:
		n.log.Info("worker is retired", "worker", workerBehind(e.Executor).id, "reason", e.Why)
	case lifecycle.Pause:
		n.tasks.pause(taskBehind(e.Task), time.Duration(e.Delay))
	case lifecycle.Alias:
		n.actors.aliasTo(actorOf(e.Actor), actorOf(e.Holder))
	case lifecycle.ActorStarted:
		n.actors.onCreated(actorOf(e.Actor), workerBehind(e.Executor))
	case lifecycle.RestartActor:
		n.actors.restart(actorOf(e.Actor))
	case lifecycle.ActorCrashed:
		n.orphans.onActorLost(actorOf(e.Actor), e.Error)
		n.orphanedGroups.onActorEnded(actorOf(e.Actor), e.Error)
		n.remoteActors.reportRestart(actorOf(e.Actor), e.Error)
	case lifecycle.ForgetActor:
		n.actors.dropFromWorker(actorOf(e.Actor), e)
	case lifecycle.ActorDied:
		n.orphans.onActorLost(actorOf(e.Actor), e.Error)
		n.orphanedGroups.onActorEnded(actorOf(e.Actor), e.Error)
		n.actors.onDead(actorOf(e.Actor), e.Error)
		n.remoteActors.queueDeathNotice(actorOf(e.Actor), e.Error)
		n.activity.onActorDied(actorOf(e.Actor))
	case lifecycle.Progress:
		n.streams.reportProgress(workerBehind(e.Executor), e.Task.Run, e.Count)
	case lifecycle.Grant:
		n.loop.send(workerBehind(e.Executor).session, mobulav1.FrameKind_FRAME_KIND_CREDIT,
			&mobulav1.Credit{ItemBytes: e.Count})
	case lifecycle.Reroute:
		n.cluster.reroute(actorOf(e.Actor))
	case lifecycle.AnnounceRetry:
		n.cluster.announceRetry(taskBehind(e.Task))
	case lifecycle.DetachJob:
		n.stopUndetached(jobBehind(e.Job))
	case lifecycle.EndJob:
		n.endJob(jobBehind(e.Job))
	default:
		panic(fmt.Sprintf("invariant: lifecycle effect %d", e.Kind))
	}
}

// linkEffect routes an effect whose executor is a peer. It returns false if the effect is applied in the same way for
// peers and workers.
func (n *Node) linkEffect(l *link, e lifecycle.Effect) bool {
	switch e.Kind {
	case lifecycle.Unassign:
		n.spillback.abandon(l, taskBehind(e.Task), e.Run, e.StillRunning)
	case lifecycle.Send:
		if e.Task.Executor() != e.Executor || e.Task.Run != 0 {
			break // An earlier effect has stopped the task.
		}
		n.spillback.forward(l, taskBehind(e.Task))
	case lifecycle.Interrupt:
		n.spillback.stop(l, taskBehind(e.Task), e.Force)
	case lifecycle.Progress:
		n.streams.forwardProgress(l, taskBehind(e.Task), e.Count)
	case lifecycle.ActorStarted: // The peer records where the actor runs.
		n.durable.persist(actorOf(e.Actor))
	case lifecycle.RestartRemotely:
		n.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_KILL_ACTOR,
			&mobulav1.KillActor{ActorId: actorOf(e.Actor).id[:]})
	case lifecycle.ForgetActor:
		n.remoteActors.killAt(l, actorOf(e.Actor).id)
	default:
		return false
	}
	return true
}
