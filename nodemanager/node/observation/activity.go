package observation

import (
	"bytes"
	"cmp"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/machine"
	"github.com/mobula-dev/mobula/internal/redact"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/activity"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// failedAttemptsMax is how many failed attempts that were retried the node remembers, over all jobs.
const failedAttemptsMax = 1000

// ActivityRecorder records what the node's tasks do, in the ledger of nodemanager/pure/activity. It never changes how a
// task runs. For a task that succeeds, it allocates nothing and reads no clock. All of its methods need the node's
// lock.
//
// Invariants:
//   - A submission and its outcome are counted once, on the node to which a driver or a worker submitted the task.
//   - A task that the node itself submits again, to restart an actor or to reconstruct a result, counts as a retry.
//   - Run times and spans are recorded on the node whose worker ran the attempt.
type ActivityRecorder struct {
	*kernel.Shared
	running *kernel.RunningTasks
	history *TaskHistory

	epoch     int64 // the Unix time at which the node's clock began
	ledger    activity.Ledger
	arguments activity.Arguments
	attempts  activity.Ring[failedAttempt]
	returned  uint64 // the number of attempts that workers have returned
	// crashedConstructors holds the first constructors that were replaced by a restart. Their outcome is that of the
	// restart.
	crashedConstructors map[*kernel.Task]bool
}

// failedAttempt is an attempt that was retried.
type failedAttempt struct {
	task id.Task
	row  *mobulav1.TaskAttempt // never changed
}

func newActivityRecorder(sh *kernel.Shared, running *kernel.RunningTasks, history *TaskHistory) *ActivityRecorder {
	return &ActivityRecorder{
		Shared:              sh,
		running:             running,
		history:             history,
		epoch:               sh.Wall(0),
		arguments:           activity.NewArguments(),
		attempts:            activity.NewRing[failedAttempt](failedAttemptsMax),
		crashedConstructors: make(map[*kernel.Task]bool),
	}
}

// Now returns the Unix time of the current event.
func (ar *ActivityRecorder) Now() int64 { return ar.epoch + ar.Loop.Now() }

// submittedHere reports whether a driver or a worker of this node has submitted the task. That is not so for a
// forwarded or a repeated task.
func submittedHere(t *kernel.Task) bool { return !t.ForwardedHere() && !isRepeated(t) }

// isRepeated reports whether this node has submitted the task again: as a reconstruction, as a restart, or from a
// lineage record.
func isRepeated(t *kernel.Task) bool {
	return t.From.Conn == nil || t.Extra != nil && t.Original() != t ||
		t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR && t.Target() != nil && t.Target().Creation != t
}

// OnDriver opens the record of a job whose driver is on this node. It reads the driver's command line in the
// background, because the system may block that read.
func (ar *ActivityRecorder) OnDriver(j *kernel.Job, pid int32) {
	record := ar.ledger.Open(j.ID, j.Started)
	ar.Loop.GoBackground(func() {
		line := activity.Shorten(redact.URLs(machine.This().CommandLine(int(pid))), kernel.ActivityTextMax)
		ar.Loop.Lock()
		defer ar.Loop.Unlock()
		record.Entrypoint = line
	})
}

// OnJobEnded closes the record of a job.
func (ar *ActivityRecorder) OnJobEnded(j *kernel.Job) {
	if j.Transient() {
		ar.ledger.Forget(j.ID)
	} else {
		ar.ledger.Close(j.ID)
		ar.history.forgetExamples(&ar.ledger)
	}
}

// OnEntered counts a new task.
func (ar *ActivityRecorder) OnEntered(t *kernel.Task) {
	if f := ar.functionOf(t.Template); submittedHere(t) {
		f.Submitted(ar.Now())
	}
}

// functionOf returns the record that counts the tasks of a template.
func (ar *ActivityRecorder) functionOf(t *kernel.Template) *activity.Function {
	if t.Progress == nil {
		ar.attach(t)
	}
	return t.Progress
}

func (ar *ActivityRecorder) attach(t *kernel.Template) {
	t.CountIn(ar.ledger.Open(t.Job.ID, t.Job.Started).Function(activity.Shorten(t.Name, ar.Limits.Name), t.Kind))
	if t.Job.Ended() {
		ar.OnJobEnded(t.Job)
	}
}

// OnReturned records an attempt that a worker has returned. The task must still have its handle.
func (ar *ActivityRecorder) OnReturned(t *kernel.Task, w *kernel.Worker, runNs int64, failed bool) {
	runNs = max(1, min(runNs, ar.Loop.Now())) // No attempt is older than the node, whatever the worker reports.
	ar.returned++
	ar.functionOf(t.Template).Ran(runNs)
	ar.recordSpan(t, w, runNs, failed)
}

// OnWorkerExited records the attempts that a worker had begun when it exited.
func (ar *ActivityRecorder) OnWorkerExited(w *kernel.Worker) {
	for t := range w.BegunTasks {
		ar.recordSpan(t, w, max(1, ar.Now()-ar.BegunAt(t, w)), true)
	}
}

func (ar *ActivityRecorder) recordSpan(t *kernel.Task, w *kernel.Worker, runNs int64, failed bool) {
	if !t.Template.Options.GetNoTaskEvents() {
		ar.functionOf(t.Template).Record(activity.Attempt{
			Task:       t.ID(),
			Lane:       ar.LaneOf(t, w),
			Ended:      ar.Now(),
			RanNs:      runNs,
			Failed:     failed,
			Concurrent: isConcurrent(t),
		})
	}
}

// isConcurrent reports whether the task is a call of an actor that may run several calls at a time.
func isConcurrent(t *kernel.Task) bool {
	return t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD && t.Actor().Capacity() > 1
}

// LaneOf returns the row of the task stream in which a task that has a handle runs.
func (ar *ActivityRecorder) LaneOf(t *kernel.Task, w *kernel.Worker) *activity.Lane {
	number := ar.running.Slot(t.Run).Lane
	for int(number) >= len(w.Lanes) {
		w.Lanes = append(w.Lanes, nil)
	}
	if w.Lanes[number] == nil {
		w.Lanes[number] = &activity.Lane{Worker: w.ID, PID: w.PID(), Started: w.Started.UnixNano(), Number: number}
	}
	return w.Lanes[number]
}

// BegunAt estimates the Unix time at which a task began to run. Workers report only the end of a task.
func (ar *ActivityRecorder) BegunAt(t *kernel.Task, w *kernel.Worker) int64 {
	sent := ar.epoch + ar.running.Slot(t.Run).Sent
	if isConcurrent(t) && len(t.Actor().InFlight()) <= t.Actor().Capacity() {
		return sent
	}
	return min(max(sent, ar.LaneOf(t, w).LastEnd()), ar.Now())
}

// HasTurn reports whether it is the turn of a task that a worker has.
func HasTurn(t *kernel.Task) bool {
	if t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		return hasRoomInActor(t)
	}
	for head := range t.Worker().Sched.Heads {
		if kernel.TaskOf(head) == t {
			return true
		}
	}
	return t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR
}

