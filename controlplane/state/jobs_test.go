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
		return &mobulav1.Command{Kind: &mobulav1.Command_PutFunctions{PutFunctions: &mobulav1.PutFunctions{Functions: fs}}}
	}
	r.ok(put(&mobulav1.FunctionRecord{Name: "f", Fingerprint: 1}, &mobulav1.FunctionRecord{Name: "f", Fingerprint: 1}))
	r.want(codeConflict, put(&mobulav1.FunctionRecord{Name: "g", Fingerprint: 1}, &mobulav1.FunctionRecord{Name: "f", Fingerprint: 2}))
	r.want(codeConflict, put(&mobulav1.FunctionRecord{Name: "h", Fingerprint: 1}, &mobulav1.FunctionRecord{Name: "h", Fingerprint: 2}))
	r.want(codeLimit, put(&mobulav1.FunctionRecord{Name: "g", Fingerprint: 1}, &mobulav1.FunctionRecord{Name: "h", Fingerprint: 1}))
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
		r.ok(&mobulav1.Command{Kind: &mobulav1.Command_PutFunctions{PutFunctions: &mobulav1.PutFunctions{Functions: functions}}})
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

// Detached actors outlive their job, and so does what comes from them: they go on making actors, until the last has ended.
func TestWhatOutlivesAJobMakesActorsOfItsOwn(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.ok(setLimits(func(l *mobulav1.StateLimits) { l.EndedJobs = 1 }))
	r.ok(register(1, 1))
	r.ok(startJob(10, 1, 1))
	outliving := func(actor int, name string) *mobulav1.Command {
		c := createActor(actor, 10, 1, 1, name)
		c.Detached = true
		return create(c)
	}
	r.ok(outliving(20, "first"))
	r.ok(create(createActor(21, 10, 1, 1, "of the driver")))
	r.ok(finishJob(10))
	if r.name("first") == nil || r.name("of the driver") != nil {
		t.Error("the wrong actors have outlived their job")
	}
	r.ok(outliving(22, "second"))
	r.want(codeEnded, create(createActor(23, 10, 1, 1, "third")))
	r.ok(startJob(11, 1, 1))
	r.ok(finishJob(11)) // the record of the first job is forgotten
	r.ok(outliving(24, "fourth"))
	for _, actor := range []int{20, 22, 24} {
		r.ok(actorDead(actor, 1, mobulav1.CauseKind_CAUSE_KIND_EXITED))
	}
	r.want(codeNotFound, outliving(25, "fifth"))
}
