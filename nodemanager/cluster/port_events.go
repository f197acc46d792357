package cluster

import (
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/system/objectstore"
)

// eventPort implements kernel.EventPort. It routes frames, effects and clean-up, and the order of its calls matters.
type eventPort struct{ *Components }

func (c eventPort) BeforeSubmit(m *mobulav1.Submit) func() {
	c.Forwarding.Committer.BeforeSubmit(m)
	return c.Recovery.Replace.BeforeSubmit(m)
}

func (c eventPort) PeerFrame(s *kernel.Session, f *kernel.Inbound) error {
	err := c.peerFrame(s, f)
	c.Remote.Table.AfterFrame(s.Link, f.Kind)
	return err
}

func (c eventPort) LinkClosing(s *kernel.Session) {
	c.Remote.Keeper.LinkEnded(s, c.Forwarding.Spillback.LentTo(s.Link))
}

func (c eventPort) LinkClosed(l *kernel.Link, err error) {
	c.Peers.Links.OnClosed(l)
	cause := l.Lost(err)
	// The renewal of this node's holds at the peer begins first.
	c.Recovery.Hosts.LinkEnded(l, cause)
	c.Recovery.Handover.LinkEnded(l)
	c.Recovery.Renewer.LinkEnded(l, cause)
	c.Forwarding.Locator.LinkEnded(l)
	c.Forwarding.Specs.LinkEnded(l)
	c.Forwarding.Router.LinkEnded(l, cause)
	if !l.SaidGoodbye {
		c.Forwarding.RemoteActors.DropCallsOf(l)
	}
	// Then the forwarded tasks are retried, and the results that were stored on the peer are reconstructed.
	c.Forwarding.Spillback.NodeLost(l, cause)
	c.Remote.Table.NodeLost(l, cause)
	c.Execution.Orphans.OnLinkEnded(l)
	c.Peers.Links.StopPulls(l)
	if l.Job.DriverLink == l {
		c.Peers.DriverRoutes.OnLinkClosed(l.Job, cause)
	}
}

func (c eventPort) ObjectEffect(e ownership.Effect) {
	if e.Kind == ownership.Released {
		c.Remote.Lenders.OnReleased(e.Object)
	} else {
		c.Recovery.Handover.OnReleased(e.Object)
	}
}

func (c eventPort) StoreEffect(e objectstore.Effect) (handled bool) {
	return c.Remote.Locations.PullerEffect(e)
}

func (c eventPort) SchedulerEffect(e scheduler.Effect) (handled bool) {
	switch e.Kind {
	case scheduler.Spillback:
		c.Forwarding.Spillback.ForwardExcess(e.Class)
	case scheduler.Overdue:
		c.Forwarding.Spillback.ReportOverdue(e.Class)
	case scheduler.Unplaceable:
		return c.Forwarding.Spillback.OnUnplaceable(e.Task)
	case scheduler.BlockedByReservations:
		if e.Class == nil {
			return false
		}
		c.Forwarding.Spillback.DeclineQueued(e.Class)
	case scheduler.StartFailed:
		t := kernel.TaskOf(e.Task)
		return !t.Done() && c.Forwarding.Spillback.OnStartFailed(t, c.Workers.Table.StartError(t))
	default:
		return false
	}
	return true
}

func (c eventPort) ExecutorEffect(l *kernel.Link, e lifecycle.Effect) (handled bool) {
	switch e.Kind {
	case lifecycle.Unassign:
		c.Forwarding.Spillback.Abandon(l, kernel.TaskBehind(e.Task), e.Run, e.StillRunning)
	case lifecycle.Send:
		if e.Task.Executor() != e.Executor || e.Task.Run != 0 {
			break // An earlier effect has stopped the task.
		}
		c.Forwarding.Spillback.Forward(l, kernel.TaskBehind(e.Task))
	case lifecycle.Interrupt:
		c.Forwarding.Spillback.Stop(l, kernel.TaskBehind(e.Task), e.Force)
	case lifecycle.Progress:
		c.Forwarding.Spillback.ForwardProgress(l, kernel.TaskBehind(e.Task), e.Count)
	case lifecycle.ActorStarted: // The peer records where the actor runs.
		c.Recovery.Restorable.Persist(kernel.ActorOf(e.Actor))
		c.Execution.Orphans.OnStartedOnPeer(kernel.ActorOf(e.Actor))
	case lifecycle.RestartRemotely:
		c.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_KILL_ACTOR,
			&mobulav1.KillActor{ActorId: kernel.ActorOf(e.Actor).ID[:]})
	case lifecycle.ForgetActor:
		c.Forwarding.RemoteActors.KillAt(l, kernel.ActorOf(e.Actor).ID)
	default:
		return false
	}
	return true
}