// hasRoomInActor reports whether the earlier calls of an actor leave room for a call in its concurrency group.
func hasRoomInActor(t *kernel.Task) bool {
	class, group, calls := t.Target().Template.Options, t.Template.Options.GetConcurrencyGroup(), t.Actor().InFlight()
	room := kernel.GroupRoom(class, group)
	if len(calls) <= room {
		return true
	}
	if len(class.GetConcurrencyGroups()) == 0 && len(calls) < 2*room { // The waiting calls are fewer to search.
		return !slices.Contains(calls[room:], &t.Task)
	}
	for _, call := range calls {
		if room == 0 || call == &t.Task {
			break
		}
		if kernel.TaskBehind(call).Template.Options.GetConcurrencyGroup() == group {
			room--
		}
	}
	return room > 0
}

// OnRetry records an attempt that has failed and is retried.
func (ar *ActivityRecorder) OnRetry(t *kernel.Task, e lifecycle.Effect) {
	ar.functionOf(t.Template).Retried()
	ar.recordAttempt(t, e.Executor, e.Ran, cmp.Or(e.Error.GetMessage(), "the error cannot be read"))
}

// OnSuperseded records one of two attempts that is given up. x is its executor, or nil.
func (ar *ActivityRecorder) OnSuperseded(t *kernel.Task, x *lifecycle.Executor, why string) {
	ar.recordAttempt(t, x, 0, why)
}

