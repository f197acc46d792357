package state

import (
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// durableRig has a job on node 1, whose detached actor has a durable state, and is owned by node 2 and runs there.
func durableRig(t *testing.T) *rig {
	t.Helper()
	r := newRig(t)
	r.ok(register(1, 1))
	r.ok(register(2, 1))
	r.ok(startJob(10, 1, 1))
	c := detachedActor(claimed, 10, 2, "account")
	c.GetCreateActor().MaxRestarts = -1
	r.ok(c)
	r.ok(putSpec(claimed))
	r.ok(actorAlive(claimed, 1, 2, 1))
	c = commit(claimed, version(1, 1), "saved")
	c.GetCommitCheckpoint().Durable = true
	r.ok(c)
	return r
}

// finalDeath is a node's report that it does not restart an incarnation.
func finalDeath(incarnation uint32, node int, requested bool) *mobulav1.Command {
	c := actorDead(claimed, incarnation, mobulav1.CauseKind_CAUSE_KIND_CRASHED)
	m := c.GetMarkActorDead()
	m.NoRestart, m.Requested, m.Cause.Node = true, requested, ref(node, 1)
	return c
}

func TestADurableStateOutlivesEveryEndThatNobodyHasRequested(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]*mobulav1.Command{
		"a final death":            finalDeath(1, 2, false),
		"a cause without restarts": actorDead(claimed, 1, mobulav1.CauseKind_CAUSE_KIND_EXITED),
		"the owner's release":      claim(mobulav1.ClaimActor_KIND_RELEASE, 2, 0),
		"the loss of the node":     nodeDead(2, 1),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := durableRig(t)
			r.want(codeConflict, dropSpec(claimed))
			r.ok(end)
			r.want(codeConflict, dropSpec(claimed))
			r.wantOffer(1)
			r.wantState(claimed, "saved")
			r.want(mobulav1.ResultCode_RESULT_CODE_ALREADY_EXISTS, detachedActor(99, 10, 1, "account"))
		})
	}
}

func TestARequestDeletesADurableState(t *testing.T) {
	t.Parallel()
	for name, commands := range map[string][]*mobulav1.Command{
		"an exit":                   {finalDeath(1, 2, true)},
		"a kill":                    {endActor(claimed, true)},
		"a kill while it waits":     {finalDeath(1, 2, false), endActor(claimed, true)},
		"a request that comes late": {finalDeath(1, 2, false), finalDeath(1, 1, true)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := durableRig(t)
			for _, c := range commands {
				r.ok(c)
			}
			r.wantState(claimed, "")
			if r.actor(claimed).GetWaiting() || r.s.keys.len() > 0 || r.name("account") != nil {
				t.Errorf("the actor %v waits, or keeps its spec or its name", r.actor(claimed))
			}
		})
	}
}

func TestNodesDoNotPassAroundAnActorThatNoneCanStart(t *testing.T) {
	t.Parallel()
	r := durableRig(t)
	r.ok(finalDeath(1, 2, false))
	r.ok(inheritWaiting(2, 1))
	r.ok(finalDeath(2, 1, false))
	r.wantOffer(0)
	r.ok(register(3, 1))
	r.wantOffer(3)
	r.ok(inheritWaiting(1, 3))
	r.ok(actorAlive(claimed, 3, 3, 1))
	if r.wantState(claimed, "saved"); len(r.actor(claimed).GetDeclined()) > 0 {
		t.Errorf("after its start, the record is %v", r.actor(claimed))
	}
}

func TestAWaitingActorGetsTheCodeAndTheClassOfAReplacement(t *testing.T) {
	t.Parallel()
	for _, starts := range []bool{true, false} {
		r := durableRig(t)
		class := r.actor(claimed).GetClass()
		r.ok(finishJob(10))
		r.ok(nodeDead(2, 1))
		r.ok(decline(1))
		r.ok(startJob(11, 1, 1))
		request := replaceStep(mobulav1.ReplaceActor_KIND_REQUEST, 0)
		request.GetReplaceActor().Class = "moved.Account"
		r.ok(request)
		r.want(codeConflict, request)
		r.ok(inheritWaiting(2, 1))
		if starts {
			r.ok(actorAlive(claimed, 2, 1, 1))
			r.wantCode(mobulav1.Replacement_PHASE_DONE, 11, "new spec")
			class = "moved.Account"
		} else {
			r.ok(replaceStep(mobulav1.ReplaceActor_KIND_FAIL, 2))
			r.wantState(claimed, "saved")
		}
		if a := r.actor(claimed); a.GetClass() != class || a.GetWaiting() == starts {
			t.Errorf("the record is %v, want the class %s", a, class)
		}
	}
}
