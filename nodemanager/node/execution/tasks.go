package execution

import (
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/node/observation"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// TaskTable follows a task from its submission until it has finished: it enters the results, holds the arguments, and
// passes the task to the lifecycle machine, to its actor or to a peer. It also cancels tasks and enforces their
// deadlines.
//
// Invariants:
//   - finishWith is called exactly once for every task that enter has accepted. It returns all that the task took: the
//     holds on its arguments, its share of the job's budget, and its use of the template.
//   - Every result is resolved, to a value or to an error, before finishWith is called.
type TaskTable struct {
	*kernel.Shared
	running   *kernel.RunningTasks
	history   *observation.TaskHistory
	activity  *observation.ActivityRecorder
	jobs      *kernel.JobTable
	objects   *objects.Table
	envs      *workers.EnvBuilder
	templates *TemplateTable

	actors *ActorTable

	children map[uint64]family            // the unfinished tasks, by the handle of the task that submitted them
	paused   map[*kernel.Task]*time.Timer // tasks that wait before their retry

	scratchValue mobulav1.Value // is reused, so that arguments need no allocation
}

// OnSubmit accepts a task. If the spec cannot be run, the task's results resolve to an error. Only a protocol violation
// closes the session.
func (ts *TaskTable) OnSubmit(s *kernel.Session, t *kernel.Task, m *mobulav1.Submit) error {
	if err := s.Spend(len(t.Raw)); err != nil {
		return err
	}
	if m.GetSequence() != s.Sequence+1 {
		return &wire.ProtocolError{Reason: fmt.Sprintf("submission %d after %d", m.GetSequence(), s.Sequence)}
	}
	s.Sequence++
	tid, err := id.FromBytes[id.Task](m.GetTaskId())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	tmpl := s.Template(m.GetTemplate())
	if tmpl == nil {
		return &wire.ProtocolError{Reason: fmt.Sprintf("unknown template %d", m.GetTemplate())}
	}
	if name := m.GetName(); len(name) > ts.Limits.Name || !utf8.ValidString(name) {
		return &wire.ProtocolError{
			Reason: fmt.Sprintf("a task's name of %d bytes is not UTF-8 of at most %d bytes",
				len(name), ts.Limits.Name),
		}
	}
	// A stream is never shared, because its items would have to be sent again.
	if !tmpl.Options.GetStreaming() && mayJoinTasks(s) && ts.joinExisting(s, tid, tmpl, m) {
		return nil
	}
	if s.Link != nil && tmpl.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		ts.Cluster.Actors.Arriving(tid, m.GetIncarnation())
	}
	t.Begin(tid, tmpl, s, ts.Loop.Now())
	t.First.CallSite, t.Parent = m.GetCallSite(), ts.parentOf(s, m.GetParent())
	if s.Worker != nil {
		t.OutlivesDriver = submitsForDetached(s.Worker, ts.parentTask(t.Parent), m.GetParent())
	} else if knowsWhatOutlivesDriver(s) {
		t.OutlivesDriver = m.GetOutlivesDriver()
	}
	if m.GetMustCommit() && s.Link != nil && tmpl.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION {
		t.NoteForwardedAttempt(m)
	}
	if tmpl.Options.GetStreaming() {
		t.Extend().Stream = &lifecycle.Stream{Sequence: m.GetSequence(), Reader: s.Caller()}
		if hasNoReader(t) {
			t.Stream().Reader = lifecycle.Caller{}
			ts.Lifecycle.Read(&t.Task, lifecycle.ReadAll)
		}
	}
	if err := ts.enter(s, t, m.GetSequence()); err != nil {
		return err
	}
	ts.start(s, t, m)
	return nil
}

// parentOf checks the handle that a session names as a task's parent. It returns 0 unless the session's worker has that
// task now. So a parent is always older than its children, and parents form no cycle.
func (ts *TaskTable) parentOf(s *kernel.Session, handle uint64) uint64 {
	if p := ts.running.Get(handle); p == nil || s.Worker == nil || p.Worker() != s.Worker {
		return 0
	}
	return handle
}

