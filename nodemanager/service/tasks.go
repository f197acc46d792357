package service

import (
	"cmp"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// taskTable follows a task from its submission until it has finished: it enters the results, holds the arguments, and
// passes the task to the lifecycle machine, to its actor or to a peer. It also cancels tasks and enforces their
// deadlines.
//
// Invariants:
//   - finish is called exactly once for every task that enter has accepted. It returns all that the task took: the
//     holds on its arguments, its share of the job's budget, and its use of the template.
//   - Every result is resolved, to a value or to an error, before finish is called.
type taskTable struct {
	*shared
	loop      *eventLoop
	running   *runningTasks
	history   *taskHistory
	activity  *activityRecorder
	jobs      *jobTable
	objects   *objectTable
	envs      *envBuilder
	templates *templateTable

	actors         actorSubmitter
	remote         remoteResults
	reconstruction lineageRetainer
	spillback      taskForwarder
	lineageRecords lineageRecorder

	children map[uint64]family     // the unfinished tasks, by the handle of the task that submitted them
	paused   map[*task]*time.Timer // tasks that wait before their retry

	scratchValue mobulav1.Value // is reused, so that arguments need no allocation
}

// actorSubmitter takes the tasks that create or call an actor.
type actorSubmitter interface {
	call(s *session, t *task, m *mobulav1.Submit)
	create(t *task)
	failBeforeStart(t *task, e *mobulav1.ErrorValue)
}

// remoteResults handles the arguments and results of a task that involve other nodes.
type remoteResults interface {
	adoptResult(t *task, index uint32, o *ownership.Object) bool
	count() int
	get(key id.Object) *remoteObject
	requestFromOwner(o *ownership.Object)
	returnResult(t *task, o *ownership.Object, failure []byte) bool
}

// lineageRetainer is told of a finishing task while its spec still exists, so that it can retain the lineage.
type lineageRetainer interface {
	taskFailed(t *task, encoded []byte)
	taskFinished(t *task)
}

// taskForwarder may forward a task before it is queued on this node. Each method reports whether it did.
type taskForwarder interface {
	forwardByPreference(t *task) bool
	forwardBySpread(t *task) bool
}

// lineageRecorder is told of a finishing task that this node owns for a remote job, while its spec still exists.
type lineageRecorder interface {
	taskFinished(t *task)
	taskRepeated(run *task)
	awaitCount(t *task)
}

// onSubmit accepts a task. If the spec cannot be run, the task's results resolve to an error. Only a protocol violation
// closes the session.
func (ts *taskTable) onSubmit(s *session, t *task, m *mobulav1.Submit) error {
	if err := s.spend(len(t.raw)); err != nil {
		return err
	}
	if m.GetSequence() != s.sequence+1 {
		return &wire.ProtocolError{Reason: fmt.Sprintf("submission %d after %d", m.GetSequence(), s.sequence)}
	}
	s.sequence++
	tid, err := id.FromBytes[id.Task](m.GetTaskId())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	tmpl := s.template(m.GetTemplate())
	if tmpl == nil {
		return &wire.ProtocolError{Reason: fmt.Sprintf("unknown template %d", m.GetTemplate())}
	}
	if name := m.GetName(); len(name) > ts.limits.name || !utf8.ValidString(name) {
		return &wire.ProtocolError{
			Reason: fmt.Sprintf("a task's name of %d bytes is not UTF-8 of at most %d bytes",
				len(name), ts.limits.name),
		}
	}
	// A stream is never shared, because its items would have to be sent again.
	if !tmpl.options.GetStreaming() && s.link == nil && ts.joinExisting(s, tid, tmpl, m) {
		return nil
	}
	t.begin(tid, tmpl, s, ts.loop.now())
	t.first.CallSite, t.parent = m.GetCallSite(), ts.parentOf(s, m.GetParent())
	if s.worker != nil {
		t.OutlivesDriver = s.worker.submitsForDetached(ts.parentTask(t.parent), m.GetParent())
	} else if s.link != nil {
		t.OutlivesDriver = m.GetOutlivesDriver()
	}
	if tmpl.options.GetStreaming() {
		t.extend().Stream = &lifecycle.Stream{Sequence: m.GetSequence(), Reader: s.caller()}
		if hasNoReader(t) {
			t.Stream().Reader = lifecycle.Caller{}
			ts.lifecycle.Read(&t.Task, lifecycle.ReadAll)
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
func (ts *taskTable) parentOf(s *session, handle uint64) uint64 {
	if p := ts.running.get(handle); p == nil || s.worker == nil || p.worker() != s.worker {
		return 0
	}
	return handle
}

// parentTask returns the task with that handle, or nil.
func (ts *taskTable) parentTask(handle uint64) *lifecycle.Task {
	if p := ts.running.get(handle); p != nil {
		return &p.Task
	}
	return nil
}

// resetSubmit clears a message, and keeps the capacity of its lists.
func resetSubmit(m *mobulav1.Submit) {
	refs, keywords := m.RefArgs[:0], m.Keywords[:0]
	*m = mobulav1.Submit{}
	m.RefArgs, m.Keywords = refs, keywords
}

// joinExisting is for a task that its parent submits again in a retry. If the earlier task is joinable, the session
// gets its results and joinExisting returns true.
func (ts *taskTable) joinExisting(s *session, tid id.Task, tmpl *template, m *mobulav1.Submit) bool {
	existing := ts.dir.Lookup(tid.Object(0))
	if existing == nil {
		return false
	}
	t, ok := existing.Producer.(*task)
	if !ok || t.tmpl.returns != tmpl.returns || !t.joinable() {
		return false // enter replaces the earlier task's objects.
	}
	for o := range t.results {
		ts.dir.Hold(o, s.id)
		ts.dir.Subscribe(o, s.id, m.GetSequence(), false)
	}
	if t.mark() != nil && !t.Done() {
		ts.adopt(t, s, m.GetParent())
	}
	return true
}

// enter adds the results of a task to the directory. The submitter holds each result and is subscribed to it.
func (ts *taskTable) enter(s *session, t *task, sequence uint64) error {
	if extra := int(t.tmpl.returns) - 1; extra > 0 {
		t.extend().more = make([]ownership.Object, extra)
	}
	for o := range t.results {
		o.Producer, o.CallSite = t, t.first.CallSite
	}
	tid, index := t.id(), uint32(0)
	for o := range t.results {
		if old := ts.dir.Lookup(tid.Object(index)); old != nil && ts.remote.adoptResult(t, index, old) {
			o = old
		} else if err := ts.replace(old, o, tid.Object(index)); err != nil {
			ts.abort(t)
			return &wire.ProtocolError{Reason: err.Error()}
		}
		ts.dir.Hold(o, s.id)
		ts.dir.Subscribe(o, s.id, sequence, false)
		index++
	}
	t.tmpl.job.charge(len(t.raw))
	t.tmpl.job.count(t, 1)
	ts.activity.onEntered(t)
	ts.templates.retain(t.tmpl)
	if s.link != nil {
		s.link.take(t.tmpl)
	}
	if s.worker != nil {
		ts.linkToParent(t, s.worker)
	}
	return nil
}

// replace adds an object to the directory. If old is not nil, it is the object that an earlier attempt of the parent
// created with the same id, and its holds move to the new object.
func (ts *taskTable) replace(old, o *ownership.Object, oid id.Object) error {
	if old != nil {
		ts.dir.Supersede(old)
	}
	if err := ts.dir.Create(o, oid); err != nil {
		return err
	}
	if old != nil {
		ts.dir.MoveHolds(old, o)
		o.SharedAcrossJobs = old.SharedAcrossJobs // Some of those holds may belong to other jobs.
	}
	return nil
}

// abort fails the results that were entered before the submission turned out to violate the protocol.
func (ts *taskTable) abort(t *task) {
	e := failedValue(ts.encodeError(t, t.invalid("the submission violates the protocol")))
	for o := range t.results {
		if o.Live() {
			ts.objects.resolve(o, e)
		}
	}
}

// start holds a task's arguments, and passes the task to the scheduler or to its actor.
func (ts *taskTable) start(s *session, t *task, m *mobulav1.Submit) {
	if m.GetName() != "" {
		t.extend().name = strings.Clone(m.GetName()) // The history must not keep the whole spec alive.
	}
	if t.tmpl.refused != nil {
		ts.fail(t, t.tmpl.refused)
		return
	}
	if j := t.tmpl.job; j.Driverless() && !t.OutlivesDriver &&
		t.tmpl.kind != mobulav1.TemplateKind_TEMPLATE_KIND_METHOD && !t.Spec.Class.Detached {
		ts.fail(t, j.ExitError())
		return
	}
	if t.parent == 0 && t.submittedByDeadActor(m.GetParent()) {
		ts.fail(t, &mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_CANCELLED,
			Message:   t.tmpl.name + " was not started, because the actor that has submitted it had died",
			Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		})
		return
	}
	if e := ts.holdArgs(s, t, m); e != nil {
		ts.fail(t, e)
		return
	}
	if m.GetTimeoutNs() > 0 {
		t.extend().Deadline = ts.loop.now() + m.GetTimeoutNs()
		ts.setDeadline(t, time.Duration(m.GetTimeoutNs()))
	}
	if e := ts.envs.await(t); e != nil && t.tmpl.kind != mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		ts.fail(t, e)
		return
	} else if e != nil {
		ts.actors.failBeforeStart(t, e)
		return
	}
	switch t.tmpl.kind {
	case mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR:
		if s.link != nil {
			t.SetAttempt(m.GetIncarnation())
		}
		if m.GetSpared() > 0 && (s.link != nil || s.conn == nil) {
			t.extend().UncountedRestarts = m.GetSpared()
		}
		ts.actors.create(t)
	case mobulav1.TemplateKind_TEMPLATE_KIND_METHOD:
		ts.actors.call(s, t, m)
	default:
		if s.link != nil && m.GetAttempts() != nil {
			ts.lifecycle.Routing().Arrived(&t.Task, m.GetAttempts())
		}
		ts.schedule(t)
	}
}

// holdArgs holds the objects that the arguments name or contain, and counts the arguments that are not ready.
func (ts *taskTable) holdArgs(s *session, t *task, m *mobulav1.Submit) *mobulav1.ErrorValue {
	args := &ts.scratchValue
	resetValue(args)
	if err := args.UnmarshalVTUnsafe(m.GetArgs()); err != nil {
		return t.invalid("arguments cannot be read: " + err.Error())
	}
	packed := args.GetRefs()
	if count := len(m.RefArgs) + len(packed)/id.ObjectSize; count > 0 {
		t.refs = make([]*ownership.Object, 0, count)
	}
	for _, r := range m.RefArgs {
		oid, err := id.ObjectFromBytes(r.GetObjectId())
		if err != nil {
			return t.invalid(err.Error())
		}
		o := ts.objects.find(s, oid, true)
		if o == nil {
			return t.unknownArg(oid)
		}
		ts.dir.Retain(o)
		t.refs = append(t.refs, o)
		t.Args++
		if s.link == nil {
			ts.remote.requestFromOwner(o)
		}
		if ts.dir.Wait(o, t) {
			t.Await()
		} else if o.Value().Failed {
			t.ArgFailed = true
		}
	}
	if len(packed) == 0 {
		return nil
	}
	inside, unknown, err := ts.objects.findAll(s, packed)
	if err != nil {
		return t.invalid(err.Error())
	}
	for _, o := range inside {
		ts.dir.Retain(o)
	}
	if t.refs = append(t.refs, inside...); unknown != nil {
		return t.unknownArg(*unknown)
	}
	return nil
}

// schedule forwards a task to a peer if spreading or a preference asks for that. Otherwise it queues the task on this
// node.
func (ts *taskTable) schedule(t *task) {
	if t.tmpl.routing.spread && !t.tmpl.routing.undecided && ts.spillback.forwardBySpread(t) ||
		t.Missing() == 0 && ts.spillback.forwardByPreference(t) {
		return
	}
	ts.lifecycle.Schedule(&t.Task, ts.loop.now())
	ts.loop.applyLifecycleEffects()
}

// finish releases what a finished task holds, and its share of the job's budget. last is the task's last executor, or
// nil. ran is how many nanoseconds the task ran there, or 0 if it did not run to completion.
func (ts *taskTable) finish(t *task, last *lifecycle.Executor, ran int64) {
	ts.history.add(t, last, ran)
	ts.activity.onFinished(t)
	ts.reconstruction.taskFinished(t)
	if ts.cfg.Network != nil && !t.forwardedHere() && t.tmpl.job.mayOutliveNode(t) {
		ts.lineageRecords.taskFinished(t)
	}
	t.stopTimer()
	if len(ts.paused) > 0 {
		ts.endPause(t)
	}
	for _, o := range t.refs {
		ts.dir.Drop(o)
	}
	if t.Extra != nil {
		t.extend().dropCollected(ts.dir)
	}
	if t.parent != 0 {
		ts.unlinkFromParent(t)
	}
	t.tmpl.job.count(t, -1)
	if t.from.link != nil {
		t.from.link.give(t.tmpl)
	}
	t.tmpl.job.refund(len(t.raw))
	t.refs, t.raw = nil, nil
	ts.templates.release(t.tmpl)
	ts.jobs.resumeCredit(t.tmpl.job)
	if a := t.actor(); a != nil && t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		ts.dir.Drop(a.handle) // The call held the actor.
	}
}

// fail fails a task that is not running.
func (ts *taskTable) fail(t *task, e *mobulav1.ErrorValue) {
	ts.lifecycle.Fail(&t.Task, e, ts.loop.now())
	ts.loop.applyLifecycleEffects()
}

// setDeadline makes the task expire after d.
func (ts *taskTable) setDeadline(t *task, d time.Duration) {
	t.startTimer(d, func() {
		ts.loop.locked(func() { ts.expire(t) })
	})
}

// expire stops a task whose deadline has passed.
func (ts *taskTable) expire(t *task) {
	ts.lifecycle.Expire(&t.Task, ts.loop.now())
	ts.loop.applyLifecycleEffects()
}

// onFailed resolves all results of a failed task to its error, and finishes the task.
func (ts *taskTable) onFailed(t *task, e lifecycle.Effect) {
	why := e.Error
	if why == nil {
		why = t.argFailedError()
	}
	encoded := ts.encodeError(t, withMissingDirectory(t, withUsedRetries(t, why)))
	for o := range t.results {
		if !ts.remote.returnResult(t, o, encoded) {
			ts.objects.resolve(o, failedValueWithParts(ts.dir, t, why, encoded))
		}
	}
	ts.reconstruction.taskFailed(t, encoded)
	ts.finish(t, e.Executor, e.Ran)
	if a := t.Actor(); a != nil && t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		ts.lifecycle.CreationFailed(a, errorvalue.Decode(encoded), ts.loop.now())
	}
}

