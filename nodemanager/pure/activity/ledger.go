package activity

import (
	"iter"
	"maps"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

const (
	// finishedJobsMax and finishedBytesMax bound the records of finished jobs. When they are too large, the oldest jobs
	// lose their task streams first, and then their whole records.
	finishedJobsMax  = 100     // limits.md: jobSummaries
	finishedBytesMax = 4 << 20 // limits.md: jobSummaryBytes
	// functionsMax is how many functions of a job are told apart.
	functionsMax = 500 // limits.md: summaryFunctions
	// otherFunctions is the name under which all further functions are counted.
	otherFunctions = "(other)"
)

// These are the approximate sizes of records, in bytes.
const functionBytes, edgeBytes, spanBytes = 2048, 96, 96

// Ledger holds the records of the running jobs and of the most recently finished ones. The zero value is an empty
// ledger.
type Ledger struct {
	jobs     map[id.Job]*Job
	finished []*Job // oldest first
}

// Job is the record of one job on one node.
type Job struct {
	// Entrypoint is the command line of the driver. Only the driver's node knows it.
	Entrypoint string

	id        id.Job
	started   int64
	functions []*Function // in the order of their first use
	byName    map[functionKey]*Function
	failures  failureGroups
	stream    stream

	edges            int // the number of edges of all functions
	argumentsOmitted uint64
}

// functionKey identifies a function within its job.
type functionKey struct {
	name string
	kind mobulav1.TemplateKind
}

// Open returns the record of a running job, and creates it if necessary. A job that returns to a node continues its
// earlier record.
func (l *Ledger) Open(job id.Job, started int64) *Job {
	j := l.jobs[job]
	if j != nil {
		l.finished = slices.DeleteFunc(l.finished, func(other *Job) bool { return other == j })
		return j
	}
	if l.jobs == nil {
		l.jobs = make(map[id.Job]*Job)
	}
	j = &Job{id: job, started: started, byName: make(map[functionKey]*Function)}
	l.jobs[job] = j
	return j
}

// Close marks a job as finished, and forgets as much of the oldest finished jobs as the limits require. It may be
// repeated.
func (l *Ledger) Close(job id.Job) {
	j := l.jobs[job]
	if j == nil || slices.Contains(l.finished, j) {
		return
	}
	l.finished, j.stream.spans = append(l.finished, j), slices.Clone(j.stream.spans) // The copy has no spare capacity.
	size := 0
	for _, j := range l.finished {
		size += j.size()
	}
	for _, old := range l.finished[:len(l.finished)-1] {
		if size > finishedBytesMax {
			size -= old.stream.size()
			old.stream.forget()
		}
	}
	for len(l.finished) > finishedJobsMax || len(l.finished) > 1 && size > finishedBytesMax {
		size -= l.finished[0].size()
		delete(l.jobs, l.finished[0].id)
		l.finished = slices.Delete(l.finished, 0, 1)
	}
}

// Forget deletes the record of a job that was not closed.
func (l *Ledger) Forget(job id.Job) { delete(l.jobs, job) }

// Job returns the record of a job, or nil.
func (l *Ledger) Job(job id.Job) *Job { return l.jobs[job] }

// Jobs yields all records, in no particular order.
func (l *Ledger) Jobs() iter.Seq[*Job] { return maps.Values(l.jobs) }

// Function returns the record of a function, and creates it if necessary. It costs a map lookup, so the caller should
// keep the result.
func (j *Job) Function(name string, kind mobulav1.TemplateKind) *Function {
	key := functionKey{name, kind}
	if j.byName[key] == nil && len(j.functions) >= functionsMax {
		key = functionKey{name: otherFunctions}
	}
	f := j.byName[key]
	if f == nil {
		f = &Function{job: j, functionKey: key}
		j.byName[key], j.functions = f, append(j.functions, f)
	}
	return f
}

// size estimates the memory of the record, in bytes.
func (j *Job) size() int {
	return len(j.functions)*functionBytes + j.edges*edgeBytes + j.failures.bytes + j.stream.size()
}
