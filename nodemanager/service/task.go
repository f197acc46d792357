package service

import (
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/reconstruction"
)

// task is the node's record of one submission. It lives until the task has finished and nobody holds its results. There
// may be millions of tasks, so fields that few tasks need are in extras, and a test limits the record's size.
type task struct {
	lifecycle.Task
	// first is the object of result 0. It is stored in place, because nearly all tasks have one result.
	first ownership.Object

	tmpl *template
	from *session // the submitter; it may have closed
	raw  []byte   // the task's spec: the payload of its Submit frame
	refs []*ownership.Object

	parent    uint64
	submitted int64
}

// extras holds the fields that few tasks need.
type extras struct {
	lifecycle.Extra
	more             []ownership.Object  // the results after the first
	name             string              // the display name from the Submit frame
	timer            *time.Timer         // the timer of the deadline or of the cancellation's grace period, or nil
	waitTicks        int                 // how many ticks of the deadlock detector the task has been blocked
	awaited          []*mobulav1.Awaited // the objects for which the task is blocked, once its client has reported them
	deadlockReported bool                // the driver has been warned of the deadlock that the task is in
	returned         bool                // the task was returned to its owner, and is left out of this node's history
	keepsChildren    bool                // the task was cancelled without the tasks that it has submitted
	// The deadlock through several nodes that this node reports for the task; it is never changed.
	clusterDeadlock *mobulav1.Deadlock
	orphan          *orphanMark         // set once the task's creator has died
	recorded        bool                // a lineage record has counted a retry of the task
	groups          []createdGroup      // the groups that the task, or the actor that it constructs, has created
	collected       []*ownership.Object // the items that a stream holds for its result; see collectsItems
	// For the constructor of an actor: the task that its parent handle named, or nil.
	submitter *task

	// shared by a task and its reconstructions; nil until a result is remote or lost
	recovery *reconstruction.Task
	// result objects that existed here before a peer forwarded the task; they replace first and more
	adopted map[uint32]*ownership.Object
}

// begin sets the fields that every new task needs.
func (t *task) begin(tid id.Task, tmpl *template, from *session, now int64) {
	t.first.ID, t.tmpl, t.from, t.submitted = tid.Object(0), tmpl, from, now
	t.Sched.Record = t
	t.Init(&tmpl.lifecycle)
}

// displayName returns the name that the user gave the task, or an empty string.
func (t *task) displayName() string {
	if t.Extra != nil && t.extend().name != "" {
		return t.extend().name
	}
	return t.tmpl.options.GetName()
}

func newExtras() *lifecycle.Extra {
	x := new(extras)
	x.Record = x
	return &x.Extra
}

// extras returns a copy of the task's extras, for reading. It does not allocate them.
func (t *task) extras() extras {
	if t.Extra == nil {
		return extras{}
	}
	return *t.extend()
}

// extend returns the task's extras, for writing. It allocates them on first use.
func (t *task) extend() *extras {
	if t.Extra == nil {
		t.Extra = newExtras()
	}
	x, ok := t.Extra.Record.(*extras)
	if !ok {
		panic("invariant: the extras of a task have the wrong type")
	}
	return x
}

func (t *task) id() id.Task { return t.first.ID.Task() }

// idBytes returns the task's id for a message. The caller must not keep the slice.
func (t *task) idBytes() []byte { return t.first.ID[:id.TaskSize] }

// actor returns the actor that the task creates or calls, or nil.
func (t *task) actor() *actor { return actorOf(t.Actor()) }

// worker returns the worker that has the task. It returns nil if the task is queued, finished or forwarded.
func (t *task) worker() *worker {
	if x := t.Executor(); x != nil && linkBehind(x) == nil {
		return workerBehind(x)
	}
	return nil
}

// forwardedTo returns the link to the peer that has the task, or nil.
func (t *task) forwardedTo() *link {
	if x := t.Executor(); x != nil {
		return linkBehind(x)
	}
	return nil
}

// results yields the result objects of the task. A constructor that restarts an actor has none.
func (t *task) results(yield func(*ownership.Object) bool) {
	if owner := t.original(); owner != t {
		owner.results(yield)
		return
	}
	if a := t.Actor(); a != nil && a.IsRestartTask(&t.Task) || !yield(t.object()) {
		return
	}
	if t.Extra == nil {
		return
	}
	x := t.extend()
	for i := range x.more {
		o := &x.more[i]
		if known := x.adopted[uint32(i+1)]; known != nil {
			o = known
		}
		if !yield(o) {
			return
		}
	}
}

// result returns the object of the result with that index, or nil.
func (t *task) result(index uint32) *ownership.Object {
	for o := range t.results {
		if o.ID.Index() == index {
			return o
		}
	}
	return nil
}

// object returns the object of result 0.
func (t *task) object() *ownership.Object {
	if t.Extra != nil {
		if known := t.extend().adopted[0]; known != nil {
			return known
		}
	}
	return &t.first
}

// failure returns the value of the first result that is an error, or nil. A generator with several results may fail
// after its first result.
func (t *task) failure() *ownership.Value {
	if v := t.object().Value(); v != nil && v.Failed {
		return v
	}
	if t.tmpl.returns > 1 {
		for o := range t.results {
			if v := o.Value(); v != nil && v.Failed {
				return v
			}
		}
	}
	return nil
}

// joinable reports whether a repeated submission can share the task's results: all of them are still held, none has
// failed, and the task is not being stopped.
func (t *task) joinable() bool {
	for o := range t.results {
		if v := o.Value(); !o.Live() || v != nil && v.Failed || v == nil && t.Stopped() != nil {
			return false
		}
	}
	return true
}

// failedArg returns the first argument whose value is an error, or nil.
func (t *task) failedArg() *ownership.Object {
	for _, o := range t.refs[:t.Args] {
		if v := o.Value(); v != nil && v.Failed {
			return o
		}
	}
	return nil
}

// hasAdopted reports whether a result existed on this node before a peer forwarded the task.
func (t *task) hasAdopted(o *ownership.Object) bool { return t.extras().adopted[o.ID.Index()] == o }

// beginRun records the number by which the executor knows the task: a handle for a worker, or a sequence number for a
// peer.
func (t *task) beginRun(number uint64) { t.Run = number }

// endRun notes that the task's worker no longer has it.
func (t *task) endRun() { t.Run = 0 }

// markReturned notes that the task goes back to its owner, and so is left out of this node's history.
func (t *task) markReturned() { t.extend().returned = true }

// startTimer starts the timer of the deadline or of the cancellation's grace period. expire runs without the lock.
func (t *task) startTimer(d time.Duration, expire func()) {
	t.extend().timer = time.AfterFunc(d, expire)
}

func (t *task) stopTimer() {
	if t.Extra == nil {
		return
	}
	if x := t.extend(); x.timer != nil {
		x.timer.Stop()
		x.timer = nil
	}
}
