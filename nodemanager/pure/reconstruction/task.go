package reconstruction

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// Task is the state of one submitted task and of all its reconstructions. A task whose results were never remote needs
// none.
type Task struct {
	// Record is the caller's record of the original task.
	Record any

	job     *Job
	slot    int // the position in job.tracked, from 1; 0 if the task is not there
	state   State
	lineage Lineage
	// The position of the lineage among those that the job has retained, from 1; 0 without lineage.
	order          uint64
	reconstruction any     // the caller's record of the latest reconstruction, until that finishes
	nonLocalItems  int     // the items that are Remote or Awaited
	awaited        []*Item // in the order in which they were lost
}

// Lineage is what is needed to run a task again.
type Lineage struct {
	// Spec is the encoded submission. Its length is charged to the job's budget.
	Spec []byte
	// Refs are the objects that the spec refers to. The caller holds them while the lineage is retained.
	Refs []*ownership.Object
	// Actor is the actor that the task calls, or nil.
	Actor *Actor
	// Attempt is the number of the latest attempt.
	Attempt uint32
	// Retries is how many more reconstructions may start; -1 means no limit.
	Retries int32
	// Args is how many of Refs are arguments. They come first.
	Args uint16
}

// NewTask returns the state of a task of the job. record is the caller's record of the task.
func (j *Job) NewTask(record any) *Task { return &Task{Record: record, job: j} }

// State returns the task's state.
func (t *Task) State() State { return t.state }

// Lineage returns the retained lineage, or the zero value.
func (t *Task) Lineage() Lineage { return t.lineage }

// Order returns a number that sorts the tasks of a job by the time at which their lineage was retained. An actor must
// get repeated calls in that order.
func (t *Task) Order() uint64 { return t.order }

// Reconstruction returns the record that was last passed to Resubmit, or nil if that run has finished.
func (t *Task) Reconstruction() any { return t.reconstruction }

func (t *Task) idle() bool { return t.state == Untracked && t.nonLocalItems == 0 }

// Run describes a run of a task that has finished: the original task or a reconstruction.
type Run struct {
	// Record is the caller's record of the run.
	Record any
	// Lineage is retained if it is needed. Retries is the task's limit. Refs is copied.
	Lineage Lineage
	// RetriesUsed is how much of that limit the run and the runs before it have used. Retries and reconstructions share
	// the limit.
	RetriesUsed int32
	// JobBytes is the whole byte budget of the job.
	JobBytes uint64
	// RemoteResult means that the bytes of a result are on another node. Items do not count, because the Task knows
	// about them.
	RemoteResult bool
	// StoppedStream means that the run is a stream that was cancelled or has passed its deadline.
	StoppedStream bool
	// Creation means that the run is the constructor of an actor.
	Creation bool
}

// Retention is the decision about the lineage of a run that has finished.
type Retention uint8

const (
	// Retain means that the lineage is retained from now on. The caller must hold its refs.
	Retain Retention = iota + 1
	// Drop means that the lineage was dropped, because no result is remote. The caller must release its refs.
	Drop
	// AlreadyRetained means that the lineage of an earlier run stays.
	AlreadyRetained
	// NotNeeded means that no result is remote, and there is nothing to drop.
	NotNeeded
	// NotRepeatable means that the task must not run again. It allows no retries, is a stopped stream, or is a
	// constructor.
	NotRepeatable
	// OverBudget means that the job's lineage budget has no room for the spec.
	OverBudget
)

// Retention returns the decision about the lineage of a run whose task has none, without changing any state. The caller
// needs no Task for the run unless the result is Retain.
func (j *Job) Retention(r *Run) Retention { return j.retention(r, r.RemoteResult) }

func (j *Job) retention(r *Run, needed bool) Retention {
	switch {
	case !needed:
		return NotNeeded
	case r.StoppedStream || r.Creation || r.Lineage.Retries == 0:
		return NotRepeatable
	case j.specBytes+len(r.Lineage.Spec) > BudgetOf(r.JobBytes):
		return OverBudget
	default:
		return Retain
	}
}

// Finished records that a run has finished, with any outcome. The caller must resolve the awaited items first, or
// report them as lost again afterwards. If the decision is Drop, dropped is the lineage that the task had.
func (t *Task) Finished(r *Run) (decision Retention, dropped Lineage) {
	if t.reconstruction != nil && t.reconstruction == r.Record {
		t.reconstruction = nil
		t.step(reconstructionFinished)
	}
	decision = t.job.retention(r, r.RemoteResult || t.nonLocalItems > 0)
	switch {
	case decision == NotNeeded:
		if lineage, ok := t.release(); ok {
			return Drop, lineage
		}
	case t.state.hasLineage():
		t.step(lineageNeeded)
		t.countRetries(r)
		return AlreadyRetained, Lineage{}
	case decision == Retain:
		t.retain(r.Lineage)
		t.countRetries(r)
	}
	return decision, Lineage{}
}

