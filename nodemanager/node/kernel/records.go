package kernel

import (
	"fmt"

	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// The state machines keep a pointer to the node's record in each of their own. The functions below follow those
// pointers.

// TaskBehind returns the record of a lifecycle task.
func TaskBehind(t *lifecycle.Task) *Task { return TaskOf(&t.Sched) }

// ActorOf returns the record of a lifecycle actor, or nil if a is nil.
func ActorOf(a *lifecycle.Actor) *Actor {
	if a == nil {
		return nil
	}
	record, ok := a.Record.(*Actor)
	if !ok {
		panic(fmt.Sprintf("invariant: the record of an actor is a %T", a.Record))
	}
	return record
}

// JobBehind returns the record of a lifecycle job.
func JobBehind(j *lifecycle.Job) *Job {
	record, ok := j.Record.(*Job)
	if !ok {
		panic(fmt.Sprintf("invariant: the record of a job is a %T", j.Record))
	}
	return record
}

// WorkerBehind returns the worker that an executor is. The executor must not be a peer.
func WorkerBehind(x *lifecycle.Executor) *Worker {
	w, ok := x.Record.(*Worker)
	if !ok {
		panic(fmt.Sprintf("invariant: the record of an executor is a %T", x.Record))
	}
	return w
}

// LinkBehind returns the link to the peer that an executor is, or nil if the executor is a worker.
func LinkBehind(x *lifecycle.Executor) *Link {
	l, _ := x.Record.(*Link)
	return l
}

// TaskOf returns the record of a scheduler's task. The task must not be a placement group.
func TaskOf(t *scheduler.Task) *Task {
	record, ok := t.Record.(*Task)
	if !ok {
		panic(fmt.Sprintf("invariant: the record of a task is a %T", t.Record))
	}
	return record
}

// WorkerOf returns the record of a scheduler's worker.
func WorkerOf(w *scheduler.Worker) *Worker {
	record, ok := w.Record.(*Worker)
	if !ok {
		panic(fmt.Sprintf("invariant: the record of a worker is a %T", w.Record))
	}
	return record
}