// parentTask returns the task with that handle, or nil.
func (ts *TaskTable) parentTask(handle uint64) *lifecycle.Task {
	if p := ts.running.Get(handle); p != nil {
		return &p.Task
	}
	return nil
}

// ResetSubmit clears a message, and keeps the capacity of its lists.
func ResetSubmit(m *mobulav1.Submit) {
	refs, keywords := m.RefArgs[:0], m.Keywords[:0]
	*m = mobulav1.Submit{}
	m.RefArgs, m.Keywords = refs, keywords
}

// joinExisting is for a task that its parent submits again in a retry. If the earlier task is joinable, the session
// gets its results and joinExisting returns true.
func (ts *TaskTable) joinExisting(s *kernel.Session, tid id.Task, tmpl *kernel.Template, m *mobulav1.Submit) bool {
	existing := ts.Dir.Lookup(tid.Object(0))
	if existing == nil {
		return false
	}
	t, ok := existing.Producer.(*kernel.Task)
	if !ok || t.Template.Returns != tmpl.Returns || !t.Joinable() {
		return false // enter replaces the earlier task's objects.
	}
	for o := range t.Results {
		ts.Dir.Hold(o, s.ID)
		ts.Dir.Subscribe(o, s.ID, m.GetSequence(), false)
	}
	if t.Mark() != nil && !t.Done() {
		ts.adopt(t, s, m.GetParent())
	}
	return true
}

// enter adds the results of a task to the directory. The submitter holds each result and is subscribed to it.
func (ts *TaskTable) enter(s *kernel.Session, t *kernel.Task, sequence uint64) error {
	if extra := int(t.Template.Returns) - 1; extra > 0 {
		t.Extend().More = make([]ownership.Object, extra)
	}
	for o := range t.Results {
		o.Producer, o.CallSite = t, t.First.CallSite
	}
	tid, index := t.ID(), uint32(0)
	for o := range t.Results {
		if old := ts.Dir.Lookup(tid.Object(index)); old != nil && ts.Cluster.Tasks.AdoptResult(t, index, old) {
			o = old
		} else if err := ts.replace(old, o, tid.Object(index)); err != nil {
			ts.abort(t)
			return &wire.ProtocolError{Reason: err.Error()}
		}
		ts.Dir.Hold(o, s.ID)
		ts.Dir.Subscribe(o, s.ID, sequence, false)
		index++
	}
	t.Template.Job.Charge(len(t.Raw))
	t.Template.Job.Count(t, 1)
	ts.activity.OnEntered(t)
	ts.templates.Retain(t.Template)
	if t.ForwardedHere() {
		ts.Cluster.Tasks.Entered(t)
	}
	if s.Worker != nil {
		ts.linkToParent(t, s.Worker)
	}
	return nil
}

// replace adds an object to the directory. If old is not nil, it is the object that an earlier attempt of the parent
// created with the same id, and its holds move to the new object.
func (ts *TaskTable) replace(old, o *ownership.Object, oid id.Object) error {
	if old != nil {
		ts.Dir.Supersede(old)
	}
	if err := ts.Dir.Create(o, oid); err != nil {
		return err
	}
	if old != nil {
		ts.Dir.MoveHolds(old, o)
		ts.Cluster.Objects.Replaced(old, o)
		o.SharedAcrossJobs = old.SharedAcrossJobs // Some of those holds may belong to other jobs.
	}
	return nil
}

// abort fails the results that were entered before the submission turned out to violate the protocol.
func (ts *TaskTable) abort(t *kernel.Task) {
	e := objects.FailedValue(ts.encodeError(t, invalidSpec("the submission violates the protocol")))
	for o := range t.Results {
		if o.Live() {
			ts.objects.Resolve(o, e)
		}
	}
}

