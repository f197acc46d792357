package service

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/objectstore"
	"github.com/mobula-dev/mobula/nodemanager/oom"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// executeOverhead is the most by which an Execute frame exceeds its Submit frame, apart from the values of arguments.
// It covers resources and ids.
const executeOverhead = 32 << 10

// dispatcher is the node's side of the conversation with a worker about tasks. It sends Execute once a task's arguments
// are on this node, and handles the frames with which the worker finishes a task, blocks or gives tasks back.
//
// Invariants:
//   - A task has a handle exactly while a worker has the task. Its stored arguments are pinned for that time.
//   - The arguments of an abandoned task stay held and pinned until the worker returns the task or exits.
//   - The calls of one caller reach the actor's worker in order, even if the arguments of a later call arrive first.
//   - Only a constructor occupies a worker while its arguments are being reconstructed.
type dispatcher struct {
	*shared
	loop     *eventLoop
	overflow *overflowStore
	running  *runningTasks
	activity *activityRecorder
	tracing  *taskTracer
	storage  *storeDriver
	objects  *objectTable
	workers  *workerTable
	oom      *oom.Monitor
	envs     *envBuilder
	tasks    *taskTable
	streams  *streamRouter
	actors   *actorTable
	remote   *remoteObjects

	timeLimits *timeLimiter

	explainer deadlockDetector

	// Scratch messages are reused, so that frequent frames need no allocation.
	scratchExecute mobulav1.Execute
	scratchSubmit  mobulav1.Submit
}

// deadlockDetector is told when a task blocks in a get.
type deadlockDetector interface {
	reportDeadlock(t *task)
	watchLongWaits()
}

// execute sends a task to a worker. If arguments are stored on other nodes, it pulls them first.
func (dp *dispatcher) execute(t *task, w *worker, lane uint32, gpus []uint32) {
	if a := t.actor(); a != nil && t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD &&
		!a.tmpl.options.GetAllowOutOfOrderExecution() {
		if len(a.awaitingPull) > 0 || t.Args > 0 && dp.remote.count() > 0 {
			dp.queueBehindPulls(a, t)
			return
		}
	} else if run := pendingRunOf(t); dp.remote.count() > 0 && dp.remote.pullArgs(t, func() {
		if run.valid() {
			dp.execute(t, w, lane, gpus)
		}
	}) {
		return
	}
	dp.sendExecute(t, w, lane, gpus)
}

// pendingRun is an attempt of a task that has been assigned to a worker but not yet sent.
type pendingRun struct {
	task     *task
	executor *lifecycle.Executor
	attempt  uint32
}

func pendingRunOf(t *task) pendingRun {
	return pendingRun{task: t, executor: t.Executor(), attempt: t.Attempt()}
}

// valid reports whether the attempt should still be sent to that worker.
func (r pendingRun) valid() bool {
	return r.task.Executor() == r.executor && r.task.Run == 0 && r.task.Attempt() == r.attempt && !r.task.Done()
}

// queueBehindPulls makes a call wait until its arguments have been pulled and all earlier calls have been sent.
func (dp *dispatcher) queueBehindPulls(a *actor, t *task) {
	t.MarkUnsent() // If the worker exits meanwhile, the call has not run.
	a.awaitingPull = append(a.awaitingPull, pendingRunOf(t))
	if len(a.awaitingPull) == 1 {
		dp.sendPulledCalls(a)
	} else if dp.remote.count() > 0 {
		dp.remote.pullArgs(t, func() {}) // Start the pulls now, while the call waits for its turn.
	}
}

// sendPulledCalls sends an actor's waiting calls, up to the first call whose arguments are still being pulled.
func (dp *dispatcher) sendPulledCalls(a *actor) {
	for len(a.awaitingPull) > 0 {
		next := a.awaitingPull[0]
		if next.valid() {
			if !dp.remote.pullArgs(next.task, func() { dp.sendPulledCalls(a) }) {
				dp.sendExecute(next.task, workerBehind(next.executor), a.Lane().Number(), nil)
			} else if next.valid() {
				return
			}
		}
		a.awaitingPull = a.awaitingPull[1:]
	}
	a.awaitingPull = nil
}

// postpone makes a task wait for the arguments that were lost after they had been ready, and reports whether there are
// any. A constructor is not postponed, because it has been given its actor's resources. Its worker gets those arguments
// itself.
func (dp *dispatcher) postpone(t *task) bool {
	if t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		return false
	}
	for _, o := range t.refs[:t.Args] {
		if dp.dir.Wait(o, t) {
			t.Await()
			dp.remote.requestFromOwner(o)
		}
	}
	if t.Missing() == 0 {
		return false
	}
	dp.lifecycle.Postpone(&t.Task, callerOf, dp.loop.now())
	if a := t.actor(); a != nil {
		for i, run := range a.awaitingPull {
			if !run.valid() {
				// The entry must stay invalid when its call is assigned to the same worker again.
				a.awaitingPull[i].attempt = 0
			}
		}
	}
	dp.loop.applyLifecycleEffects()
	return true
}

