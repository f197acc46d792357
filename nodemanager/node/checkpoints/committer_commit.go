package checkpoints

import (
	"context"
	"errors"
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/durability"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
)

// commitPause is the least time between two commits that no answer waits for. After a slow commit, the pause is as long
// as that commit.
const commitPause = 100 * time.Millisecond // limits.md: checkpointPause

func commitCommand(a *kernel.Actor, m *mobulav1.CommitCheckpoint) *mobulav1.Command {
	m.ActorId = a.ID[:]
	return &mobulav1.Command{Kind: &mobulav1.Command_CommitCheckpoint{CommitCheckpoint: m}}
}

// describe completes the message of a state, apart from its copies. It returns an error if that is too large.
func (cm *Committer) describe(s *state) error {
	if v := s.object.Value(); v != nil && len(v.Refs) > 0 {
		cm.Cluster.Checkpoints.DescribeRefs(s.message, v.Refs)
	}
	if s.message.SizeVT() > smallStateMax-1024 { // The digest and the places need less than that.
		return errors.New("the state has too many refs")
	}
	return nil
}

// begin begins the next commit of an incarnation.
func (cm *Committer) begin(in *incarnation) {
	m, s := in.machine.Begin()
	in.began = cm.Loop.Now()
	if s != nil {
		if err := cm.describe(s); err != nil {
			cm.onFailed(in, err.Error())
			return
		}
		if in.resemblesCommitted(s) {
			cm.leaveOutIfCommitted(in, m, s)
			return
		}
	}
	cm.store(in, m, s)
}

// leaveOutIfCommitted continues a commit without its state s, if the control plane already has the same bytes.
func (cm *Committer) leaveOutIfCommitted(in *incarnation, m *mobulav1.CommitCheckpoint, s *state) {
	proceed := func(same bool) {
		if s.leftOut = same; in.ended && m.GetDurable() { // The next incarnation may have read the record.
			cm.drop(in.machine.CommitFailed()...)
		} else if same {
			cm.store(in, m, nil)
		} else {
			cm.store(in, m, s)
		}
	}
	if !s.isLarge() {
		proceed(true)
		return
	}
	stored, digest := pinStored(cm.Shared, in.actor.Job, s.object), in.committed.GetDigest()
	if stored == nil {
		proceed(false)
	} else if !cm.Loop.GoBackground(func() {
		same := stored.hasDigest(digest)
		cm.Loop.Locked(func() {
			stored.unpin()
			proceed(same)
		})
	}) {
		stored.unpin()
		proceed(false)
	}
}

// store adds a state, which may be nil, to a commit. It sends the commit when all that it refers to is stored.
func (cm *Committer) store(in *incarnation, m *mobulav1.CommitCheckpoint, s *state) {
	if s != nil {
		m.State = s.message
	}
	copies := s.isLarge()
	if copies && s.message.GetSize() > kernel.CheckpointBytesMax {
		copies = false // The record still shows that an earlier state is not the latest.
		cm.warn(in.actor, tooLarge(s.message.GetSize()))
	}
	if in.hasSpec && !copies {
		cm.send(in, m)
		return
	}
	needsSpec := !in.hasSpec
	if !cm.Loop.GoBackground(func() {
		err := cm.prepare(in.actor, s, needsSpec, copies)
		cm.Loop.Locked(func() {
			switch {
			case err != nil:
				cm.onFailed(in, err.Error())
			case in.ended && m.GetDurable(): // The next incarnation may have read the record.
				cm.drop(in.machine.CommitFailed()...)
			default:
				in.hasSpec = true
				cm.send(in, m)
			}
		})
	}) {
		cm.drop(in.machine.CommitFailed()...)
	}
}

// prepare stores what a commit refers to. It runs without the lock.
func (cm *Committer) prepare(a *kernel.Actor, s *state, needsSpec, copies bool) error {
	ctx, cancel := context.WithTimeout(cm.Ctx, execution.LookupTimeout(cm.Shared))
	defer cancel()
	if needsSpec {
		if err := cm.Cluster.Checkpoints.AwaitSpec(ctx, a); err != nil {
			return fmt.Errorf("the control plane does not have the actor's code and arguments: %w", err)
		}
	}
	if copies {
		if err := cm.Cluster.Checkpoints.Copy(ctx, a.ID, s.object.ID, s.message); err != nil {
			return fmt.Errorf("the state could not be copied: %w", err)
		}
	}
	return nil
}