// countRetries takes the retries that a run has used from those of the lineage. A task that is Due keeps the one that
// it was promised.
func (t *Task) countRetries(r *Run) {
	if t.lineage.Retries > 0 && r.RetriesUsed > 0 && t.state != Due {
		t.lineage.Retries = max(0, min(t.lineage.Retries, r.Lineage.Retries-r.RetriesUsed))
		t.lineage.Attempt = max(t.lineage.Attempt, r.Lineage.Attempt)
	}
}

// Local records that a result or item is no longer remote, because it was pulled, has failed or was freed. x is the
// item, or nil for a result. remoteResult means that another result is still remote. If nothing is remote any more,
// Local drops the lineage and returns it, and the caller must release its refs.
func (t *Task) Local(x *Item, remoteResult bool) (dropped Lineage, ok bool) {
	if x != nil {
		t.stepItem(x, itemLocal)
	}
	if remoteResult || t.nonLocalItems > 0 {
		return Lineage{}, false
	}
	return t.release()
}

// Loss describes a result or item whose bytes are lost.
type Loss struct {
	// Item is the lost item, or nil if a result is lost.
	Item *Item
	// Cause is the error of an item that is not yielded again. It must not be nil.
	Cause *mobulav1.ErrorValue
	// MaxRetries is the task's limit of retries; -1 means no limit.
	MaxRetries int32
	// Stream means that the task is a stream.
	Stream bool
	// Runnable means that the task could run now. Its job and its template are usable, and so is its actor or a
	// replacement.
	Runnable bool
	// Running means that the latest run has not finished.
	Running bool
	// Retried, Done and Stopped describe the original task: it had several attempts, it has finished, and it was
	// cancelled or timed out.
	Retried, Done, Stopped bool
}

// Recovery is the decision about a lost result or item.
type Recovery uint8

const (
	// Reconstruct means that the task is Due. A lost item is Awaited.
	Reconstruct Recovery = iota + 1
	// AwaitRun means that the item is Awaited, because its stream is still running.
	AwaitRun
	// FailRetriesExhausted means that the object fails, because its task has no retries left.
	FailRetriesExhausted
	// FailLineageEvicted means that the object fails, because its task could run again but has no lineage.
	FailLineageEvicted
	// Fail means that the object fails for a reason other than these two limits.
	Fail
)

// Lost records that the bytes of a result or item are lost. If the object is to fail, the caller must resolve it and
// then call Local.
func (t *Task) Lost(l Loss) Recovery {
	decision := t.recovery(l)
	if decision == Reconstruct {
		t.step(resultLost)
	}
	if l.Item != nil && (decision == Reconstruct || decision == AwaitRun) {
		l.Item.cause = l.Cause
		t.stepItem(l.Item, itemLost)
	}
	return decision
}

func (t *Task) recovery(l Loss) Recovery {
	retained := t.state.hasLineage()
	busy := l.Stream && t.reconstruction != nil // two runs of a stream must not overlap
	switch {
	case retained && t.lineage.Retries != 0 && l.Runnable && !busy:
		return Reconstruct
	case l.Item != nil && l.Running:
		return AwaitRun
	case retained && t.lineage.Retries == 0, l.MaxRetries == 0 && l.Retried:
		return FailRetriesExhausted
	case !retained && l.MaxRetries != 0 && l.Done && !l.Stopped:
		return FailLineageEvicted
	default:
		return Fail
	}
}

// Resubmit starts a reconstruction of a task that is Due, and uses up one retry. record is the caller's record of the
// new run. Resubmit returns the lineage, whose Attempt is the number of that run.
func (t *Task) Resubmit(record any) Lineage {
	t.step(resubmitted)
	t.reconstruction = record
	if t.lineage.Attempt++; t.lineage.Retries > 0 {
		t.lineage.Retries--
	}
	return t.lineage
}

// step applies an event to the task, and returns the state before the event.
func (t *Task) step(on event) (from State) {
	if from = t.job.step(&t.state, on); from != t.state {
		t.job.track(t)
	}
	return from
}

// retain stores the lineage of a task that has none, and charges it to the budget.
func (t *Task) retain(l Lineage) {
	t.step(lineageNeeded)
	l.Refs = slices.Clone(l.Refs)
	t.job.retentions++
	t.lineage, t.order = l, t.job.retentions
	t.job.specBytes += len(l.Spec)
	if l.Actor != nil {
		l.Actor.calls++
	}
}

// release records that no result is remote. If the task loses its lineage by that, release refunds the lineage and
// returns it.
func (t *Task) release() (dropped Lineage, ok bool) {
	if from := t.step(lineageUnneeded); !from.hasLineage() || t.state.hasLineage() {
		return Lineage{}, false
	}
	dropped, t.lineage, t.order = t.lineage, Lineage{}, 0
	t.job.specBytes -= len(dropped.Spec)
	if dropped.Actor != nil {
		dropped.Actor.calls--
	}
	return dropped, true
}