// claimIncarnation records that a constructor is about to run, so that the loss of this node uses a restart. Otherwise
// a constructor that takes its machine down would be tried on every node. actorHandover has already claimed a
// constructor that a peer has sent.
func (dp *dispatcher) claimIncarnation(t *task) {
	if a := t.actor(); a.Movable() && keepsDetached(dp.shared) && !t.isForwardedCreation() {
		m := &mobulav1.ClaimActor{
			ActorId: a.id[:], Kind: mobulav1.ClaimActor_KIND_HOST, Node: dp.nodeRef(), Incarnation: a.Incarnation(),
		}
		dp.actors.note(a, &mobulav1.Command{Kind: &mobulav1.Command_ClaimActor{ClaimActor: m}})
	}
}

// sendExecute gives a task a handle and sends it to its worker. If an argument was lost and has failed since the task
// was queued, the task fails instead.
func (dp *dispatcher) sendExecute(t *task, w *worker, lane uint32, gpus []uint32) {
	if t.Args > 0 && t.failedArg() != nil {
		dp.lifecycle.Unsendable(&t.Task, nil, dp.loop.now())
		dp.loop.applyLifecycleEffects()
		return
	}
	if t.Args > 0 && dp.postpone(t) {
		return
	}
	t.MarkSent()
	s := w.session
	t.beginRun(dp.running.add(t))
	slot := dp.running.slot(t.Run)
	slot.sent, slot.lane = dp.loop.now(), lane
	if t.tmpl.kind != mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		w.onDispatch(t, dp.loop.now())
	}
	if t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		dp.claimIncarnation(t)
	}
	dp.oom.Watch()
	// After the lease, the guard has not killed a worker that is new.
	if s == nil || w.Exiting() || dp.lease.isOverAt(dp.loop.now()) {
		t.MarkUnsent() // The process is exiting. workerEnded decides what happens to the task.
		return
	}
	m := &dp.scratchSubmit
	resetSubmit(m)
	if err := m.UnmarshalVTUnsafe(t.raw); err != nil {
		panic("invariant: decode a spec that was decoded before: " + err.Error())
	}
	if s.learnTemplate(t.tmpl) {
		dp.loop.send(s, mobulav1.FrameKind_FRAME_KIND_TEMPLATE, t.tmpl.frame)
	}
	dp.workers.prestart(w.job, w.language)
	if w.language != mobulav1.Language_LANGUAGE_GO {
		// The worker has started. Later crashes count against the task's retries, because a new process is cheap.
		w.process.Served()
	}
	e := &dp.scratchExecute
	dp.running.slot(t.Run).pinArgs()
	*e = mobulav1.Execute{
		Resolved:    e.Resolved[:0],
		Handle:      t.Run,
		Lane:        lane,
		Template:    t.tmpl.number,
		TaskId:      t.idBytes(),
		Attempt:     t.Attempt(),
		Args:        m.GetArgs(),
		TimeoutNs:   m.GetTimeoutNs(),
		Traceparent: m.GetTraceparent(),
		Tracestate:  m.GetTracestate(),
		Baggage:     m.GetBaggage(),
		Keywords:    m.GetKeywords(),
		MayRunAgain: t.tmpl.retries != 0,
		QueuedNs:    max(1, dp.loop.now()-t.Ready),
		Gpus:        gpus,
		Resources:   t.tmpl.assigned,
		NeedsPermit: w.NeedsPermit(),
		Name:        m.GetName(),
	}
	if t.actor() != nil {
		e.ActorId, e.Incarnation = t.actor().id[:], t.Actor().Incarnation()
	}
	markShared(t.tmpl.job, w.job, t.refs)
	dp.resolveArgs(t, w, m, e)
	if e.TimeoutNs > 0 {
		e.TimeoutNs = max(1, e.TimeoutNs-(dp.loop.now()-t.submitted))
	}
	limited := t.tmpl.options.GetTimeLimitNs() > 0
	e.ReportStart = limited && w.reportsStarts
	dp.tracing.onExecute(t, e)
	if err := s.conn.Send(mobulav1.FrameKind_FRAME_KIND_EXECUTE, e); err != nil {
		dp.executeFailed(t, err)
		return
	}
	t.Sent()
	if limited && !w.reportsStarts {
		dp.timeLimits.start(t)
	}
	dp.loop.markDirty(s)
	dp.streams.onSent(t)
}

