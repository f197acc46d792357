package state

import (
	"fmt"
	"strconv"
	"testing"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

func TestWhatHasEndedIsBounded(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.ok(setLimits(func(l *mobulav1.StateLimits) { l.DeadNodes, l.EndedJobs, l.DeadActors = 1, 2, 3 }))
	for i := 1; i <= 5; i++ {
		r.ok(register(i, 1))
		r.ok(startJob(10+i, i, 1))
		r.ok(&mobulav1.Command{Kind: &mobulav1.Command_PutFunctions{PutFunctions: &mobulav1.PutFunctions{
			Functions: []*mobulav1.FunctionRecord{{JobId: id16(10 + i), Name: "f", Fingerprint: 1}},
		}}})
		r.ok(create(createActor(20+i, 10+i, i, 1, fmt.Sprintf("n%d", i))))
		r.ok(nodeDead(i, 1))
	}
	got := r.s.View().Counts()
	for i, want := range []uint64{1, 2, 3, 3, 2} { // Nodes, jobs, actors, names of dead actors, functions of jobs.
		if got[i] != want {
			t.Errorf("%v has %d records, want %d", mobulav1.Table(i+1), got[i], want)
		}
	}
	if r.name("n2") != nil || r.name("n3") == nil || r.job(13) != nil || r.job(14) == nil {
		t.Error("the newest are not those that were kept")
	}
}

func TestFunctionsOfAJobDoNotChange(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.ok(setLimits(func(l *mobulav1.StateLimits) { l.FunctionsPerJob = 2 }))
	r.ok(register(1, 1))
	r.ok(startJob(10, 1, 1))
	put := func(fs ...*mobulav1.FunctionRecord) *mobulav1.Command {
		for _, f := range fs {
			f.JobId = id16(10)
		}
		return &mobulav1.Command{
			Kind: &mobulav1.Command_PutFunctions{PutFunctions: &mobulav1.PutFunctions{Functions: fs}},
		}
	}
	r.ok(put(&mobulav1.FunctionRecord{Name: "f", Fingerprint: 1}, &mobulav1.FunctionRecord{Name: "f", Fingerprint: 1}))
	r.want(codeConflict, put(&mobulav1.FunctionRecord{Name: "g", Fingerprint: 1},
		&mobulav1.FunctionRecord{Name: "f", Fingerprint: 2}))
	r.want(codeConflict, put(&mobulav1.FunctionRecord{Name: "h", Fingerprint: 1},
		&mobulav1.FunctionRecord{Name: "h", Fingerprint: 2}))
	r.want(codeLimit, put(&mobulav1.FunctionRecord{Name: "g", Fingerprint: 1},
		&mobulav1.FunctionRecord{Name: "h", Fingerprint: 1}))
	if got := r.s.View().Counts()[mobulav1.Table_TABLE_FUNCTIONS-1]; got != 1 {
		t.Errorf("%d functions, want 1", got)
	}
}

func TestRunsOfOneProgramShareTheMemoryOfTheirSchemas(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.ok(register(1, 1))
	run := func(job int, schema string) []byte {
		r.ok(startJob(job, 1, 1))
		functions := []*mobulav1.FunctionRecord{{JobId: id16(job), Name: "f", Schema: []byte(schema)}}
		r.ok(&mobulav1.Command{
			Kind: &mobulav1.Command_PutFunctions{PutFunctions: &mobulav1.PutFunctions{Functions: functions}},
		})
		r.ok(finishJob(job))
		kept, _ := r.s.functions.get(string(id16(job)) + "f")
		if !proto.Equal(kept, functions[0]) {
			t.Errorf("job %d has the record %v", job, kept)
		}
		return kept.GetSchema()
	}
	for job := 10; job < 200; job += 2 { // The index of ended jobs gets several levels.
		schema := strconv.Itoa(job)
		if first, second := run(job, schema), run(job+1, schema); &first[0] != &second[0] {
			t.Fatalf("job %d has its own copy", job+1)
		}
	}
}

func detachedActor(actor, job, node int, name string) *mobulav1.Command {
	c := createActor(actor, job, node, 1, name)
	c.Detached = true
	return create(c)
}

func descendant(actor, job, node int, name string) *mobulav1.Command {
	c := createActor(actor, job, node, 1, name)
	c.OutlivesDriver = true
	return create(c)
}

func TestAJobIsOpenUntilItsLastDetachedActorHasDied(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]*mobulav1.Command{
		"it exits":         actorDead(20, 1, mobulav1.CauseKind_CAUSE_KIND_EXITED),
		"it is killed":     endActor(20, true),
		"its node is lost": nodeDead(2, 1),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			r.ok(setLimits(func(l *mobulav1.StateLimits) { l.EndedJobs = 1 }))
			r.ok(register(1, 1))
			r.ok(register(2, 1))
			r.ok(startJob(10, 1, 1))
			r.ok(detachedActor(20, 10, 2, "supervisor"))
			r.ok(descendant(21, 10, 1, "child"))
			r.ok(create(createActor(22, 10, 1, 1, "of the driver")))
			r.ok(finishJob(10))
			for job := 11; job <= 12; job++ { // These would displace the record of a closed job.
				r.ok(startJob(job, 1, 1))
				r.ok(finishJob(job))
			}
			if job := r.job(10); !job.GetOpen() || runs(job) || r.name("child") == nil ||
				r.name("of the driver") != nil {
				t.Errorf("the wrong actors have outlived the job %v", job)
			}
			r.ok(descendant(23, 10, 1, "later child"))
			r.ok(putLineage(10, 1))
			r.want(codeEnded, create(createActor(24, 10, 1, 1, "")))

			r.ok(proto.CloneOf(end))
			if r.job(10).GetOpen() || r.name("child") != nil || r.name("later child") != nil {
				t.Errorf("the descendants have outlived the last detached actor of %v", r.job(10))
			}
			r.want(codeEnded, descendant(25, 10, 1, ""))
			r.want(codeEnded, putLineage(10, 2))
		})
	}
}

func TestALateDetachedActorOpensItsJobAgain(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.ok(register(1, 1))
	r.ok(startJob(10, 1, 1))
	r.ok(finishJob(10))
	r.ok(detachedActor(20, 10, 1, ""))
	r.ok(descendant(21, 10, 1, ""))
	r.want(codeNotFound, detachedActor(22, 11, 1, ""))
}
