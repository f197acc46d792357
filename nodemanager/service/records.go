package service

import (
	"slices"

	"fmt"

	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// The state machines keep a pointer to the node's record in each of their own. The functions below follow those
// pointers.

// taskBehind returns the record of a lifecycle task.
func taskBehind(t *lifecycle.Task) *task { return taskOf(&t.Sched) }

// jobBehind returns the record of a lifecycle job.
func jobBehind(j *lifecycle.Job) *job {
	record, ok := j.Record.(*job)
	if !ok {
		panic(fmt.Sprintf("invariant: the record of a job is a %T", j.Record))
	}
	return record
}

// workerBehind returns the worker that an executor is. The executor must not be a peer.
func workerBehind(x *lifecycle.Executor) *worker {
	w, ok := x.Record.(*worker)
	if !ok {
		panic(fmt.Sprintf("invariant: the record of an executor is a %T", x.Record))
	}
	return w
}

// taskOf returns the record of a scheduler's task. The task must not be a placement group.
func taskOf(t *scheduler.Task) *task {
	record, ok := t.Record.(*task)
	if !ok {
		panic(fmt.Sprintf("invariant: the record of a task is a %T", t.Record))
	}
	return record
}

// workerOf returns the record of a scheduler's worker.
func workerOf(w *scheduler.Worker) *worker {
	record, ok := w.Record.(*worker)
	if !ok {
		panic(fmt.Sprintf("invariant: the record of a worker is a %T", w.Record))
	}
	return record
}

// linkBehind returns the link to the peer that an executor is, or nil if the executor is a worker.
func linkBehind(x *lifecycle.Executor) *link {
	l, _ := x.Record.(*link)
	return l
}

// markShared notes that refs pass from one job to another, in a value or in arguments. From then on, any job may use
// those objects by their ids (docs/adr/0007). So every ref inside a job's value belongs to that job or is shared, and a
// process may use every ref that it finds in a value that it may read.
func markShared(from, to *job, refs []*ownership.Object) {
	if from == to {
		return
	}
	for _, o := range refs {
		if !o.SharedAcrossJobs && jobOf(o) != to {
			share(o)
		}
	}
}

// share marks objects as shared across jobs, and all that their values lead to. Such objects may outlast their job.
func share(objects ...*ownership.Object) {
	for left := slices.Clone(objects); len(left) > 0; {
		o := left[len(left)-1]
		if left = left[:len(left)-1]; !o.SharedAcrossJobs && o.Value() != nil {
			left = append(left, o.Value().Refs...)
		}
		o.SharedAcrossJobs = true
	}
}

// jobOf returns the job whose budget an object's value counts against.
func jobOf(o *ownership.Object) *job {
	switch m := o.Producer.(type) {
	case *task:
		return m.tmpl.job
	case *item:
		return m.task.tmpl.job
	case *put:
		return m.job
	case *borrowedObject:
		return m.job
	default:
		return nil
	}
}
