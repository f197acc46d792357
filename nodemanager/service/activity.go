package service

import (
	"bytes"
	"cmp"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/machine"
	"github.com/mobula-dev/mobula/internal/redact"
	"github.com/mobula-dev/mobula/nodemanager/activity"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

const (
	// failedAttemptsMax is how many failed attempts that were retried the node remembers, over all jobs.
	failedAttemptsMax = 1000
	// activityTextMax bounds an entrypoint and the error of an attempt, in bytes.
	activityTextMax = 900
)

// activityRecorder records what the node's tasks do, in the ledger of nodemanager/activity. It never changes how a task
// runs. For a task that succeeds, it allocates nothing and reads no clock. All of its methods need the node's lock.
//
// Invariants:
//   - A submission and its outcome are counted once, on the node to which a driver or a worker submitted the task.
//   - A task that the node itself submits again, to restart an actor or to reconstruct a result, counts as a retry.
//   - Run times and spans are recorded on the node whose worker ran the attempt.
type activityRecorder struct {
	*shared
	loop    *eventLoop
	running *runningTasks
	history *taskHistory

	epoch     int64 // the Unix time at which the node's clock began
	ledger    activity.Ledger
	arguments activity.Arguments
	attempts  activity.Ring[failedAttempt]
	returned  uint64 // the number of attempts that workers have returned
	// crashedConstructors holds the first constructors that were replaced by a restart. Their outcome is that of the
	// restart.
	crashedConstructors map[*task]bool
}

// failedAttempt is an attempt that was retried.
type failedAttempt struct {
	task id.Task
	row  *mobulav1.TaskAttempt // never changed
}

func newActivityRecorder(sh *shared, loop *eventLoop, running *runningTasks, history *taskHistory) *activityRecorder {
	return &activityRecorder{
		shared:              sh,
		loop:                loop,
		running:             running,
		history:             history,
		epoch:               sh.wall(0),
		arguments:           activity.NewArguments(),
		attempts:            activity.NewRing[failedAttempt](failedAttemptsMax),
		crashedConstructors: make(map[*task]bool),
	}
}

// now returns the Unix time of the current event.
func (ar *activityRecorder) now() int64 { return ar.epoch + ar.loop.now() }

// submittedHere reports whether a driver or a worker of this node has submitted the task. That is not so for a
// forwarded or a repeated task.
func (t *task) submittedHere() bool { return !t.forwardedHere() && !t.repeated() }

// repeated reports whether this node has submitted the task again: as a reconstruction, as a restart, or from a lineage
// record.
func (t *task) repeated() bool {
	return t.from.conn == nil || t.Extra != nil && t.original() != t ||
		t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR && t.actor() != nil && t.actor().creation != t
}

// onDriver opens the record of a job whose driver is on this node. It reads the driver's command line in the
// background, because the system may block that read.
func (ar *activityRecorder) onDriver(j *job, pid int32) {
	record := ar.ledger.Open(j.id, j.started)
	ar.loop.goBackground(func() {
		line := activity.Shorten(redact.URLs(machine.This().CommandLine(int(pid))), activityTextMax)
		ar.loop.lock()
		defer ar.loop.unlock()
		record.Entrypoint = line
	})
}

// onJobEnded closes the record of a job.
func (ar *activityRecorder) onJobEnded(j *job) {
	if j.transient() {
		ar.ledger.Forget(j.id)
	} else {
		ar.ledger.Close(j.id)
		ar.history.forgetExamples(&ar.ledger)
	}
}

// onEntered counts a new task.
func (ar *activityRecorder) onEntered(t *task) {
	if f := ar.function(t.tmpl); t.submittedHere() {
		f.Submitted(ar.now())
	}
}

// function returns the record that counts the tasks of a template.
func (ar *activityRecorder) function(t *template) *activity.Function {
	if t.progress == nil {
		ar.attach(t)
	}
	return t.progress
}

func (ar *activityRecorder) attach(t *template) {
	t.countIn(ar.ledger.Open(t.job.id, t.job.started).Function(activity.Shorten(t.name, ar.limits.name), t.kind))
	if t.job.Ended() {
		ar.onJobEnded(t.job)
	}
}

// onReturned records an attempt that a worker has returned. The task must still have its handle.
func (ar *activityRecorder) onReturned(t *task, w *worker, runNs int64, failed bool) {
	runNs = max(1, min(runNs, ar.loop.now())) // No attempt is older than the node, whatever the worker reports.
	ar.returned++
	ar.function(t.tmpl).Ran(runNs)
	ar.recordSpan(t, w, runNs, failed)
}

// onWorkerExited records the attempts that a worker had begun when it exited.
func (ar *activityRecorder) onWorkerExited(w *worker) {
	for t := range w.begunTasks {
		ar.recordSpan(t, w, max(1, ar.now()-ar.begunAt(t, w)), true)
	}
}

func (ar *activityRecorder) recordSpan(t *task, w *worker, runNs int64, failed bool) {
	if !t.tmpl.options.GetNoTaskEvents() {
		ar.function(t.tmpl).Record(activity.Attempt{
			Task:       t.id(),
			Lane:       ar.laneOf(t, w),
			Ended:      ar.now(),
			RanNs:      runNs,
			Failed:     failed,
			Concurrent: t.concurrent(),
		})
	}
}

// concurrent reports whether the task is a call of an actor that may run several calls at a time.
func (t *task) concurrent() bool {
	return t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD && t.Actor().Capacity() > 1
}

// laneOf returns the row of the task stream in which a task that has a handle runs.
func (ar *activityRecorder) laneOf(t *task, w *worker) *activity.Lane {
	number := ar.running.slot(t.Run).lane
	for int(number) >= len(w.lanes) {
		w.lanes = append(w.lanes, nil)
	}
	if w.lanes[number] == nil {
		w.lanes[number] = &activity.Lane{Worker: w.id, PID: w.pid(), Started: w.started.UnixNano(), Number: number}
	}
	return w.lanes[number]
}

// begunAt estimates the Unix time at which a task began to run. Workers report only the end of a task.
func (ar *activityRecorder) begunAt(t *task, w *worker) int64 {
	sent := ar.epoch + ar.running.slot(t.Run).sent
	if t.concurrent() && len(t.Actor().InFlight()) <= t.Actor().Capacity() {
		return sent
	}
	return min(max(sent, ar.laneOf(t, w).LastEnd()), ar.now())
}

// begunTasks yields the tasks that the worker has begun. It leaves out those that wait for their turn in the worker.
func (w *worker) begunTasks(yield func(*task) bool) {
	begun := func(t *task) bool { return t.Run != 0 && !t.Done() && t.Executor() == &w.Executor }
	for s := range w.sched.Heads {
		if t := taskOf(s); begun(t) && !yield(t) {
			return
		}
	}
	for _, a := range w.Actors() {
		for _, call := range callsWithRoom(a) {
			if t := taskBehind(call); begun(t) && !yield(t) {
				return
			}
		}
	}
}

// callsWithRoom returns the calls of an actor for which hasRoomInActor is true, in one pass.
func callsWithRoom(a *lifecycle.Actor) (calls []*lifecycle.Task) {
	class := actorOf(a).tmpl.options
	if len(class.GetConcurrencyGroups()) == 0 {
		return a.Running()
	}
	taken := make(map[string]int)
	for _, call := range a.InFlight() {
		if group := taskBehind(call).tmpl.options.GetConcurrencyGroup(); taken[group] < groupRoom(class, group) {
			taken[group]++
			calls = append(calls, call)
		}
	}
	return calls
}

// groupRoom returns how many calls of a concurrency group may run at the same time.
func groupRoom(class *mobulav1.Options, group string) int {
	return int(cmp.Or(class.GetConcurrencyGroups()[group], class.GetMaxConcurrency(), 1))
}

// hasTurn reports whether it is the turn of a task that a worker has.
func hasTurn(t *task) bool {
	if t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		return hasRoomInActor(t)
	}
	for head := range t.worker().sched.Heads {
		if taskOf(head) == t {
			return true
		}
	}
	return t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR
}

