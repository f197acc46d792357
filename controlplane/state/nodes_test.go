package state

import (
	"bytes"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

func TestRestartOfANodeReportsWhatDiedWithIt(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	if got := r.ok(register(1, 0)).GetEpoch(); got != 1 {
		t.Fatalf("first epoch is %d", got)
	}
	r.ok(startJob(10, 1, 1))
	r.ok(startJob(11, 1, 1))
	r.ok(finishJob(11))
	detached := createActor(20, 10, 1, 1, "held")
	detached.Detached, detached.MaxRestarts = true, -1
	r.ok(create(detached))
	r.ok(actorAlive(20, 1, 1, 1))
	r.ok(putKey("k", "v"))

	if got := r.ok(register(1, 0)).GetEpoch(); got != 2 {
		t.Fatalf("epoch after the restart is %d", got)
	}
	job, actor := r.job(10), r.actor(20)
	if job.GetStatus() != mobulav1.JobStatus_JOB_STATUS_FAILED ||
		job.GetCause().GetKind() != mobulav1.CauseKind_CAUSE_KIND_NODE_LOST {
		t.Errorf("running job is %v", job)
	}
	if actor.GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_DEAD ||
		!proto.Equal(actor.GetCause().GetNode(), ref(1, 1)) {
		t.Errorf("actor is %v", actor)
	}
	if got := r.job(11).GetStatus(); got != mobulav1.JobStatus_JOB_STATUS_SUCCEEDED {
		t.Errorf("job that had ended is %v", got)
	}
	if got := string(
		r.get(&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_KEYS, Namespace: "ns", Name: "k"}).GetKey().GetValue(),
	); got != "v" {
		t.Errorf("key is %q", got)
	}
	// The name still leads to the dead actor, and may be claimed.
	if got := r.name("held"); !bytes.Equal(got.GetActorId(), id16(20)) ||
		!strings.Contains(got.GetActor().GetCause().GetMessage(), "epoch 1 was lost") {
		t.Errorf("name leads to %v", got)
	}
	r.ok(startJob(12, 1, 2))
	r.ok(create(createActor(21, 12, 1, 2, "held")))
	if got := r.name("held"); !bytes.Equal(got.GetActorId(), id16(21)) {
		t.Errorf("claimed name leads to %v", got)
	}
	// A command for the old epoch is refused as stale.
	for _, zombie := range []*mobulav1.Command{register(1, 1), startJob(13, 1, 1), nodeDead(1, 1)} {
		if got := r.want(codeStale, zombie); got.GetEpoch() != 2 {
			t.Errorf("zombie learns epoch %d", got.GetEpoch())
		}
	}
}

func TestLivingNodesAndJobsAreBounded(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	for i := range MaxLiveNodes {
		r.s.setNode(&mobulav1.NodeRecord{Ref: ref(i, 1), Status: mobulav1.NodeStatus_NODE_STATUS_ALIVE})
	}
	for i := range MaxLiveJobs {
		r.s.setJob(&mobulav1.JobRecord{JobId: id16(i), Node: ref(0, 1), Status: mobulav1.JobStatus_JOB_STATUS_RUNNING})
	}
	r.want(mobulav1.ResultCode_RESULT_CODE_LIMIT_EXCEEDED, register(MaxLiveNodes, 1))
	r.want(mobulav1.ResultCode_RESULT_CODE_LIMIT_EXCEEDED, startJob(MaxLiveJobs, 1, 1))
	r.ok(register(1, 2))
}

func TestADeadNodeChangesNothing(t *testing.T) {
	t.Parallel()
	for name, die := range map[string]func(r *rig){
		"it was declared dead": func(r *rig) { r.ok(nodeDead(1, 1)) },
		"it has a newer epoch": func(r *rig) { r.ok(register(1, 2)) },
		"its record is pruned": func(r *rig) {
			r.ok(setLimits(func(l *mobulav1.StateLimits) { l.DeadNodes = 1 }))
			r.ok(nodeDead(1, 1))
			r.ok(register(3, 1))
			r.ok(nodeDead(3, 1))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			r.ok(register(1, 1))
			r.ok(register(2, 1))
			r.ok(startJob(10, 2, 1))
			r.ok(create(createActor(20, 10, 2, 1, "n")))
			r.ok(putKey("k", "v"))
			r.ok(putLineage(10, 40))
			die(r)
			revision := r.s.Revision()
			r.sender = ref(1, 1)
			for _, c := range []*mobulav1.Command{
				drain(2), nodeDead(2, 1), startJob(11, 2, 1), finishJob(10), putKey("k", "w"), putLineage(10, 41),
				create(createActor(21, 10, 2, 1, "")), actorAlive(20, 1, 2, 1),
				actorDead(20, 1, crashed), endActor(20, true),
				{
					Kind: &mobulav1.Command_InheritActor{
						InheritActor: &mobulav1.InheritActor{ActorId: id16(20), From: id16(2), Node: ref(2, 1)},
					},
				},
				{
					Kind: &mobulav1.Command_PutFunctions{
						PutFunctions: &mobulav1.PutFunctions{
							Functions: []*mobulav1.FunctionRecord{{JobId: id16(10), Name: "f"}},
						},
					},
				},
				{Kind: &mobulav1.Command_DeleteKey{DeleteKey: &mobulav1.DeleteKey{Namespace: "ns", Key: "k"}}},
				{Kind: &mobulav1.Command_DeleteLineage{DeleteLineage: &mobulav1.DeleteLineage{TaskIds: id16(40)}}},
				{Kind: &mobulav1.Command_AckEffects{AckEffects: &mobulav1.AckEffects{Node: ref(2, 1), Through: 1}}},
			} {
				r.want(codeFenced, c)
			}
			if r.s.Revision() != revision {
				t.Error("the state has changed")
			}
			r.sender = ref(1, 3)
			r.want(codeFenced, putKey("k", "before the registration"))
			r.ok(register(1, 3))
			r.ok(putKey("k", "of the next epoch"))
			r.sender = nil
			r.ok(putKey("k", "of the command line"))
		})
	}
}

func TestACommandThatWasAppliedKeepsItsResultAfterItsSenderHasDied(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.ok(register(1, 1))
	early, late := putKey("early", "v"), putKey("late", "v")
	early.Sequence, late.Sequence = 1, 2
	r.batch(&mobulav1.Batch{ClientId: id16(1), Sender: ref(1, 1), Commands: []*mobulav1.Command{early}})
	r.ok(nodeDead(1, 1))
	got := r.batch(&mobulav1.Batch{
		ClientId: id16(1), Sender: ref(1, 1), Commands: []*mobulav1.Command{early, late},
	}).GetResults()
	if got[0].GetCode() != codeOK || got[1].GetCode() != codeFenced {
		t.Errorf("the results are %v", got)
	}
}
