package kernel

import (
	"iter"
	"maps"
	"sync"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/system/artifact"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
	"github.com/mobula-dev/mobula/nodemanager/system/runtimeenv"
)

// JobTable holds the jobs that have a driver or work on this node. It creates jobs, records them in the control plane,
// enforces their budgets through the credit of their sessions, and sends warnings to their drivers.
//
// Invariants:
//   - A job is in the table from Add until Remove. Only the driver's node records the job's end.
//   - A session gets no new credit while its job's budget is used up, or for a worker, the reserve.
//   - Every refund is followed by ResumeCredit.
type JobTable struct {
	*Shared
	recorder  *recorder.Recorder
	artifacts *artifact.Cache
	events    *EventLog

	byID map[id.Job]*Job
	// The status, cause and end of the job that owns the node; nil until its driver has exited.
	ownerEnd *mobulav1.JobRecord
	// The number of the last command that records the end of a job, before the node began to close.
	lastEnd uint64
	// Why the node is draining; empty if it is not. A draining node accepts no new jobs.
	draining string

	overBudget      OverBudget
	checkpointTable checkpointTableReport
}

// Add enters a new job into the table, the scheduler and the lifecycle machine.
func (jt *JobTable) Add(j *Job) {
	j.Sched = jt.Sched.NewJob(j)
	j.Sched.SetPriority(j.Budget.Priority)
	j.Init(j.Sched, j)
	j.Code.Digest = sync.OnceValue(func() []byte { return jt.hashProgram(j.ID) })
	if p := j.Code.Absent; p != nil && p.Hash != nil {
		j.Code.Digest = func() []byte { return p.Hash }
	}
	j.MaxBytes = jt.Config.JobBytes
	jt.byID[j.ID] = j
	jt.artifacts.Pin(j.ID, j.Workers.Env[runtimeenv.EnvVariable])
}

// Remove takes a job that has ended out of the table.
func (jt *JobTable) Remove(j *Job) {
	delete(jt.byID, j.ID)
	if j.Code.Executable != nil {
		_ = j.Code.Executable.Close() // The file was only read.
	}
	for _, f := range j.Code.Shipped.Programs {
		_ = f.Close() // The file was only read.
	}
	j.shrink()
	if jt.artifacts.Release(j.ID) {
		jt.Loop.GoBackground(jt.artifacts.Sweep)
	}
}

// Get returns the job with that id, or nil.
func (jt *JobTable) Get(key id.Job) *Job { return jt.byID[key] }

// Count returns the number of jobs.
func (jt *JobTable) Count() int { return len(jt.byID) }

// All yields the jobs in no particular order.
func (jt *JobTable) All() iter.Seq2[id.Job, *Job] { return maps.All(jt.byID) }

// Values yields the jobs in no particular order.
func (jt *JobTable) Values() iter.Seq[*Job] { return maps.Values(jt.byID) }

// BeginDrain makes the node refuse new work from now on.
func (jt *JobTable) BeginDrain(reason string) { jt.draining = reason }

// AcceptsJobs reports whether the node takes new work.
func (jt *JobTable) AcceptsJobs() bool { return jt.draining == "" }

// DrainReason returns why the node is draining. It is empty if the node is not draining.
func (jt *JobTable) DrainReason() string { return jt.draining }

// Unfinished returns the unfinished tasks of a job whose class satisfies of. It must look in every place that keeps a
// job's tasks: the scheduler, the list of paused tasks, and the links to peers. It leaves out the calls of actors and
// the constructors that restart actors, because those stop with their actors.
func (jt *JobTable) Unfinished(j *Job, of func(*scheduler.Class) bool) []*Task {
	var tasks []*Task
	add := func(t *Task) {
		if !t.Done() && (t.Object().Live() || t.Original() != t || t.Resultless()) {
			tasks = append(tasks, t)
		}
	}
	for _, s := range j.Sched.Tasks(of) {
		if t, ok := s.Record.(*Task); ok { // Otherwise it is a placement group.
			add(t)
		}
	}
	for _, t := range j.PausedTasks() {
		if of(t.Sched.Class) {
			add(TaskBehind(t))
		}
	}
	for _, l := range j.Links {
		for _, t := range jt.Cluster.Tasks.Forwarded(l) {
			if t.Spec.Kind == lifecycle.Function && of(t.Sched.Class) {
				add(TaskBehind(t))
			}
		}
	}
	return tasks
}