// hasRoomInActor reports whether the earlier calls of an actor leave room for a call in its concurrency group.
func hasRoomInActor(t *task) bool {
	class, group, calls := t.actor().tmpl.options, t.tmpl.options.GetConcurrencyGroup(), t.Actor().InFlight()
	room := groupRoom(class, group)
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
		if taskBehind(call).tmpl.options.GetConcurrencyGroup() == group {
			room--
		}
	}
	return room > 0
}

// onRetry records an attempt that has failed and is retried.
func (ar *activityRecorder) onRetry(t *task, e lifecycle.Effect) {
	ar.function(t.tmpl).Retried()
	row := &mobulav1.TaskAttempt{
		NodeId:      ar.id[:],
		EndedUnixNs: ar.now(),
		Error:       activity.Shorten(cmp.Or(e.Error.GetMessage(), "the error cannot be read"), activityTextMax),
	}
	if e.Ran > 0 {
		row.BegunUnixNs = ar.now() - e.Ran
	}
	switch {
	case e.Executor == nil:
	case linkBehind(e.Executor) != nil:
		row.NodeId = bytes.Clone(linkBehind(e.Executor).node[:])
	default:
		w := workerBehind(e.Executor)
		row.WorkerId, row.Pid = bytes.Clone(w.id[:]), w.pid()
	}
	ar.attempts.Add(failedAttempt{task: t.id(), row: row})
}