// send sends a commit, and handles its result.
func (cm *Committer) send(in *incarnation, m *mobulav1.CommitCheckpoint) {
	cm.recorder.Record(commitCommand(in.actor, m), func(r *mobulav1.CommandResult, failed *mobulav1.ErrorValue) {
		if r != nil {
			cm.jobs.NoteCheckpointTable(in.actor.Job, r.GetCheckpointTablePercent())
		}
		switch code := r.GetCode(); {
		case code == mobulav1.ResultCode_RESULT_CODE_OK:
			cm.onCommitted(in)
		case code == mobulav1.ResultCode_RESULT_CODE_LIMIT_EXCEEDED:
			cm.onFailed(in, r.GetMessage())
		case failed.GetKind() == mobulav1.ErrorKind_ERROR_KIND_INTERNAL: // The command was malformed.
			cm.onFailed(in, failed.GetMessage())
		case !m.GetDurable(): // The node, the actor or the incarnation has ended, or the actor has no record.
			cm.drop(in.machine.CommitFailed()...)
			in.refused = code == mobulav1.ResultCode_RESULT_CODE_NOT_FOUND
			cm.afterCommit(in)
		default:
			cm.drop(in.machine.CommitFailed()...)
			// Without a result, this node is about to stop, and it must not say whether the calls have an effect.
			if in.silent = true; failed == nil && !in.ended {
				stopRefused(cm.actors, in.actor, r)
			}
		}
	})
}

// stopRefused stops an actor with durable calls whose incarnation the control plane does not accept.
func stopRefused(actors *execution.ActorTable, a *kernel.Actor, r *mobulav1.CommandResult) {
	if r.GetCode() != mobulav1.ResultCode_RESULT_CODE_CONFLICT {
		a.LeaveDeathToPeer() // The record is dead, is missing, or belongs to a later incarnation.
	}
	actors.End(a, a.Identity().Stopped("the control plane has refused its checkpoint: "+r.GetMessage()), true)
}

// onCommitted answers the calls of a commit.
func (cm *Committer) onCommitted(in *incarnation) {
	a := in.actor
	s, answers := in.machine.Committed()
	if s != nil && s.leftOut {
		in.refused = false
	} else if s != nil {
		in.committed, in.refused = s.message, s.message.GetSize() > kernel.CheckpointBytesMax
		if a.HasDurableCalls() && durability.Compare(s.message.GetVersion(), a.Checkpoint.Version) > 0 {
			cm.actors.KeepCheckpoint(a, s.object, s.message.GetVersion())
		}
	}
	cm.drop(s)
	for _, o := range answers {
		cm.outcomes.release(o)
	}
	cm.afterCommit(in)
	cm.checkCopies(in) // A node with a copy may have died during the commit.
}

// onFailed handles a commit that has certainly had no effect.
func (cm *Committer) onFailed(in *incarnation, why string) {
	cm.drop(in.machine.CommitFailed()...)
	switch {
	case in.ended:
	case cm.Loop.Closing():
		in.silent = true
	case in.actor.HasDurableCalls():
		in.commitError = why
	default:
		in.refused = true
		cm.warn(in.actor, why)
	}
	cm.afterCommit(in)
}

// afterCommit arranges the next commit.
func (cm *Committer) afterCommit(in *incarnation) {
	if in.ended {
		return
	}
	if in.signalFlush(); !in.actor.HasDurableCalls() && in.flushed == nil {
		in.beginPause(max(commitPause, time.Duration(cm.Loop.Now()-in.began)), func() {
			cm.Loop.Locked(func() {
				in.endPause()
				cm.schedule(in)
			})
		})
	}
	cm.schedule(in)
}

// warn tells the driver that the checkpoints of an actor without durable calls are not committed.
func (cm *Committer) warn(a *kernel.Actor, why string) {
	cm.Log.Debug("a checkpoint is not committed", "actor", a.String(), "reason", why)
	if in := cm.byActor[a]; in != nil && !in.warned && a.State() != lifecycle.Dead {
		in.warned = true
		cm.jobs.WarnOnce(a.Job,
			fmt.Sprintf("A checkpoint of an actor of class %s is lost with the nodes that own and run the actor, "+
				"because %s.", a.Template.Name, why),
			"Keep less in the checkpoint, or save the state in a file and load it in the constructor.")
	}
}
