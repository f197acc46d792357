package kernel

import (
	"bytes"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/cgroup"
)

// WorkerLimits says what a worker may use. Package workers writes it.
type WorkerLimits struct {
	Memory uint64       // the option memory_limit of its only task or actor; 0 means none
	Group  cgroup.Group // nil unless it has a memory limit, or the node has isolation
}

// Request is what the work of a worker has requested.
type Request struct {
	CPUs  float64
	Bytes uint64
}

// Request returns what a task of the template holds while it runs, or an actor while it lives.
func (t *Template) Request() Request {
	r := Request{CPUs: float64(t.Options.GetNumCpus()) / Unit, Bytes: uint64(t.Options.GetMemory())}
	if t.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION && (t.Options == nil || t.Options.NumCpus == nil) {
		r.CPUs = 1
	}
	return r
}

// Busy reports whether the worker has a task or an actor.
func (w *Worker) Busy() bool { return w.Tasks() > 0 || len(w.Actors()) > 0 }

// Work yields the worker's actors, including those whose constructors run, and the function tasks that it has begun.
// Exactly one of the two values is nil.
func (w *Worker) Work(yield func(*Task, *Actor) bool) {
	for _, a := range w.Actors() {
		if !yield(nil, ActorOf(a)) {
			return
		}
	}
	for s := range w.Sched.Heads {
		t := TaskOf(s)
		if t.Done() || t.Executor() != &w.Executor {
			continue
		}
		a := t.Target()
		if a != nil {
			t = nil
		}
		if !yield(t, a) {
			return
		}
	}
}

// Requested returns the sum of the requests of the worker's work.
func (w *Worker) Requested() (sum Request) {
	for t, a := range w.Work {
		var r Request
		if a != nil {
			r = a.Template.Request()
		} else {
			r = t.Template.Request()
		}
		sum.CPUs, sum.Bytes = sum.CPUs+r.CPUs, sum.Bytes+r.Bytes
	}
	return sum
}

// AppendRunning appends the worker's work to a listing, until that has most rows.
func (w *Worker) AppendRunning(rows []*mobulav1.RunningWork, most int) []*mobulav1.RunningWork {
	for t, a := range w.Work {
		switch {
		case len(rows) >= most:
			return rows
		case a != nil:
			rows = append(rows, &mobulav1.RunningWork{Name: a.Template.Frame.GetClass(), ActorId: bytes.Clone(a.ID[:])})
		default:
			rows = append(rows, &mobulav1.RunningWork{Name: t.Template.Name, TaskId: bytes.Clone(t.IDBytes())})
		}
	}
	return rows
}
