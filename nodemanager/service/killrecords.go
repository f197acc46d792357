package service

import (
	"context"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
)

// A final kill of another node's actor may not arrive, and the actor's node may be lost before it has told anybody. So the sender also records
// the kill (ADR 52). The control plane marks the actor dead, and sends an effect to the node in the actor's record. If that node is lost, the
// owner finds the kill in the record before it restarts the actor. Only peeringMethods lead to the functions in this file.

// killReason is the cause in the record of an actor that a program has killed.
const killReason = "a program has killed it"

// recordKill records a final kill. If the actor is recorded as lost with its node, any node may restart it from its stored spec. That spec is
// then deleted, and the kill is recorded again in case a node has been faster.
func recordKill(ab *actorTable, aid id.Actor) {
	command := func() *mobulav1.Command {
		return &mobulav1.Command{Kind: &mobulav1.Command_EndActor{EndActor: &mobulav1.EndActor{ActorId: aid[:], NoRestart: true, Reason: killReason}}}
	}
	ab.recorder.Record(command(), func(r *mobulav1.CommandResult, _ *mobulav1.ErrorValue) {
		if r.GetCode() != mobulav1.ResultCode_RESULT_CODE_ENDED {
			return
		}
		readAfterCommit(ab, aid, func(record *mobulav1.ActorRecord) {
			if record.GetCause().GetKind() == mobulav1.CauseKind_CAUSE_KIND_NODE_LOST && record.GetDetached() && record.GetMaxRestarts() != 0 {
				ab.durable.forget(aid)
				ab.recorder.Record(command(), nil)
			}
		})
	})
}

// killIfRecorded kills an actor that this node owns or hosts if its record has a kill. restart is a constructor that waits for that, or nil.
func killIfRecorded(ab *actorTable, a *actor, restart *task) {
	if restart != nil {
		restart.Await()
	}
	readAfterCommit(ab, a.id, func(record *mobulav1.ActorRecord) {
		if record.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_DEAD && record.GetCause().GetKind() == mobulav1.CauseKind_CAUSE_KIND_KILLED {
			ab.kill(a, &mobulav1.KillActor{NoRestart: true})
		}
		if restart != nil && a.State() != lifecycle.Dead {
			ab.lifecycle.ArgResolved(&restart.Task, false, ab.loop.now())
			ab.loop.applyLifecycleEffects()
		}
	})
}

// readAfterCommit reads the record of an actor once the commands that this node has queued are committed. It calls then under the lock, with
// nil if there is no record. Like those commands, it waits for the control plane until the node stops.
func readAfterCommit(ab *actorTable, aid id.Actor, then func(*mobulav1.ActorRecord)) {
	ab.loop.goBackground(func() {
		for pause := backoff.New(nameRetry, reresolvePause); ab.recorder.Flush(ab.ctx) == nil; {
			ctx, cancel := context.WithTimeout(ab.ctx, ab.limits.answer)
			found, err := readRecord(ctx, ab.shared, &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_ACTORS, Id: aid[:]})
			if cancel(); err == nil {
				ab.loop.locked(func() { then(found.GetActor()) })
				return
			}
			if !pause.Wait(ab.ctx) {
				return
			}
		}
	})
}