// encodeError adds what the node knows about a task to an error, and encodes the error. The error that it is given says
// only whether the last attempt ran. If an earlier attempt ran, the encoded error says that the task may have executed.
func (ts *taskTable) encodeError(t *task, e *mobulav1.ErrorValue) []byte {
	d := proto.CloneOf(e)
	if x := d.GetExecution(); x == mobulav1.Execution_EXECUTION_UNSPECIFIED ||
		x == mobulav1.Execution_EXECUTION_NOT_EXECUTED {
		d.Execution = mobulav1.Execution_EXECUTION_NOT_EXECUTED
		if t.HasRunHere() && !t.isForwardedCreation() && !t.extras().returned && !isPeerCall(t) {
			d.Execution = mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED
		}
	}
	d.Function, d.TaskId = t.tmpl.name, t.idBytes()
	if d.GetNode() == "" { // Otherwise the error came from that node.
		d.Node = ts.id.String()
	}
	if d.Attempt == 0 && d.GetExecution() != mobulav1.Execution_EXECUTION_NOT_EXECUTED {
		d.Attempt = t.Attempt()
	}
	if d.GetCallSite() == "" {
		d.CallSite = t.from.callSite(t.first.CallSite)
	}
	if d.SizeVT() > errorMax { // Drop the fields that explain least.
		d.Chain, d.Cause, d.Stack = nil, nil, ""
	}
	return errorvalue.Encode(d)
}