// start holds a task's arguments, and passes the task to the scheduler or to its actor.
func (ts *TaskTable) start(s *kernel.Session, t *kernel.Task, m *mobulav1.Submit) {
	if m.GetName() != "" {
		t.Extend().Name = strings.Clone(m.GetName()) // The history must not keep the whole spec alive.
	}
	if t.Template.Refused != nil && !resumesState(t) {
		ts.Fail(t, t.Template.Refused)
		return
	}
	if j := t.Template.Job; j.Driverless() && !t.OutlivesDriver &&
		t.Template.Kind != mobulav1.TemplateKind_TEMPLATE_KIND_METHOD && !t.Spec.Class.Detached {
		ts.Fail(t, j.ExitError())
		return
	}
	if t.Parent == 0 && submittedByDeadActor(t, m.GetParent()) {
		ts.Fail(t, &mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_CANCELLED,
			Message:   t.Template.Name + " was not started, because the actor that has submitted it had died",
			Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		})
		return
	}
	if e := ts.holdArgs(s, t, m); e != nil {
		ts.Fail(t, e)
		return
	}
	if m.GetTimeoutNs() > 0 {
		t.Extend().Deadline = ts.Loop.Now() + m.GetTimeoutNs()
		ts.setDeadline(t, time.Duration(m.GetTimeoutNs()))
	}
	if t.Template.Refused != nil {
		ts.actors.failBeforeStart(t, t.Template.Refused)
		return
	}
	if e := ts.envs.Await(t); e != nil && t.Template.Kind != mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		ts.Fail(t, e)
		return
	} else if e != nil {
		ts.actors.failBeforeStart(t, e)
		return
	}
	switch t.Template.Kind {
	case mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR:
		if countsItsOwnAttempts(s) {
			t.SetAttempt(m.GetIncarnation())
		}
		if m.GetSpared() > 0 && (countsItsOwnAttempts(s) || s.Conn == nil) {
			t.Extend().UncountedRestarts = m.GetSpared()
		}
		ts.actors.create(t)
	case mobulav1.TemplateKind_TEMPLATE_KIND_METHOD:
		ts.actors.call(s, t, m)
	default:
		if countsItsOwnAttempts(s) && m.GetAttempts() != nil {
			ts.Lifecycle.Routing().Arrived(&t.Task, m.GetAttempts())
		}
		ts.Schedule(t)
	}
}

// holdArgs holds the objects that the arguments name or contain, and counts the arguments that are not ready.
func (ts *TaskTable) holdArgs(s *kernel.Session, t *kernel.Task, m *mobulav1.Submit) *mobulav1.ErrorValue {
	args := &ts.scratchValue
	kernel.ResetValue(args)
	if err := args.UnmarshalVTUnsafe(m.GetArgs()); err != nil {
		return invalidSpec("arguments cannot be read: " + err.Error())
	}
	packed := args.GetRefs()
	if count := len(m.RefArgs) + len(packed)/id.ObjectSize; count > 0 {
		t.Refs = make([]*ownership.Object, 0, count)
	}
	for _, r := range m.RefArgs {
		oid, err := id.ObjectFromBytes(r.GetObjectId())
		if err != nil {
			return invalidSpec(err.Error())
		}
		o := ts.objects.Find(s, oid, true)
		if o == nil {
			return unknownArgument(t, oid)
		}
		ts.Dir.Retain(o)
		t.Refs = append(t.Refs, o)
		t.Args++
		if !sendsArgumentsItself(s) {
			ts.Cluster.Objects.Request(o)
		}
		if ts.Dir.Wait(o, t) {
			t.Await()
		} else if o.Value().Failed {
			t.ArgFailed = true
		}
	}
	if len(packed) == 0 {
		return nil
	}
	inside, unknown, err := ts.objects.FindAll(s, packed)
	if err != nil {
		return invalidSpec(err.Error())
	}
	for _, o := range inside {
		ts.Dir.Retain(o)
	}
	if t.Refs = append(t.Refs, inside...); unknown != nil {
		return unknownArgument(t, *unknown)
	}
	return nil
}

// Schedule forwards a task to a peer if spreading or a preference asks for that. Otherwise it queues the task on this
// node.
func (ts *TaskTable) Schedule(t *kernel.Task) {
	if ts.Cluster.Tasks.Forward(t) {
		return
	}
	ts.Lifecycle.Schedule(&t.Task, ts.Loop.Now())
	ts.Loop.ApplyLifecycleEffects()
}