func (c eventPort) LifecycleEffect(e lifecycle.Effect) {
	switch e.Kind {
	case lifecycle.Retry:
		t := kernel.TaskBehind(e.Task)
		if c.Remote.Lineage.HasAny(t.Template.Job) {
			c.Remote.Lineage.OnRetry(t)
		}
		c.Forwarding.Arbiter.OnRetry(t)
	case lifecycle.AnnounceRetry:
		c.Forwarding.Retries.Announce(kernel.TaskBehind(e.Task))
	case lifecycle.ActorStarted:
		c.Recovery.Restorable.Persist(kernel.ActorOf(e.Actor))
	case lifecycle.ActorCrashed:
		c.Forwarding.RemoteActors.ReportRestart(kernel.ActorOf(e.Actor))
	case lifecycle.ActorDied:
		c.Forwarding.RemoteActors.QueueDeathNotice(kernel.ActorOf(e.Actor), e.Error)
	case lifecycle.Reroute:
		c.Forwarding.Router.OnRefused(kernel.ActorOf(e.Actor))
	default:
		panic(fmt.Sprintf("invariant: lifecycle effect %d is not for the cluster", e.Kind))
	}
}

func (c eventPort) ControlEffect(e *mobulav1.Effect) {
	switch k := e.GetKind().(type) {
	case *mobulav1.Effect_EndActor:
		if c.Config.Network != nil {
			c.Recovery.Deaths.KillIfRecorded(c.Execution.Actors.Get(id.Actor(k.EndActor.GetActorId())))
		}
	case *mobulav1.Effect_GroupAnswer:
		c.Forwarding.GroupPlanner.OnAnswer(k.GroupAnswer)
	case *mobulav1.Effect_PlaceActor:
		c.Recovery.Restorer.OnOffer(k.PlaceActor)
	case *mobulav1.Effect_YieldActor:
		c.Recovery.Replace.OnYieldEffect(k.YieldActor)
	}
}

func (c eventPort) EffectsApplied() { c.Forwarding.RemoteActors.SendDeathNotices() }

func (c eventPort) Start() {
	if c.Config.Network != nil {
		c.Loop.GoBackground(c.Recovery.Watcher.Run)
		c.Loop.GoBackground(c.Peers.Prober.Run)
		c.Loop.GoBackground(c.unreachable.watchOrphans)
		c.Loop.GoBackground(c.unreachable.watchIdleActors)
		c.Loop.GoBackground(c.CheckpointFiles.Repairer.Run)
	}
	if c.Config.IsServer() {
		c.Loop.GoBackground(c.Recovery.RestorableFiles.CollectPrograms)
	}
	if kernel.KeepsDetached(c.Shared) {
		c.Loop.GoBackground(c.Forwarding.GroupDirectory.Run)
		c.Loop.GoBackground(c.CheckpointFiles.Sweeper.Run)
	}
	if c.Config.Persistent {
		c.Recovery.RestorableFiles.CollectLater()
	}
}

func (c eventPort) PrepareDrain() {
	if kernel.KeepsDetached(c.Shared) {
		c.Recovery.Restorable.PrepareDrain(c.Ctx)
		c.CheckpointFiles.Sweeper.PrepareDrain(c.Ctx)
	}
}

func (c eventPort) Flush() { c.Recovery.Restorable.Flush() }

func (c eventPort) Close() error {
	c.channels.Close()
	c.Peers.Links.CloseBulkClients()
	return c.Remote.Locations.Close()
}
