package state

import (
	"encoding/hex"
	"testing"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/keyspace"
)

func putSpec(actor int) *mobulav1.Command {
	m := &mobulav1.PutKey{
		Namespace: keyspace.RestorableActors, Key: hex.EncodeToString(id16(actor)), Value: []byte("spec"),
	}
	return &mobulav1.Command{Kind: &mobulav1.Command_PutKey{PutKey: m}}
}

func dropSpec(actor int) *mobulav1.Command {
	m := &mobulav1.DeleteKey{Namespace: keyspace.RestorableActors, Key: hex.EncodeToString(id16(actor))}
	return &mobulav1.Command{Kind: &mobulav1.Command_DeleteKey{DeleteKey: m}}
}

func inheritWaiting(from, node int) *mobulav1.Command {
	m := &mobulav1.InheritActor{ActorId: id16(claimed), From: id16(from), Node: ref(node, 1), SpareShutdown: true}
	return &mobulav1.Command{Kind: &mobulav1.Command_InheritActor{InheritActor: m}}
}

func decline(node int) *mobulav1.Command { return claim(mobulav1.ClaimActor_KIND_DECLINE, node, 0) }

// restorableRig has a job on node 3, whose restorable actor with one restart is owned by node 4 and runs there. The
// actor's child runs on node 3.
func restorableRig(t *testing.T) *rig {
	t.Helper()
	r := newRig(t)
	for node := 1; node <= 4; node++ {
		r.ok(register(node, 1))
	}
	r.ok(startJob(10, 3, 1))
	c := detachedActor(claimed, 10, 4, "restorable")
	c.GetCreateActor().MaxRestarts = 1
	r.ok(c)
	r.ok(putSpec(claimed))
	r.ok(claim(claimHost, 4, 0))
	r.ok(descendant(21, 10, 3, "child"))
	return r
}

// wantOffer checks that the actor waits, and that a node has been sent the offer. With node 0, no node may have it.
func (r *rig) wantOffer(node int) {
	r.t.Helper()
	a, effects := r.restore().actor(claimed), r.effects(node)
	if !a.GetWaiting() || node == 0 && a.GetOfferedTo() != nil {
		r.t.Fatalf("the record is %v", a)
	}
	if node != 0 && (string(a.GetOfferedTo().GetNodeId()) != string(id16(node)) || len(effects) != 1 ||
		effects[0].GetPlaceActor() == nil) {
		r.t.Fatalf("node %d has the effects %v, and the record is %v", node, effects, a)
	}
}

func TestAWaitingActorIsOfferedToOneNodeAfterTheOther(t *testing.T) {
	t.Parallel()
	r := restorableRig(t)
	r.ok(nodeDead(4, 1))
	r.wantOffer(3)
	if n := r.s.outbox.len(); n != 1 {
		t.Errorf("the death has caused %d effects", n)
	}
	r.want(codeConflict, decline(2))
	r.ok(decline(3))
	r.wantOffer(1)
	r.ok(nodeDead(1, 1))
	r.wantOffer(2)
	r.ok(decline(2))
	r.wantOffer(0)
	r.ok(register(5, 1))
	r.wantOffer(5)
	r.ok(inheritWaiting(4, 5))
	r.want(codeConflict, inheritWaiting(4, 2))
	r.wantActor(mobulav1.ActorStatus_ACTOR_STATUS_RESTARTING, 5, 5, 1)
	if a := r.actor(claimed); a.GetWaiting() || len(a.GetDeclined()) > 0 || string(a.GetJobId()) != string(id16(10)) {
		t.Errorf("the record is %v", a)
	}
	second := claim(claimHost, 5, 0)
	second.GetClaimActor().Incarnation = 2
	r.ok(second)
	r.ok(nodeDead(5, 1))
	if r.actor(claimed).GetWaiting() || r.s.keys.len() > 0 {
		t.Error("an actor without a restart waits, or keeps its spec")
	}
}

func TestANodeThatIsLostBeforeItsClaimUsesNoRestart(t *testing.T) {
	t.Parallel()
	r := restorableRig(t)
	r.ok(nodeDead(4, 1))
	r.ok(inheritWaiting(4, 3))
	r.ok(nodeDead(3, 1))
	r.wantOffer(1)
	r.ok(inheritWaiting(3, 1))
	if a := r.actor(claimed); a.GetIncarnation() != 3 || a.GetRestarts()-a.GetSpared() != 1 {
		t.Errorf("the record is %v", a)
	}
}

func TestAWaitingActorKeepsItsJobOpen(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]*mobulav1.Command{
		"it is killed":        endActor(claimed, true),
		"its spec is deleted": dropSpec(claimed),
		"its name is taken":   create(createActor(22, 11, 1, 1, "restorable")),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := restorableRig(t)
			r.ok(setLimits(func(l *mobulav1.StateLimits) { l.DeadActors = 1 }))
			r.ok(finishJob(10))
			r.ok(nodeDead(4, 1))
			r.ok(startJob(11, 1, 1))
			for actor := 30; actor < 32; actor++ { // These would displace the record of a dead actor.
				r.ok(create(createActor(actor, 11, 1, 1, "")))
				r.ok(actorDead(actor, 1, exited))
			}
			if r = r.restore(); !r.job(10).GetOpen() || r.name("child") == nil || !r.actor(claimed).GetWaiting() {
				t.Fatalf("the job is %v, and the actor is %v", r.job(10), r.actor(claimed))
			}
			for node := 1; node <= 3; node++ {
				r.want(mobulav1.ResultCode_RESULT_CODE_ALREADY_EXISTS, create(createActor(23, 11, 1, 1, "restorable")))
				r.ok(decline(node))
			}
			r.ok(proto.CloneOf(end))
			if r.job(10).GetOpen() || r.name("child") != nil || r.actor(claimed).GetWaiting() || r.s.keys.len() > 0 {
				t.Errorf("the job is %v, and the actor is %v", r.job(10), r.actor(claimed))
			}
		})
	}
}

func TestTheSpecOfADeadActorIsDeleted(t *testing.T) {
	t.Parallel()
	r := restorableRig(t)
	r.ok(actorDead(claimed, 1, exited))
	before := r.s.keys.len()
	if r.ok(putSpec(claimed)); before > 0 || r.s.keys.len() > 0 {
		t.Errorf("%d specs have outlived the actor, and %d were stored later", before, r.s.keys.len())
	}
}

func TestAnActorThatWasLostBeforeVersion5WaitsOnceANodeRegisters(t *testing.T) {
	t.Parallel()
	r := restorableRig(t)
	r.ok(finishJob(10))
	death := nodeDead(4, 1)
	death.Sequence = 1
	if _, err := r.s.Apply(&mobulav1.LogEntry{
		Version: 4, Batches: []*mobulav1.Batch{{ClientId: id16(201), Commands: []*mobulav1.Command{death}}},
	}); err != nil {
		t.Fatal(err)
	}
	if r.actor(claimed).GetWaiting() || r.job(10).GetOpen() {
		t.Fatal("an entry of version 4 has followed the later rules")
	}
	r.ok(register(4, 2))
	if r.wantOffer(4); !r.job(10).GetOpen() {
		t.Error("the job is closed")
	}
}