// resolveArgs adds the ref arguments of a task's spec m to its frame e, with the values that fit into the frame.
func (dp *dispatcher) resolveArgs(t *task, w *worker, m *mobulav1.Submit, e *mobulav1.Execute) {
	s := w.session
	// For inline values; their ids are in the Submit already.
	room := wire.MaxPayload - len(t.raw) - executeOverhead - 8*len(m.RefArgs)
	// A busy actor gets many calls before it reads any.
	behind := len(m.RefArgs) > 0 && s.conn.Backlog() > dp.limits.backlog
	for i, r := range m.RefArgs {
		o := t.refs[i]
		var value []byte // It stays empty if the object is being reconstructed. The worker then asks for it.
		if v := o.Value(); v != nil {
			markShared(jobOf(o), w.job, v.Refs)
			if v.Stored {
				value = dp.storage.pinArgument(s, o)
			} else if !behind && int(v.Size) <= room && !dp.overflow.onDisk(v) {
				value = dp.overflow.encoded(o)
			}
		}
		if room -= len(value); room < 0 {
			room += len(value)
			value = nil // The worker asks for it.
		}
		arg := &mobulav1.ResolvedArg{Position: r.GetPosition(), Value: value, ObjectId: o.ID[:]}
		if r.GetCheckpoint() {
			e.Checkpoint = arg
			continue
		}
		e.Resolved = append(e.Resolved, arg)
	}
}

// executeFailed handles an Execute frame that could not be sent. Unless the connection has failed, the arguments are
// too large together.
func (dp *dispatcher) executeFailed(t *task, err error) {
	if t.worker().session.conn.Err() != nil {
		t.MarkUnsent() // The process is exiting. workerEnded decides what happens to the task.
		return
	}
	dp.releaseHandle(t, t.Run)
	dp.lifecycle.Unsendable(&t.Task,
		t.invalid("the arguments cannot be sent: "+err.Error()+"; put large values and pass their refs"), dp.loop.now())
	dp.loop.applyLifecycleEffects()
}

// takeBack releases the handle of a task that its worker has finished or given back.
func (dp *dispatcher) takeBack(t *task) {
	dp.releaseHandle(t, t.Run)
	t.endRun()
}

// releaseHandle invalidates a task's handle and unpins the task's arguments.
func (dp *dispatcher) releaseHandle(t *task, number uint64) {
	if number == 0 {
		return
	}
	if dp.running.slot(number).argsPinned {
		dp.storage.unpinArguments(t.refs[:t.Args])
	}
	dp.tracing.onReleased(number)
	dp.running.remove(number)
	t.clearWait()
}

// retainAbandoned holds the objects of a task that its worker may still be running, until the worker returns the task
// or exits. So the memory that the task reads is not reused, and the worker can still take holds on refs that it keeps.
func (dp *dispatcher) retainAbandoned(t *task, w *worker, number uint64) {
	if number == 0 || len(t.refs) == 0 { // Without a handle, the worker never got the task or has given it back.
		return
	}
	r := abandonedRefs{refs: t.refs}
	if dp.running.slot(number).takePins() {
		r.lent = t.refs[:t.Args]
	}
	w.abandonedRefs[number] = r
	for _, o := range t.refs {
		dp.dir.Retain(o)
	}
}

// onAbandonedDone handles the late return of an abandoned task.
func (dp *dispatcher) onAbandonedDone(w *worker, number uint64, runNs int64) {
	var t *lifecycle.Task
	if given := w.abandoned[number]; given != nil {
		t = &given.Task
	}
	dp.lifecycle.LeftoverReturned(&w.Executor, number, t, runNs, dp.loop.now())
	dp.releaseAbandoned(w, number)
}

// releaseAbandoned drops the holds and pins of retainAbandoned.
func (dp *dispatcher) releaseAbandoned(w *worker, handle uint64) {
	r := w.abandonedRefs[handle]
	delete(w.abandonedRefs, handle)
	w.forgetAbandoned(handle)
	dp.storage.unpinArguments(r.lent)
	for _, o := range r.refs {
		dp.dir.Drop(o)
	}
}

// abandonedRefs are the objects that an abandoned task may still read.
type abandonedRefs struct {
	refs []*ownership.Object // held by the node
	lent []*ownership.Object // the arguments among refs, which are also pinned
}

// mayMakeRoom reports whether memory in the store may become free without help. That is so while a process is starting,
// or while a task runs that is neither blocked in a get nor waiting for room itself.
func (dp *dispatcher) mayMakeRoom() bool {
	if dp.envs.building() {
		return true
	}
	going := make(map[*worker]int)
	for _, w := range dp.workers.all() {
		if !w.ready && w.killed == "" {
			return true
		}
		if w.session != nil {
			going[w] = -dp.store.Waiting(objectstore.Session(w.session.id))
		}
	}
	for _, slot := range dp.running.slots() {
		t := slot.task
		if t == nil || t.worker() == nil {
			continue
		}
		if t.Blocked() || t.Sched.State() == scheduler.Blocked {
			// If the worker waits for room, this may be the task that asked.
			going[t.worker()] = min(0, going[t.worker()]+1)
		}
	}
	for _, slot := range dp.running.slots() {
		if t := slot.task; t != nil && t.worker() != nil && !t.Blocked() && t.Sched.State() != scheduler.Blocked {
			if going[t.worker()]++; going[t.worker()] > 0 {
				return true
			}
		}
	}
	return false
}
