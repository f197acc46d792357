package kernel

import (
	"bytes"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// Task is the node's record of one submission. It lives until the task has finished and nobody holds its results. There
// may be millions of tasks, so fields that few tasks need are in Extras, and a test limits the record's size.
type Task struct {
	lifecycle.Task
	// First is the object of result 0. It is stored in place, because nearly all tasks have one result.
	First ownership.Object

	Template *Template
	From     *Session            // the submitter; it may have closed
	Raw      []byte              // the task's spec: the payload of its Submit frame
	Refs     []*ownership.Object // the objects that the spec names; the first Args of them are arguments

	Parent    uint64 // the handle of the running task that has submitted this task, or 0
	Submitted int64  // on the node's clock
}

// Begin sets the fields that every new task needs.
func (t *Task) Begin(tid id.Task, tmpl *Template, from *Session, now int64) {
	t.First.ID, t.Template, t.From, t.Submitted = tid.Object(0), tmpl, from, now
	t.Sched.Record = t
	t.Init(&tmpl.Lifecycle)
}

// ID returns the task's id.
func (t *Task) ID() id.Task { return t.First.ID.Task() }

// IDBytes returns the task's id for a message. The caller must not keep the slice.
func (t *Task) IDBytes() []byte { return t.First.ID[:id.TaskSize] }

// CompareTasks orders tasks by their ids.
func CompareTasks(a, b *Task) int { return bytes.Compare(a.IDBytes(), b.IDBytes()) }

// DisplayName returns the name that the user gave the task, or an empty string.
func (t *Task) DisplayName() string {
	if t.Extra != nil && t.Extend().Name != "" {
		return t.Extend().Name
	}
	return t.Template.Options.GetName()
}

// describeOrigin names a task and its call site, as the subject of a sentence.
func (t *Task) describeOrigin() string {
	if site := t.From.CallSite(t.First.CallSite); site != "" {
		return t.Template.Name + ", submitted at " + site + ","
	}
	return t.Template.Name
}

// Target returns the actor that the task creates or calls, or nil.
func (t *Task) Target() *Actor { return ActorOf(t.Actor()) }

// FailedArg returns the first argument whose value is an error, or nil.
func (t *Task) FailedArg() *ownership.Object {
	for _, o := range t.Refs[:t.Args] {
		if v := o.Value(); v != nil && v.Failed {
			return o
		}
	}
	return nil
}

// ForwardedHere reports whether a peer owns the task, and has forwarded it to this node.
func (t *Task) ForwardedHere() bool { return t.From.Link != nil }

// CountedByPeer reports whether a peer has sent this run of a task, and so counts its attempts. That is not so for a
// reconstruction.
func (t *Task) CountedByPeer() bool { return t.ForwardedHere() && t.Original() == t }

// MoveTo makes a session the submitter of an actor's first constructor, and so the actor's owner.
func (t *Task) MoveTo(s *Session) {
	if t.Done() {
		t.From = s
		return
	}
	t.Template.Job.Count(t, -1)
	t.From = s
	t.Template.Job.Count(t, 1)
}

// Worker returns the worker that has the task. It returns nil if the task is queued, finished or forwarded.
func (t *Task) Worker() *Worker {
	if x := t.Executor(); x != nil && LinkBehind(x) == nil {
		return WorkerBehind(x)
	}
	return nil
}

// ForwardedTo returns the link to the peer that has the task, or nil.
func (t *Task) ForwardedTo() *Link {
	if x := t.Executor(); x != nil {
		return LinkBehind(x)
	}
	return nil
}

// BeginRun records the number by which the executor knows the task: a handle for a worker, or a sequence number for a
// peer.
func (t *Task) BeginRun(number uint64) { t.Run = number }

// EndRun notes that the task's worker no longer has it.
func (t *Task) EndRun() { t.Run = 0 }

// PendingRun is an attempt of a task that has been assigned to a worker but not yet sent.
type PendingRun struct {
	Task     *Task
	Executor *lifecycle.Executor
	Attempt  uint32
}

// PendingRunOf returns the current attempt of a task that has been assigned to a worker.
func PendingRunOf(t *Task) PendingRun {
	return PendingRun{Task: t, Executor: t.Executor(), Attempt: t.Attempt()}
}

// Valid reports whether the attempt should still be sent to that worker.
func (r PendingRun) Valid() bool {
	return r.Task.Executor() == r.Executor && r.Task.Run == 0 && r.Task.Attempt() == r.Attempt && !r.Task.Done()
}
