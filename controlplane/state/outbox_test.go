package state

import (
	"strconv"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

func TestEffectsWaitUntilAcknowledgedOrMoot(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.ok(register(1, 1))
	r.ok(register(2, 1))
	r.ok(startJob(10, 1, 1))
	r.ok(create(createActor(20, 10, 1, 1, "n")))
	r.ok(endActor(20, true))
	r.ok(drain(2))
	r.ok(drain(2)) // Said twice.
	r.ok(finishJob(10))
	if one, two := r.effects(1), r.effects(2); len(one) != 2 || one[0].GetEndActor() == nil ||
		one[1].GetEndJob() == nil ||
		len(two) != 1 || two[0].GetDrain() == nil {
		t.Fatalf("effects: %v, %v", one, two)
	}
	if r.name("n") != nil {
		t.Error("killed actor keeps its name")
	}
	ack := func(node int, through uint64) *mobulav1.Command {
		return &mobulav1.Command{
			Kind: &mobulav1.Command_AckEffects{AckEffects: &mobulav1.AckEffects{Node: ref(node, 1), Through: through}},
		}
	}
	r.ok(ack(1, r.effects(1)[0].GetId()))
	r.ok(ack(1, r.effects(1)[0].GetId()-1)) // An older one, late.
	if one, two := r.effects(1), r.effects(2); len(one) != 1 || len(two) != 1 {
		t.Fatalf("after the acknowledgement: %v, %v", one, two)
	}
	restored := r.restore()
	if got := restored.effects(1); len(got) != 1 || got[0].GetEndJob() == nil {
		t.Fatalf("after a restore: %v", got)
	}
	r.ok(nodeDead(2, 1))
	if got := r.effects(2); len(got) != 0 {
		t.Fatalf("effects of a dead node: %v", got)
	}
	r.want(codeEnded, ack(2, 1))
}

func TestAFullOutboxRefusesOnlyTheEndOfAnActor(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.ok(setLimits(func(l *mobulav1.StateLimits) { l.Effects = 1 }))
	r.ok(register(1, 1))
	r.ok(register(2, 1))
	r.ok(startJob(10, 1, 1))
	r.ok(create(createActor(20, 10, 1, 1, "")))
	r.ok(drain(1))
	revision := r.s.Revision()
	r.want(codeLimit, endActor(20, true))
	if r.actor(20).GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_PENDING || r.s.Revision() != revision {
		t.Error("a refused command changed something")
	}
	r.ok(drain(2))
	r.ok(finishJob(10))
	r.ok(nodeDead(1, 1))
}

// No node acknowledges an effect before the last job has ended.
func TestAllJobsOfALargeClusterCanEndAtOnce(t *testing.T) {
	t.Parallel()
	const nodes, jobs = 1000, 100
	for name, c := range map[string]struct {
		end     func(r *rig, job int)
		effects int
	}{
		"their drivers exit": {end: func(r *rig, job int) {
			r.sender = ref(job, 1)
			r.ok(finishJob(job))
		}},
		"a tool stops them":   {end: func(r *rig, job int) { r.ok(finishJob(job)) }, effects: jobs},
		"their nodes die":     {end: func(r *rig, job int) { r.ok(nodeDead(job, 1)) }},
		"their nodes restart": {end: func(r *rig, job int) { r.ok(register(job, 2)) }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			for node := range nodes {
				r.ok(register(node, 1))
			}
			for job := range jobs { // The driver of each job is on the node with the same number.
				r.ok(startJob(job, job, 1))
				r.ok(create(createActor(job, job, nodes-1-job, 1, strconv.Itoa(job))))
			}
			for job := range jobs {
				c.end(r, job)
			}
			for job := range jobs {
				if runs(r.job(job)) || r.name(strconv.Itoa(job)) != nil || len(r.effects(job)) != c.effects/jobs {
					t.Fatalf("job %d is %v, its name is %v, and its node has the effects %v", job, r.job(job),
						r.name(strconv.Itoa(job)), r.effects(job))
				}
			}
			if got := r.s.outbox.len(); got != c.effects {
				t.Errorf("%d effects wait, want %d", got, c.effects)
			}
		})
	}
}
