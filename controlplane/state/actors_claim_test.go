package state

import (
	"testing"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

const (
	claimHost    = mobulav1.ClaimActor_KIND_HOST
	claimRelease = mobulav1.ClaimActor_KIND_RELEASE
	claimOwn     = mobulav1.ClaimActor_KIND_OWN
	claimed      = 20
)

func claim(kind mobulav1.ClaimActor_Kind, node, previousOwner int) *mobulav1.Command {
	return &mobulav1.Command{Kind: &mobulav1.Command_ClaimActor{ClaimActor: &mobulav1.ClaimActor{
		ActorId: id16(claimed), Kind: kind, Node: ref(node, 1), Incarnation: 1, PreviousOwner: ref(previousOwner, 1),
	}}}
}

// claimedRig has a named actor with one restart that node 2 owns, and that node 3 has claimed.
func claimedRig(t *testing.T) *rig {
	t.Helper()
	r := newRig(t)
	for node := 1; node <= 4; node++ {
		r.ok(register(node, 1))
	}
	r.ok(startJob(10, 1, 1))
	c := createActor(claimed, 10, 2, 1, "name")
	c.MaxRestarts = 1
	r.ok(create(c))
	r.ok(claim(claimHost, 3, 0))
	return r
}

func (r *rig) wantActor(status mobulav1.ActorStatus, owner, host int, restarts uint32) {
	r.t.Helper()
	a := r.restore().actor(claimed)
	if a.GetStatus() != status || !proto.Equal(a.GetHome(), ref(owner, 1)) ||
		!proto.Equal(a.GetNode(), ref(host, 1)) || a.GetRestarts() != restarts {
		r.t.Errorf("the record is %v", a)
	}
}

func TestAClaimedActorOutlivesItsOwner(t *testing.T) {
	t.Parallel()
	r := claimedRig(t)
	r.want(mobulav1.ResultCode_RESULT_CODE_CONFLICT, claim(claimOwn, 3, 4)) // The constructor has come through node 4.
	r.ok(nodeDead(2, 1))
	r.ok(claim(claimOwn, 3, 4))
	r.ok(actorAlive(claimed, 1, 3, 1))
	r.want(mobulav1.ResultCode_RESULT_CODE_CONFLICT, claim(claimHost, 4, 0))
	r.wantActor(mobulav1.ActorStatus_ACTOR_STATUS_ALIVE, 3, 3, 0)
}

func TestAClaimAfterTheDeathOfTheOwnerIsRefused(t *testing.T) {
	t.Parallel()
	r := claimedRig(t)
	r.ok(claim(claimRelease, 3, 0))
	r.wantActor(mobulav1.ActorStatus_ACTOR_STATUS_PENDING, 2, 2, 0)
	r.ok(nodeDead(2, 1))
	r.want(codeEnded, claim(claimHost, 4, 0))
}

func TestAnActorThatIsDeclinedAfterTheDeathOfItsOwnerIsLost(t *testing.T) {
	t.Parallel()
	r := claimedRig(t)
	r.ok(nodeDead(2, 1))
	r.ok(claim(claimRelease, 3, 0))
	r.wantActor(mobulav1.ActorStatus_ACTOR_STATUS_DEAD, 2, 3, 0)
}

func TestTheLossOfAHostThatHasNotStartedAnActorUsesNoRestart(t *testing.T) {
	t.Parallel()
	r := claimedRig(t)
	r.ok(nodeDead(3, 1))
	r.wantActor(mobulav1.ActorStatus_ACTOR_STATUS_PENDING, 2, 2, 0)
}

func TestAReleasedActorDoesNotWaitForItsFormerOwner(t *testing.T) {
	t.Parallel()
	for _, hostDiesFirst := range []bool{false, true} {
		r := claimedRig(t)
		r.ok(actorAlive(claimed, 1, 3, 1))
		commands := []*mobulav1.Command{claim(claimRelease, 2, 0), nodeDead(3, 1)}
		if hostDiesFirst {
			commands[0], commands[1] = commands[1], commands[0]
		}
		for _, c := range commands {
			r.ok(c)
		}
		if a := r.actor(claimed); a.GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_DEAD {
			t.Errorf("the record is %v", a)
		}
	}
}

func TestAHolderCanTakeOverAReleasedActorWhoseHostIsLost(t *testing.T) {
	t.Parallel()
	for name, commands := range map[string][]*mobulav1.Command{
		"the release comes first": {actorAlive(claimed, 1, 3, 1), claim(claimRelease, 2, 0), nodeDead(3, 1)},
		"the loss comes first":    {actorAlive(claimed, 1, 3, 1), nodeDead(3, 1), claim(claimRelease, 2, 0)},
		"the start is unrecorded": {nodeDead(3, 1), claim(claimRelease, 2, 0)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := claimedRig(t)
			for _, c := range commands {
				r.ok(c)
			}
			r.ok(&mobulav1.Command{Kind: &mobulav1.Command_InheritActor{InheritActor: &mobulav1.InheritActor{
				ActorId: id16(claimed), From: id16(3), Node: ref(4, 1),
			}}})
			if a := r.restore().actor(claimed); !proto.Equal(a.GetHome(), ref(4, 1)) ||
				a.GetRestarts()-a.GetSpared() != 1 {
				t.Errorf("node 4 has not restarted the actor with one counted restart: %v", a)
			}
		})
	}
}
