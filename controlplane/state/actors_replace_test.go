package state

import (
	"encoding/hex"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/keyspace"
)

func replaceStep(kind mobulav1.ReplaceActor_Kind, incarnation uint32) *mobulav1.Command {
	m := &mobulav1.ReplaceActor{ActorId: id16(claimed), Kind: kind, Incarnation: incarnation, Failure: "because"}
	if kind == mobulav1.ReplaceActor_KIND_REQUEST {
		m.RequestId, m.JobId, m.MaxRestarts, m.Spec = id16(50), id16(11), -1, []byte("new spec")
	}
	return &mobulav1.Command{Kind: &mobulav1.Command_ReplaceActor{ReplaceActor: m}}
}

// requestedRig is restorableRig after its driver's exit, and after job 11 on node 1 has asked to replace the actor.
func requestedRig(t *testing.T) *rig {
	t.Helper()
	r := restorableRig(t)
	r.ok(actorAlive(claimed, 1, 4, 1))
	r.ok(commit(claimed, version(1, 1), "saved"))
	r.ok(finishJob(10))
	r.ok(startJob(11, 1, 1))
	r.ok(replaceStep(mobulav1.ReplaceActor_KIND_REQUEST, 0))
	if effects := r.effects(4); len(effects) != 1 || effects[0].GetYieldActor() == nil {
		t.Fatalf("the actor's node has the effects %v", effects)
	}
	return r
}

// wantCode checks the outcome of a replacement, and that the actor has kept its checkpoint and its restarts.
func (r *rig) wantCode(phase mobulav1.Replacement_Phase, job int, spec string) {
	r.t.Helper()
	key := func(name string) *mobulav1.KeyRecord {
		return r.get(&mobulav1.RecordKey{
			Table: mobulav1.Table_TABLE_KEYS, Namespace: keyspace.RestorableActors, Name: name,
		}).GetKey()
	}
	a := r.restore().actor(claimed)
	if phaseOf(a) != phase || string(a.GetJobId()) != string(id16(job)) || a.GetRestarts() != a.GetSpared() ||
		string(key(hex.EncodeToString(id16(claimed))).GetValue()) != spec || key(nextSpecName(id16(claimed))) != nil ||
		r.job(10).GetOpen() != (job == 10) {
		r.t.Fatalf("the record is %v, and the earlier job is %v", a, r.job(10))
	}
	r.wantState(claimed, "saved")
}

func TestAReplacedActorMovesToTheNewJobOnceItHasStarted(t *testing.T) {
	t.Parallel()
	for name, stop := range map[string]*mobulav1.Command{
		"it yields": replaceStep(mobulav1.ReplaceActor_KIND_YIELD, 1), "its node is lost": nodeDead(4, 1),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := requestedRig(t)
			r.want(mobulav1.ResultCode_RESULT_CODE_CONFLICT, replaceStep(mobulav1.ReplaceActor_KIND_REQUEST, 0))
			r.ok(stop)
			r.wantOffer(1)
			r.ok(inheritWaiting(4, 1))
			if !r.job(10).GetOpen() {
				t.Error("the earlier job is closed before the new code has started")
			}
			r.ok(actorAlive(claimed, 2, 1, 1))
			r.want(mobulav1.ResultCode_RESULT_CODE_STALE, replaceStep(mobulav1.ReplaceActor_KIND_FAIL, 2))
			r.wantCode(mobulav1.Replacement_PHASE_DONE, 11, "new spec")
		})
	}
}

func TestTheEarlierCodeReturnsIfTheNewCodeDoesNotStart(t *testing.T) {
	t.Parallel()
	for name, steps := range map[string][]*mobulav1.Command{
		"it fails":           {inheritWaiting(4, 1), replaceStep(mobulav1.ReplaceActor_KIND_FAIL, 2)},
		"its node is lost":   {inheritWaiting(4, 1), nodeDead(1, 1)},
		"no node can run it": {decline(1), decline(4), decline(2), decline(3)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := requestedRig(t)
			r.ok(replaceStep(mobulav1.ReplaceActor_KIND_YIELD, 1))
			for _, step := range steps {
				r.ok(step)
			}
			if r.wantCode(mobulav1.Replacement_PHASE_FAILED, 10, "spec"); r.actor(claimed).GetOfferedTo() == nil {
				t.Errorf("the record is %v", r.actor(claimed))
			}
		})
	}
}

func TestAnActorThatYieldsTooLateRestartsWithItsOwnCode(t *testing.T) {
	t.Parallel()
	r := requestedRig(t)
	r.ok(replaceStep(mobulav1.ReplaceActor_KIND_FAIL, 0))
	r.ok(replaceStep(mobulav1.ReplaceActor_KIND_YIELD, 1))
	r.ok(inheritWaiting(4, 4))
	r.wantCode(mobulav1.Replacement_PHASE_FAILED, 10, "spec")
}

func TestAKillDuringAReplacementLeavesNoSpec(t *testing.T) {
	t.Parallel()
	r := requestedRig(t)
	r.ok(finishJob(11))
	r.ok(endActor(claimed, true))
	if r.s.keys.len() > 0 || r.job(10).GetOpen() || r.job(11).GetOpen() {
		t.Errorf("%d keys are left, and the jobs are %v and %v", r.s.keys.len(), r.job(10), r.job(11))
	}
}