// recordAttempt remembers an attempt that has ended without the task's outcome. x may be nil, and ran may be 0.
func (ar *ActivityRecorder) recordAttempt(t *kernel.Task, x *lifecycle.Executor, ran int64, why string) {
	row := &mobulav1.TaskAttempt{
		NodeId:      ar.ID[:],
		EndedUnixNs: ar.Now(),
		Error:       activity.Shorten(why, kernel.ActivityTextMax),
	}
	if ran > 0 {
		row.BegunUnixNs = ar.Now() - ran
	}
	switch {
	case x == nil:
	case kernel.LinkBehind(x) != nil:
		row.NodeId = bytes.Clone(kernel.LinkBehind(x).Node[:])
	default:
		w := kernel.WorkerBehind(x)
		row.WorkerId, row.Pid = bytes.Clone(w.ID[:]), w.PID()
	}
	ar.attempts.Add(failedAttempt{task: t.ID(), row: row})
}

// OnFinished counts the outcome of a task, which the history has just recorded. The task must still have its arguments.
func (ar *ActivityRecorder) OnFinished(t *kernel.Task) {
	if t.Resultless() {
		return
	}
	if !submittedHere(t) {
		ar.onOtherFinished(t)
		return
	}
	if t.Args > 0 {
		ar.recordArguments(t)
	}
	if t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR && t.Object().Value() == nil {
		ar.crashedConstructors[t] = true
	} else if ar.countOutcome(t) {
		ar.history.keepAsExample(t)
	}
}

// onOtherFinished is OnFinished for a forwarded or a repeated task.
func (ar *ActivityRecorder) onOtherFinished(t *kernel.Task) {
	if isRepeated(t) {
		ar.functionOf(t.Template).Retried()
	}
	if t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR && t.Target() != nil {
		ar.settleConstructor(t.Target())
	}
}

// OnActorDied counts the failure of a constructor that has crashed and is not restarted.
func (ar *ActivityRecorder) OnActorDied(a *kernel.Actor) { ar.settleConstructor(a) }

// settleConstructor counts the outcome of an actor's first constructor, if that has crashed and its result is resolved
// now.
func (ar *ActivityRecorder) settleConstructor(a *kernel.Actor) {
	if t := a.Creation; ar.crashedConstructors[t] && t.Object().Value() != nil {
		delete(ar.crashedConstructors, t)
		ar.countOutcome(t)
	}
}

// countOutcome counts a task whose results are resolved. It reports whether the task is the first failure of its group
// or its function.
func (ar *ActivityRecorder) countOutcome(t *kernel.Task) bool {
	if v := t.Failure(); v != nil {
		return ar.functionOf(t.Template).Failed(errorvalue.Decode(v.Encoded), ar.Now())
	}
	ar.functionOf(t.Template).Finished(ar.Now())
	return false
}

// recordArguments counts the edges that lead to a finished task, and remembers its first arguments.
func (ar *ActivityRecorder) recordArguments(t *kernel.Task) {
	for i, o := range t.Refs[:t.Args] {
		a := ArgumentOf(t, o)
		ar.functionOf(t.Template).Received(a.ProducerFunction, a.SizeBytes)
		if i < activity.ArgumentsMax && !t.Template.Options.GetNoTaskEvents() {
			ar.arguments.Add(a)
		}
	}
}

// ArgumentOf describes an argument of a task.
func ArgumentOf(t *kernel.Task, o *ownership.Object) activity.Argument {
	a := activity.Argument{
		Consumer: t.ID(), Object: o.ID, Of: t.Args, ConsumerFunction: t.Template.CountedName(), Pending: true,
	}
	if v := o.Value(); v != nil {
		a.SizeBytes, a.Pending = v.Size, false
	}
	if producer := kernel.TaskOfObject(o); producer != nil {
		a.ProducerFunction = producer.Template.CountedName()
	}
	return a
}

// Records returns the ledger, for reading.
func (ar *ActivityRecorder) Records() *activity.Ledger { return &ar.ledger }

// ReturnedCount returns how many attempts the node's workers have returned.
func (ar *ActivityRecorder) ReturnedCount() uint64 { return ar.returned }

// Describe adds the failed attempts, the inputs and the consumers that the node remembers of a task.
func (ar *ActivityRecorder) Describe(tid id.Task, resp *mobulav1.GetTaskResponse) {
	ar.arguments.Describe(tid, resp)
	for a := range ar.attempts.All() {
		if a.task == tid {
			resp.FailedAttempts = append(resp.FailedAttempts, a.row)
		}
	}
}
