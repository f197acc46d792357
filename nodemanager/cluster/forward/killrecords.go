package forward

import (
	"context"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

// KilledByProgram is the cause in the record of an actor that a program has killed.
const KilledByProgram = "a program has killed it"

// KillRecords keeps final kills in the control plane. A kill of another node's actor may not arrive, and the actor's
// node may be lost before it has told anybody. So the sender also records the kill (ADR 52). The control plane marks
// the actor dead, and sends an effect to the node in the actor's record. If that node is lost, the owner finds the kill
// in the record before it restarts the actor.
type KillRecords struct {
	*kernel.Shared
	recorder *recorder.Recorder
}

// Record records a final kill and its reason. It also ends an actor that waits for a node.
func (kr *KillRecords) Record(aid id.Actor, reason string) {
	m := &mobulav1.EndActor{ActorId: aid[:], NoRestart: true, Reason: reason}
	kr.recorder.Record(&mobulav1.Command{Kind: &mobulav1.Command_EndActor{EndActor: m}}, nil)
}

// Check calls then under the lock, in a later event, and says whether a final kill of an actor is recorded.
func (kr *KillRecords) Check(aid id.Actor, then func(killed bool)) {
	kr.read(aid, func(record *mobulav1.ActorRecord) {
		then(record.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_DEAD &&
			record.GetCause().GetKind() == mobulav1.CauseKind_CAUSE_KIND_KILLED)
	})
}

// read reads the record of an actor once the commands that this node has queued are committed. It calls then under the
// lock, with nil if there is no record. Like those commands, it waits for the control plane until the node stops.
func (kr *KillRecords) read(aid id.Actor, then func(*mobulav1.ActorRecord)) {
	kr.Loop.GoBackground(func() {
		for pause := backoff.New(execution.NameRetry, execution.LookupPause); kr.recorder.Flush(kr.Ctx) == nil; {
			ctx, cancel := context.WithTimeout(kr.Ctx, kr.Limits.Answer)
			record, err := kernel.ReadActor(ctx, kr.Shared, aid)
			if cancel(); err == nil {
				kr.Loop.Locked(func() { then(record) })
				return
			}
			if !pause.Wait(kr.Ctx) {
				return
			}
		}
	})
}