// isForwardedCreation reports whether a task is the constructor that an actor's owner has sent to this node. Its errors
// say only whether it ran here, even if it starts a later incarnation, because the owner must be able to tell that this
// node has declined it.
func (t *task) isForwardedCreation() bool {
	return t.forwardedHere() && t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR &&
		(t.actor() == nil || t.actor().creation == t)
}

// isPeerCall reports whether a task is a call from another node. Its errors say only whether this attempt ran, because
// the caller's node knows the earlier attempts.
func isPeerCall(t *task) bool {
	return t.forwardedHere() && t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD
}

// errorMax is the largest size of an encoded error. The error must fit into a frame together with the frame's other
// fields.
const errorMax = 512 << 10

// resubmit submits a task again through an internal session. attempt is the number of the new attempt, unless the spec
// counts later ones, or of the actor's new incarnation. It returns nil if the spec cannot be decoded or its results
// cannot be entered.
func (ts *taskTable) resubmit(s *session, tmpl *template, spec []byte, attempt uint32) *task {
	m := new(mobulav1.Submit)
	if m.UnmarshalVT(spec) != nil || len(m.GetTaskId()) != id.TaskSize {
		return nil
	}
	t := &task{raw: spec}
	t.begin(id.Task(m.GetTaskId()), tmpl, s, ts.loop.now())
	t.OutlivesDriver = m.GetOutlivesDriver() || tmpl.job.Driverless()
	if t.SetAttempt(max(attempt,
		m.GetAttempts().GetAttempt()+1)); tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION &&
		t.MaxRetries() > 0 {
		t.SetRetries(cmp.Or(m.GetAttempts().GetRetries(), t.MaxRetries()) - 1) // A task without a retry has no record.
	}
	if ts.enter(s, t, 0) != nil {
		return nil
	}
	if tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION && t.MaxRetries() >= 0 {
		ts.lineageRecords.awaitCount(t) // The same event calls countReplay.
	}
	m.TimeoutNs = 0
	ts.start(s, t, m)
	return t
}

// pause delays the retry of a task.
func (ts *taskTable) pause(t *task, d time.Duration) {
	attempt := t.Attempt()
	ts.paused[t] = time.AfterFunc(d, func() {
		ts.loop.locked(func() {
			if ts.paused[t] == nil || t.Attempt() != attempt && t.PausedUntil() != 0 {
				return // The task has finished meanwhile, or has begun a later pause.
			}
			delete(ts.paused, t)
			ts.lifecycle.Resume(&t.Task, ts.loop.now())
			ts.loop.applyLifecycleEffects()
		})
	})
}

// endPause stops the pause timer of a finished task.
func (ts *taskTable) endPause(t *task) {
	if timer := ts.paused[t]; timer != nil {
		timer.Stop()
		delete(ts.paused, t)
	}
}
