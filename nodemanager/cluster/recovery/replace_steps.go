package recovery

import (
	"fmt"
	"strings"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/cluster/forward"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

const (
	// yieldCheckMax is the longest pause between two looks at an actor that must stop.
	yieldCheckMax = 50 * time.Millisecond
	// exitGrace is how long the worker of a replaced actor may take to exit before it is killed.
	exitGrace = 5 * time.Second
	// reportGrace is how long the owner of a replaced actor waits for the report of its host.
	reportGrace = time.Second
	// failureBytesMax is how much of the new code's error is recorded.
	failureBytesMax = 3 << 10
)

// ReplaceSteps does the part of a replacement (ADR 68) that falls to the nodes which own and run the actor. It stops
// the earlier code between two calls, and reports new code that does not start. In both cases this node then treats the
// actor like one of another node, and the control plane offers it to a new owner.
//
// Invariants:
//   - The control plane learns that the earlier code has stopped only after its last checkpoint is committed and its
//     worker has let go of it. The actor's owner learns it after the control plane.
//   - A replacement fails no call that has not started. Such calls wait on the routes of their callers.
//
// yield, yieldUnstarted, awaitReport and the step of BeforeSubmit run without the lock.
type ReplaceSteps struct {
	*kernel.Shared
	recorder       *recorder.Recorder
	objects        *objects.Table
	overflow       *objects.Overflow
	answers        *objects.AnswerPacer
	workers        *workers.Table
	actors         *execution.ActorTable
	follower       *peers.JobFollower
	remote         *remoteobjects.Table
	router         *forward.CallRouter
	handover       *ActorHandover
	ownerTransfers *OwnerTransfers
	files          *RestorableFiles

	yielding map[id.Actor]bool // the actors that have stopped here, while the control plane does not know it
}

// isYielding reports whether an actor has stopped here, and its owner must not learn that yet.
func (rs *ReplaceSteps) isYielding(aid id.Actor) bool { return rs.yielding[aid] }

// own returns this node's own record of an actor, which may be dead, or nil.
func (rs *ReplaceSteps) own(actor []byte) *kernel.Actor {
	aid, err := id.FromBytes[id.Actor](actor)
	if a := rs.actors.Get(aid); err == nil && a != nil && a.ID == aid && !a.Remote() {
		return a
	}
	return nil
}

// OnYieldEffect begins to stop an actor that runs here. The same effect may arrive again. If the actor restarts
// meanwhile, the control plane asks its next incarnation.
func (rs *ReplaceSteps) OnYieldEffect(actor []byte) {
	a := rs.own(actor)
	if a != nil && !isRunning(a) {
		rs.Loop.GoBackground(func() { rs.yieldUnstarted(a) })
		return
	}
	if a == nil || !a.TakesPeerCalls() || a.CallsHeld() {
		return
	}
	rs.Lifecycle.Routing().HoldCalls(&a.Actor, true, rs.Loop.Now())
	incarnation := a.Incarnation()
	rs.Loop.GoBackground(func() { rs.yield(a, incarnation) })
}

// until calls a condition under the lock until it holds or the node closes.
func (rs *ReplaceSteps) until(condition func(waited time.Duration) bool) {
	began, holds := time.Now(), false
	for retry := backoff.New(time.Millisecond, yieldCheckMax); ; {
		rs.Loop.Locked(func() { holds = !rs.Loop.Closing() && condition(time.Since(began)) })
		if holds || !retry.Wait(rs.Ctx) {
			return
		}
	}
}

// yield stops an incarnation once it is idle, and reports that.
func (rs *ReplaceSteps) yield(a *kernel.Actor, incarnation uint32) {
	stopped := false
	rs.until(func(waited time.Duration) (over bool) {
		stopped, over = rs.stopIfIdle(a, incarnation, waited)
		return over
	})
	if !stopped {
		return
	}
	rs.until(func(waited time.Duration) bool {
		w := rs.handover.lingeringWorker(a)
		if w == nil {
			rs.reportYield(a)
		} else if waited > exitGrace && w.Killed == "" {
			rs.workers.Kill(w, fmt.Sprintf("the code of actor %s is replaced", a))
		}
		return w == nil
	})
}

func isRunning(a *kernel.Actor) bool { return a.State() == lifecycle.Alive && !a.AwaitsHost() }

// yieldUnstarted gives up an actor that waits for its restart on this node, because it has no resources or its restarts
// fail. It does nothing if the actor starts meanwhile, because the control plane then asks again.
func (rs *ReplaceSteps) yieldUnstarted(a *kernel.Actor) {
	rs.until(func(waited time.Duration) bool {
		if isRunning(a) || a.State() == lifecycle.Dead || a.OnTrial() || waited > rs.Limits.Answer {
			return true
		}
		// Otherwise the owner would take the end of this record for the failure of its constructor.
		isKnownToOwner := !a.Creation.ForwardedHere() || a.Creation.Object().Value() != nil
		mayBeStarting := a.CreationTask().Executor() != nil || a.AwaitsHost() || a.IsAway()
		if a.Incarnation() == 1 || mayBeStarting || !isKnownToOwner {
			return false
		}
		rs.yielding[a.ID] = true
		rs.giveUp(a, nil)
		rs.reportYield(a)
		return true
	})
}

// stopIfIdle stops an incarnation that has no call and no uncommitted checkpoint. over says that there is nothing more
// to wait for.
func (rs *ReplaceSteps) stopIfIdle(a *kernel.Actor, incarnation uint32, waited time.Duration) (stopped, over bool) {
	var failure string
	switch safety := a.Checkpoint.Safety(); {
	case a.State() != lifecycle.Alive || a.Incarnation() != incarnation:
		return false, true
	case len(a.InFlight()) == 0 && safety == kernel.CheckpointCommitted:
		if saved := a.Checkpoint.Saved; saved != nil { // The new code must find the objects that the state refers to.
			kernel.Share(saved)
			rs.Dir.Hold(saved, rs.ownerTransfers.temporaryHolder(a.Job).ID)
		}
		rs.yielding[a.ID] = true
		rs.giveUp(a, nil)
		return true, true
	case safety == kernel.CheckpointRefused:
		failure = "the actor's latest checkpoint could not be committed"
	case waited > rs.Limits.Answer:
		failure = fmt.Sprintf("the actor has not finished its running calls within %v", rs.Limits.Answer)
	default:
		return false, false
	}
	rs.reportFailure(a, 0, failure)
	rs.Lifecycle.Routing().HoldCalls(&a.Actor, false, rs.Loop.Now())
	rs.Loop.ApplyLifecycleEffects()
	return false, true
}

// reportYield tells the control plane, and then the owner, that an actor has stopped.
func (rs *ReplaceSteps) reportYield(a *kernel.Actor) {
	m := &mobulav1.ReplaceActor{ActorId: a.ID[:], Kind: mobulav1.ReplaceActor_KIND_YIELD, Incarnation: a.Incarnation()}
	rs.recorder.Record(replaceCommand(m), func(_ *mobulav1.CommandResult, failed *mobulav1.ErrorValue) {
		if failed != nil {
			return // This node is about to stop, and the record then decides.
		}
		delete(rs.yielding, a.ID)
		if l := a.Creation.From.Link; l != nil && l.Session != nil {
			rs.answers.SendInOrder(l.Session, mobulav1.FrameKind_FRAME_KIND_ACTOR_GONE,
				&mobulav1.ActorGone{ActorId: a.ID[:], Incarnation: a.Incarnation(), Replaced: true})
		}
	})
}

func (rs *ReplaceSteps) reportFailure(a *kernel.Actor, incarnation uint32, why string) {
	rs.recorder.Record(replaceCommand(&mobulav1.ReplaceActor{
		ActorId: a.ID[:], Kind: mobulav1.ReplaceActor_KIND_FAIL, Incarnation: incarnation,
		Failure: strings.ToValidUTF8(why[:min(len(why), failureBytesMax)], ""),
	}), nil)
}

// OnHostYielded handles a host's report that an actor of this node has stopped for its replacement. The results of its
// calls have come before that, so the host has not started the calls that it still has.
func (rs *ReplaceSteps) OnHostYielded(s *kernel.Session, m *mobulav1.ActorGone) error {
	if len(m.GetActorId()) != id.TaskSize {
		return &wire.ProtocolError{Reason: "the id of a replaced actor is malformed"}
	}
	if a := rs.own(m.GetActorId()); a != nil && a.Executor() == &s.Link.Executor &&
		m.GetIncarnation() >= a.Incarnation() {
		rs.giveUp(a, nil)
	}
	return nil
}

// followRecord is called when the owner of an actor has lost its host. It reports whether the record shows that a
// replacement has taken the actor from this node.
func (rs *ReplaceSteps) followRecord(a *kernel.Actor, record *mobulav1.ActorRecord, cause *mobulav1.ErrorValue) bool {
	r, home := record.GetReplacement(), record.GetHome()
	if r == nil {
		return false
	}
	if record.GetWaiting() || string(home.GetNodeId()) != string(rs.ID[:]) || home.GetEpoch() != rs.Config.Epoch {
		rs.giveUp(a, cause)
		return true
	}
	if r.GetPhase() != mobulav1.Replacement_PHASE_TRYING {
		a.SetOnTrial(false) // The new code had started before its host was lost.
	}
	return false
}

// awaitReport waits a moment if this node still owns a waiting actor. The host's report that the actor has stopped is
// then on its way, and only that report shows which calls have not started.
func (rs *ReplaceSteps) awaitReport(record *mobulav1.ActorRecord) {
	if record.GetReplacement() != nil {
		rs.until(func(waited time.Duration) bool {
			a := rs.own(record.GetActorId())
			return a == nil || a.State() != lifecycle.Alive || waited > reportGrace
		})
	}
}

// superseded returns this node's own record of an earlier incarnation of an actor whose constructor a peer has sent, or
// nil. A replacement has then given the actor to that peer, and the host's report is on its way.
func (rs *ReplaceSteps) superseded(actor []byte, incarnation uint32) *kernel.Actor {
	if a := rs.own(actor); a != nil && a.State() != lifecycle.Dead && a.Detached() && a.IsAway() &&
		incarnation > a.Incarnation() {
		return a
	}
	return nil
}

// BeforeSubmit implements kernel.EventPort. If a constructor has overtaken the host's report, it waits a moment for
// that report, which alone shows that the calls at the host have not started.
func (rs *ReplaceSteps) BeforeSubmit(m *mobulav1.Submit) (step func()) {
	if m.GetIncarnation() < 2 {
		return nil
	}
	a := rs.superseded(m.GetTaskId(), m.GetIncarnation())
	if a == nil || !isRunning(a) || len(a.InFlight()) == 0 || rs.Loop.Closing() {
		return nil
	}
	return func() {
		rs.until(func(waited time.Duration) bool {
			if waited > reportGrace {
				rs.OnConstructor(a.ID, m.GetIncarnation())
			}
			return rs.BeforeSubmit(m) == nil
		})
	}
}

// OnConstructor is called before a peer's constructor of an actor is accepted.
func (rs *ReplaceSteps) OnConstructor(aid id.Actor, incarnation uint32) {
	if a := rs.superseded(aid[:], incarnation); a != nil {
		rs.giveUp(a, replacedError(a))
	}
}

// makeWay is called before this node restarts an actor that it was granted. A report may still be on its way to this
// node's earlier record of that actor.
func (rs *ReplaceSteps) makeWay(record *mobulav1.ActorRecord) {
	if a := rs.own(record.GetActorId()); a != nil && record.GetReplacement() != nil {
		rs.giveUp(a, replacedError(a))
	}
}

func replacedError(a *kernel.Actor) *mobulav1.ErrorValue {
	return a.Identity().Stopped("its code was being replaced")
}

// giveUp ends this node's own record of an actor without failing its calls. cause has interrupted the calls that a host
// still has; it is nil if those have not started.
func (rs *ReplaceSteps) giveUp(a *kernel.Actor, cause *mobulav1.ErrorValue) {
	if a.NoteReplaced(); a.State() != lifecycle.Dead {
		if x := a.Executor(); x != nil && kernel.LinkBehind(x) != nil {
			rs.Lifecycle.Routing().Suspend(&a.Actor, cause, rs.Loop.Now())
		}
		rs.Lifecycle.Routing().AbandonConstructor(&a.Actor)
		rs.moveCalls(a)
		if a.Job.Share(); a.Job.Driverless() { // The job's record keeps it open until the new code has started.
			rs.follower.FollowAgain(a.Job)
		}
		rs.actors.End(a, replacedError(a), false)
		rs.files.CollectLater()
	}
	if rs.actors.Get(a.ID) == a && a.Handle.Live() {
		rs.disown(a.Handle)
		rs.actors.MakeRemote(a)
	}
}

// giveUpLater is giveUp for an actor whose constructor has just failed. That error must be delivered before the handle
// loses it.
func (rs *ReplaceSteps) giveUpLater(a *kernel.Actor) {
	rs.Loop.GoBackground(func() { rs.Loop.Locked(func() { rs.giveUp(a, nil) }) })
}

// moveCalls returns the waiting calls of peers to their nodes, and moves those of this node to routes.
func (rs *ReplaceSteps) moveCalls(a *kernel.Actor) {
	rs.Lifecycle.Routing().RefuseQueued(&a.Actor,
		func(t *lifecycle.Task) bool { return kernel.TaskBehind(t).CountedByPeer() }, rs.Loop.Now())
	rs.router.TakeCalls(a)
}

// disown makes the live handle of an actor that has left this node a borrowed object. Like a handle that has travelled
// as plain bytes, it has no hold at another node until a lookup gives it one. It is never an error, although an
// incarnation may have failed to start.
func (rs *ReplaceSteps) disown(handle *ownership.Object) {
	j := kernel.JobOf(handle)
	rs.remote.Release(handle.ID)
	handle.Producer = remoteobjects.NewBorrowed(j, true)
	if v := handle.Value(); v != nil && v.Failed {
		if !v.Stored {
			rs.overflow.Remove(j, v)
		}
		rs.Dir.MarkLost(handle)
	}
	if kernel.Share(handle); handle.Value() == nil {
		rs.objects.Resolve(handle, objects.EmptyValue())
	}
}

// OnTrial is called when this node gets the first incarnation of an actor's new code. It limits the time of its start.
func (rs *ReplaceSteps) OnTrial(a *kernel.Actor) {
	if !a.Creation.ForwardedHere() { // The actor exists whatever the constructor does.
		rs.objects.Resolve(a.Handle, objects.EmptyValue())
	}
	limit := 2 * rs.Limits.Answer
	rs.Loop.GoBackground(func() {
		rs.until(func(waited time.Duration) bool {
			// A node that has got the constructor applies the limit itself, because a kill from this node would be
			// final.
			if a.OnTrial() && waited > limit && a.Creation.ForwardedTo() == nil && !a.AwaitsHost() {
				rs.actors.End(
					a,
					a.Identity().Stopped(fmt.Sprintf("the new code has not started within %v", limit)),
					true,
				)
			}
			return !a.OnTrial() || a.State() == lifecycle.Dead
		})
	})
}

// onDied reports the death of new code that has not started, unless a program has killed the actor.
func (rs *ReplaceSteps) onDied(a *kernel.Actor, death *mobulav1.ErrorValue) {
	if !a.OnTrial() || a.Killed || a.DeathRecordedByPeer || rs.Loop.Closing() {
		return
	}
	a.NoteReplaced()
	rs.reportFailure(a, a.Incarnation(), death.GetMessage())
	rs.giveUpLater(a)
}