// onFinished counts the outcome of a task, which the history has just recorded. The task must still have its arguments.
func (ar *activityRecorder) onFinished(t *task) {
	if !t.submittedHere() {
		ar.onOtherFinished(t)
		return
	}
	if t.Args > 0 {
		ar.recordArguments(t)
	}
	if t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR && t.object().Value() == nil {
		ar.crashedConstructors[t] = true
	} else if ar.countOutcome(t) {
		ar.history.keepAsExample(t)
	}
}

// onOtherFinished is onFinished for a forwarded or a repeated task.
func (ar *activityRecorder) onOtherFinished(t *task) {
	if t.repeated() {
		ar.function(t.tmpl).Retried()
	}
	if t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR && t.actor() != nil {
		ar.settleConstructor(t.actor())
	}
}

// onActorDied counts the failure of a constructor that has crashed and is not restarted.
func (ar *activityRecorder) onActorDied(a *actor) { ar.settleConstructor(a) }

// settleConstructor counts the outcome of an actor's first constructor, if that has crashed and its result is resolved
// now.
func (ar *activityRecorder) settleConstructor(a *actor) {
	if t := a.creation; ar.crashedConstructors[t] && t.object().Value() != nil {
		delete(ar.crashedConstructors, t)
		ar.countOutcome(t)
	}
}

// countOutcome counts a task whose results are resolved. It reports whether the task is the first failure of its group
// or its function.
func (ar *activityRecorder) countOutcome(t *task) bool {
	if v := t.failure(); v != nil {
		return ar.function(t.tmpl).Failed(errorvalue.Decode(v.Encoded), ar.now())
	}
	ar.function(t.tmpl).Finished(ar.now())
	return false
}

// recordArguments counts the edges that lead to a finished task, and remembers its first arguments.
func (ar *activityRecorder) recordArguments(t *task) {
	for i, o := range t.refs[:t.Args] {
		a := argumentOf(t, o)
		ar.function(t.tmpl).Received(a.ProducerFunction, a.SizeBytes)
		if i < activity.ArgumentsMax && !t.tmpl.options.GetNoTaskEvents() {
			ar.arguments.Add(a)
		}
	}
}

// argumentOf describes an argument of a task.
func argumentOf(t *task, o *ownership.Object) activity.Argument {
	a := activity.Argument{
		Consumer: t.id(), Object: o.ID, Of: t.Args, ConsumerFunction: t.tmpl.countedName(), Pending: true,
	}
	if v := o.Value(); v != nil {
		a.SizeBytes, a.Pending = v.Size, false
	}
	if producer := taskOfObject(o); producer != nil {
		a.ProducerFunction = producer.tmpl.countedName()
	}
	return a
}

// countedName returns the name under which the tasks of a template are counted.
func (t *template) countedName() string {
	if t.progress == nil {
		return t.name
	}
	return t.progress.Name()
}

// records returns the ledger, for reading.
func (ar *activityRecorder) records() *activity.Ledger { return &ar.ledger }

// returnedCount returns how many attempts the node's workers have returned.
func (ar *activityRecorder) returnedCount() uint64 { return ar.returned }

// describe adds the failed attempts, the inputs and the consumers that the node remembers of a task.
func (ar *activityRecorder) describe(tid id.Task, resp *mobulav1.GetTaskResponse) {
	ar.arguments.Describe(tid, resp)
	for a := range ar.attempts.All() {
		if a.task == tid {
			resp.FailedAttempts = append(resp.FailedAttempts, a.row)
		}
	}
}
