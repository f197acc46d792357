package state

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

func TestNameBelongsToOneLivingActor(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.ok(register(1, 1))
	r.ok(startJob(10, 1, 1))
	r.ok(create(createActor(20, 10, 1, 1, "n")))
	if got := r.want(codeExists, create(createActor(21, 10, 1, 1, "n"))); !bytes.Equal(got.GetActorId(), id16(20)) {
		t.Errorf("refusal names actor %s", got.GetActorId())
	}
	if r.actor(21) != nil {
		t.Error("actor exists without its name")
	}
	getIfExists := createActor(21, 10, 1, 1, "n")
	getIfExists.GetIfExists = true
	if got := r.ok(create(getIfExists)); !got.GetExisted() || !bytes.Equal(got.GetActorId(), id16(20)) {
		t.Errorf("get_if_exists: %v", got)
	}
	r.ok(actorDead(20, 1, exited))
	if got := r.name("n"); got != nil {
		t.Errorf("name of a dead actor leads to %v", got)
	}
	if got := r.ok(create(proto.CloneOf(getIfExists))); got.GetExisted() || !bytes.Equal(got.GetActorId(), id16(21)) {
		t.Errorf("get_if_exists of a free name: %v", got)
	}
}

func TestDetachedActorOutlivesItsJob(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.ok(register(1, 1))
	r.ok(startJob(10, 1, 1))
	detached := createActor(20, 10, 1, 1, "kept")
	detached.Detached = true
	r.ok(create(detached))
	r.ok(create(createActor(21, 10, 1, 1, "lost")))
	r.ok(finishJob(10))
	if got := r.actor(20).GetStatus(); got != mobulav1.ActorStatus_ACTOR_STATUS_PENDING || r.name("kept") == nil {
		t.Errorf("detached actor is %v", got)
	}
	if got := r.actor(21); got.GetCause().GetKind() != mobulav1.CauseKind_CAUSE_KIND_JOB_ENDED ||
		r.name("lost") != nil {
		t.Errorf("actor of the job is %v", got)
	}
	r.want(codeEnded, create(createActor(22, 10, 1, 1, "")))
}

func TestIncarnationsFenceZombies(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.ok(register(1, 1))
	r.ok(startJob(10, 1, 1))
	c := createActor(20, 10, 1, 1, "")
	c.MaxRestarts = 1
	r.ok(create(c))
	r.ok(actorAlive(20, 1, 1, 1))
	r.ok(actorAlive(20, 1, 1, 1)) // Said twice.
	if got := r.ok(actorDead(20, 1, crashed)); got.GetIncarnation() != 2 {
		t.Fatalf("incarnation after a crash is %d", got.GetIncarnation())
	}
	if got := r.actor(20); got.GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_RESTARTING || got.GetRestarts() != 1 ||
		len(got.GetWorkerId()) != 0 {
		t.Fatalf("restarting actor is %v", got)
	}
	r.want(codeStale, actorAlive(20, 1, 1, 1))
	r.want(codeStale, actorDead(20, 1, crashed))
	r.ok(actorAlive(20, 2, 1, 1))
	r.ok(actorDead(20, 2, crashed))
	if got := r.actor(20); got.GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_DEAD {
		t.Fatalf("actor without restarts left is %v", got)
	}
	r.want(codeEnded, actorAlive(20, 2, 1, 1))
}

// restarting returns an actor of job 10 at node 1 that lives at node 2 when that is lost.
func restarting(t *testing.T) *rig {
	t.Helper()
	r := newRig(t)
	r.ok(register(1, 1))
	r.ok(register(2, 1))
	r.ok(startJob(10, 1, 1))
	c := createActor(20, 10, 1, 1, "n")
	c.MaxRestarts = 5
	r.ok(create(c))
	r.ok(actorAlive(20, 1, 2, 1))
	r.ok(nodeDead(2, 1))
	return r
}

// deadFor is what a node says of an actor that it had made at another one.
func deadFor(node, actor int, incarnation uint32, final bool) *mobulav1.Command {
	c := actorDead(actor, incarnation, crashed)
	c.GetMarkActorDead().Cause.Node, c.GetMarkActorDead().NoRestart = ref(node, 1), final
	return c
}

func TestActorOfALostNodeIsRestartedByItsOwner(t *testing.T) {
	t.Parallel()
	r := restarting(t)
	if a := r.actor(20); a.GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_RESTARTING || a.GetIncarnation() != 2 ||
		!bytes.Equal(a.GetNode().GetNodeId(), id16(1)) {
		t.Fatalf("its node is lost, and the actor is %v", a)
	}
	r.ok(deadFor(1, 20, 1, false)) // its owner has noticed too
	if a := r.actor(20); a.GetIncarnation() != 2 || r.name("n") == nil {
		t.Fatalf("when that is said twice, the actor is %v", a)
	}
	r.ok(actorAlive(20, 4, 1, 1)) // incarnations 2 and 3 were at nodes that are gone, and nobody told
	if a := r.actor(20); a.GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_ALIVE || a.GetRestarts() != 3 {
		t.Fatalf("it lives again as %v", a)
	}
	r.ok(nodeDead(1, 1))
	if a := r.actor(20); a.GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_DEAD {
		t.Errorf("its owner is lost, and the actor is %v", a)
	}
}