// OnArgReady records that an argument of a task has its outcome.
func (ts *TaskTable) OnArgReady(t *kernel.Task, v *ownership.Value) {
	failed := v != nil && v.Failed
	if failed || t.Missing() != 1 || !ts.Cluster.Tasks.ForwardReady(t) {
		ts.Lifecycle.ArgResolved(&t.Task, failed, ts.Loop.Now())
	}
	ts.Loop.ApplyLifecycleEffects()
}

// Finish releases what a finished task holds, and its share of the job's budget. last is the task's last executor, or
// nil. ran is how many nanoseconds the task ran there, or 0 if it did not run to completion.
func (ts *TaskTable) Finish(t *kernel.Task, last *lifecycle.Executor, ran int64) {
	ts.finishWith(t, last, ran, nil)
}

// finishWith is Finish for a task that may have failed with an encoded error.
func (ts *TaskTable) finishWith(t *kernel.Task, last *lifecycle.Executor, ran int64, failure []byte) {
	ts.history.Add(t, last, ran)
	ts.activity.OnFinished(t)
	ts.Cluster.Tasks.Finished(t, failure, ran)
	t.StopTimer()
	if len(ts.paused) > 0 {
		ts.endPause(t)
	}
	for _, o := range t.Refs {
		ts.Dir.Drop(o)
	}
	if t.Extra != nil {
		t.Extend().DropCollected(ts.Dir)
	}
	if t.Parent != 0 {
		ts.unlinkFromParent(t)
	}
	t.Template.Job.Count(t, -1)
	t.Template.Job.Refund(len(t.Raw))
	t.Refs, t.Raw = nil, nil
	ts.templates.Release(t.Template)
	ts.jobs.ResumeCredit(t.Template.Job)
	if a := t.Target(); a != nil && t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		a.DeathDelivered = a.DeathDelivered || a.State() == lifecycle.Dead && t.From != a.Job.Driver
		ts.Dir.Drop(a.Handle) // The call held the actor.
	}
}

// Fail fails a task that is not running.
func (ts *TaskTable) Fail(t *kernel.Task, e *mobulav1.ErrorValue) {
	ts.Lifecycle.Fail(&t.Task, e, ts.Loop.Now())
	ts.Loop.ApplyLifecycleEffects()
}

// setDeadline makes the task expire after d.
func (ts *TaskTable) setDeadline(t *kernel.Task, d time.Duration) {
	t.StartTimer(d, func() {
		ts.Loop.Locked(func() { ts.expire(t) })
	})
}

// expire stops a task whose deadline has passed.
func (ts *TaskTable) expire(t *kernel.Task) {
	ts.Lifecycle.Expire(&t.Task, ts.Loop.Now())
	ts.Loop.ApplyLifecycleEffects()
}

// OnFailed resolves all results of a failed task to its error, and finishes the task.
func (ts *TaskTable) OnFailed(t *kernel.Task, e lifecycle.Effect) {
	why := e.Error
	if t.OtherAttempt() != nil || t.MustCommit() {
		ts.Cluster.Tasks.AttemptFailed(t, e)
	}
	if why == nil {
		why = argFailedError(t)
	}
	encoded := ts.encodeError(t, withMissingDirectory(t, withUsedRetries(t, why)))
	if t.MustCommit() && ts.commitsFailure(t, e, why, encoded) {
		return
	}
	for o := range t.Results {
		if !ts.Cluster.Tasks.ReturnResult(t, o, encoded) {
			ts.objects.Resolve(o, failedValueWithParts(ts.Dir, t, why, encoded))
		}
	}
	ts.finishWith(t, e.Executor, e.Ran, encoded)
	if a := t.Actor(); a != nil && t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		death := errorvalue.Decode(encoded)
		ts.Cluster.Actors.CreationFailed(t.Target(), death)
		ts.Lifecycle.CreationFailed(a, death, ts.Loop.Now())
	}
}