func TestOwnerMayDeclareAnActorOfALostNodeDead(t *testing.T) {
	t.Parallel()
	r := restarting(t)
	r.want(codeStale, deadFor(2, 20, 1, true)) // the lost node's own word comes too late
	r.ok(deadFor(1, 20, 1, true))
	if a := r.actor(20); a.GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_DEAD || r.name("n") != nil {
		t.Errorf("the actor is %v", a)
	}
}

func TestRestartsForTheSakeOfDrainedNodesDoNotCount(t *testing.T) {
	t.Parallel()
	for name, ownerFirst := range map[string]bool{"its owner reports first": true, "its node has ended first": false} {
		r := newRig(t)
		r.ok(register(1, 1))
		r.ok(register(2, 1))
		r.ok(startJob(10, 1, 1))
		for actor, restarts := range map[int]int32{20: 1, 21: 0} {
			c := createActor(actor, 10, 1, 1, "")
			c.MaxRestarts = restarts
			r.ok(create(c))
			r.ok(actorAlive(actor, 1, 2, 1))
		}
		r.ok(&mobulav1.Command{
			Kind: &mobulav1.Command_DrainNode{DrainNode: &mobulav1.DrainNode{Ref: ref(2, 1), Reason: "test"}},
		})
		told := deadFor(1, 20, 1, false)
		told.GetMarkActorDead().Cause.Kind = mobulav1.CauseKind_CAUSE_KIND_DRAINED
		if ownerFirst {
			r.ok(told)
		}
		r.ok(nodeDead(2, 1))
		if !ownerFirst {
			r.ok(told)
		}
		if a := r.actor(20); a.GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_RESTARTING || a.GetRestarts() != 1 ||
			a.GetSpared() != 1 || a.GetIncarnation() != 2 {
			t.Errorf("%s: %v", name, a)
		}
		if a := r.actor(21); a.GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_DEAD {
			t.Errorf("%s: one without restarts: %v", name, a)
		}
		r.ok(actorAlive(20, 2, 1, 1))
		r.ok(actorDead(20, 2, crashed))
		if a := r.actor(20); a.GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_RESTARTING {
			t.Errorf("%s: after a crash, which is the first that counts: %v", name, a)
		}
	}
}

func TestAnActorGetsOnlyOneNewOwner(t *testing.T) {
	t.Parallel()
	transfer := func(actor, newOwner int) *mobulav1.Command {
		return &mobulav1.Command{
			Kind: &mobulav1.Command_InheritActor{
				InheritActor: &mobulav1.InheritActor{ActorId: id16(actor), From: id16(2), Node: ref(newOwner, 1)},
			},
		}
	}
	for _, markedDead := range []bool{false, true} {
		r := newRig(t)
		for node := 1; node <= 3; node++ {
			r.ok(register(node, 1))
		}
		r.ok(startJob(10, 1, 1))
		const named, elsewhere, ended, mortal = 20, 21, 22, 23
		for actor, restarts := range map[int]int32{named: 1, elsewhere: 1, ended: 1, mortal: 0} {
			c := createActor(actor, 10, 2, 1, string(id16(actor)))
			c.MaxRestarts = restarts
			r.ok(create(c))
		}
		r.ok(actorAlive(elsewhere, 1, 3, 1))
		r.ok(actorDead(ended, 1, exited))
		if !markedDead {
			r.want(mobulav1.ResultCode_RESULT_CODE_CONFLICT, transfer(named, 1)) // Its owner may still run it.
		}
		r.ok(nodeDead(2, 1))
		if got := r.ok(transfer(named, 1)); got.GetIncarnation() != 2 {
			t.Errorf("the new owner is told %v", got)
		}
		r.want(mobulav1.ResultCode_RESULT_CODE_CONFLICT, transfer(named, 3))
		r.want(mobulav1.ResultCode_RESULT_CODE_CONFLICT, transfer(elsewhere, 1))
		r.want(codeEnded, transfer(ended, 1))
		r.want(codeEnded, transfer(mortal, 1))
		r.apply(nodeDead(2, 1))
		r.ok(actorAlive(named, 2, 1, 1))
		if got := r.restore().name(
			string(id16(named)),
		).GetActor(); got.GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_ALIVE {
			t.Errorf("its name leads to %v", got)
		}
	}
}
