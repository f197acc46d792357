package execution

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/node/observation"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/system/objectstore"
	"github.com/mobula-dev/mobula/nodemanager/system/oom"
)

// executeOverhead is the most by which an Execute frame exceeds its Submit frame, apart from the values of arguments.
// It covers resources and ids.
const executeOverhead = 32 << 10

// Dispatcher is the node's side of the conversation with a worker about tasks. It sends Execute once a task's arguments
// are on this node, and handles the frames with which the worker finishes a task, blocks or gives tasks back.
//
// Invariants:
//   - A task has a handle exactly while a worker has the task. Its stored arguments are pinned for that time.
//   - The arguments of an abandoned task stay held and pinned until the worker returns the task or exits.
//   - The calls of one caller reach the actor's worker in order, even if the arguments of a later call arrive first.
//   - Only a constructor occupies a worker while its arguments are being reconstructed.
type Dispatcher struct {
	*kernel.Shared
	overflow *objects.Overflow
	running  *kernel.RunningTasks
	activity *observation.ActivityRecorder
	tracing  *observation.TaskTracer
	storage  *objects.Storage
	objects  *objects.Table
	workers  *workers.Table
	oom      *oom.Monitor
	limiter  *workers.Limiter
	use      *observation.UseMeter
	envs     *workers.EnvBuilder
	tasks    *TaskTable
	streams  *StreamRouter
	actors   *ActorTable

	timeLimits  *timeLimiter
	checkpoints CheckpointGate

	// onWait is told that a task blocks in a get. t is nil unless its client has said what the task waits for.
	onWait func(t *kernel.Task)

	// Scratch messages are reused, so that frequent frames need no allocation.
	scratchExecute mobulav1.Execute
	scratchSubmit  mobulav1.Submit
}

// Connect sets the gate of checkpoints. It is called once, before the node starts.
func (dp *Dispatcher) Connect(gate CheckpointGate) { dp.checkpoints = gate }

// Execute sends a task to a worker. If arguments are stored on other nodes, it pulls them first.
func (dp *Dispatcher) Execute(t *kernel.Task, w *kernel.Worker, lane uint32, gpus []uint32) {
	if t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR && dp.awaitsCheckpoint(t, w, lane, gpus) {
		return
	}
	if a := t.Target(); a != nil && t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD &&
		(!a.Template.Options.GetAllowOutOfOrderExecution() || a.HasDurableCalls()) {
		// A durable call must not reach the worker behind a later call whose attempt may be undone.
		if len(a.AwaitingPull) > 0 || t.Args > 0 && dp.Cluster.Objects.AnyRemote() {
			dp.queueBehindPulls(a, t)
			return
		}
	} else if run := kernel.PendingRunOf(t); dp.Cluster.Objects.AnyRemote() && dp.pullArgs(t, func() {
		if run.Valid() {
			dp.Execute(t, w, lane, gpus)
		}
	}) {
		return
	}
	dp.sendExecute(t, w, lane, gpus)
}

// awaitsCheckpoint reports whether a constructor must wait for its checkpoint. If so, it is executed afterwards.
func (dp *Dispatcher) awaitsCheckpoint(t *kernel.Task, w *kernel.Worker, lane uint32, gpus []uint32) bool {
	run := kernel.PendingRunOf(t)
	waits := dp.checkpoints.DelaysConstructor(t, func() {
		if run.Valid() {
			dp.Execute(t, w, lane, gpus)
		}
	})
	if waits {
		t.MarkUnsent() // in case the worker exits in the meantime
	}
	return waits
}

// queueBehindPulls makes a call wait until its arguments have been pulled and all earlier calls have been sent.
func (dp *Dispatcher) queueBehindPulls(a *kernel.Actor, t *kernel.Task) {
	t.MarkUnsent() // If the worker exits meanwhile, the call has not run.
	a.AwaitingPull = append(a.AwaitingPull, kernel.PendingRunOf(t))
	if len(a.AwaitingPull) == 1 {
		dp.sendPulledCalls(a)
	} else if dp.Cluster.Objects.AnyRemote() {
		dp.pullArgs(t, func() {}) // Start the pulls now, while the call waits for its turn.
	}
}

// sendPulledCalls sends an actor's waiting calls, up to the first call whose arguments are still being pulled.
func (dp *Dispatcher) sendPulledCalls(a *kernel.Actor) {
	for len(a.AwaitingPull) > 0 {
		next := a.AwaitingPull[0]
		if next.Valid() {
			if !dp.pullArgs(next.Task, func() { dp.sendPulledCalls(a) }) {
				dp.sendExecute(next.Task, kernel.WorkerBehind(next.Executor), a.Lane().Number(), nil)
			} else if next.Valid() {
				return
			}
		}
		a.AwaitingPull = a.AwaitingPull[1:]
	}
	a.AwaitingPull = nil
}

// postpone makes a task wait for the arguments that were lost after they had been ready, and reports whether there are
// any. A constructor is not postponed, because it has been given its actor's resources. Its worker gets those arguments
// itself.
func (dp *Dispatcher) postpone(t *kernel.Task) bool {
	if t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		return false
	}
	for _, o := range t.Refs[:t.Args] {
		if dp.Dir.Wait(o, t) {
			t.Await()
			dp.Cluster.Objects.Request(o)
		}
	}
	if t.Missing() == 0 {
		return false
	}
	dp.Lifecycle.Postpone(&t.Task, kernel.CallerOf, dp.Loop.Now())
	if a := t.Target(); a != nil {
		for i, run := range a.AwaitingPull {
			if !run.Valid() {
				// The entry must stay invalid when its call is assigned to the same worker again.
				a.AwaitingPull[i].Attempt = 0
			}
		}
	}
	dp.Loop.ApplyLifecycleEffects()
	return true
}

// claimIncarnation records that a constructor is about to run, so that the loss of this node uses a restart. Otherwise
// a constructor that takes its machine down would be tried on every node. recovery.ActorHandover has already claimed a
// constructor that a peer has sent.
func (dp *Dispatcher) claimIncarnation(t *kernel.Task) {
	if a := t.Target(); a.Movable() && kernel.KeepsDetached(dp.Shared) && !isForwardedCreation(t) {
		m := &mobulav1.ClaimActor{
			ActorId: a.ID[:], Kind: mobulav1.ClaimActor_KIND_HOST, Node: dp.NodeRef(), Incarnation: a.Incarnation(),
		}
		dp.actors.note(a, &mobulav1.Command{Kind: &mobulav1.Command_ClaimActor{ClaimActor: m}})
	}
}

// sendExecute gives a task a handle and sends it to its worker. If an argument was lost and has failed since the task
// was queued, the task fails instead.
func (dp *Dispatcher) sendExecute(t *kernel.Task, w *kernel.Worker, lane uint32, gpus []uint32) {
	if t.Args > 0 && t.FailedArg() != nil {
		dp.Lifecycle.Unsendable(&t.Task, nil, dp.Loop.Now())
		dp.Loop.ApplyLifecycleEffects()
		return
	}
	if t.Args > 0 && dp.postpone(t) {
		return
	}
	t.MarkSent()
	s := w.Session
	t.BeginRun(dp.running.Add(t))
	slot := dp.running.Slot(t.Run)
	slot.Sent, slot.Lane = dp.Loop.Now(), lane
	if t.Template.Kind != mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		w.OnDispatch(t, dp.Loop.Now())
	}
	if t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		dp.claimIncarnation(t)
	}
	dp.oom.Watch()
	dp.limiter.Watch(w)
	dp.use.Watch()
	// After the lease, the guard has not killed a worker that is new.
	if s == nil || w.Exiting() || dp.Lease.IsOverAt(dp.Loop.Now()) {
		t.MarkUnsent() // The process is exiting. Its exit decides what happens to the task.
		return
	}
	m := &dp.scratchSubmit
	ResetSubmit(m)
	if err := m.UnmarshalVTUnsafe(t.Raw); err != nil {
		panic("invariant: decode a spec that was decoded before: " + err.Error())
	}
	a := t.Target()
	if a != nil && (a.HasDurableCalls() || a.OnTrial()) && dp.checkpoints.Intercepts(t, m) {
		return
	}
	if s.LearnTemplate(t.Template) {
		dp.Loop.Send(s, mobulav1.FrameKind_FRAME_KIND_TEMPLATE, t.Template.Frame)
	}
	dp.workers.Prestart(w.Job, w.Language)
	if w.Language != mobulav1.Language_LANGUAGE_GO {
		// The worker has started. Later crashes count against the task's retries, because a new process is cheap.
		w.Process.Served()
	}
	e := &dp.scratchExecute
	dp.running.Slot(t.Run).PinArgs()
	*e = mobulav1.Execute{
		Resolved:    e.Resolved[:0],
		Handle:      t.Run,
		Lane:        lane,
		Template:    t.Template.Number,
		TaskId:      t.IDBytes(),
		Attempt:     t.Attempt(),
		Args:        m.GetArgs(),
		TimeoutNs:   m.GetTimeoutNs(),
		Traceparent: m.GetTraceparent(),
		Tracestate:  m.GetTracestate(),
		Baggage:     m.GetBaggage(),
		Keywords:    m.GetKeywords(),
		MayRunAgain: t.Template.Retries != 0 && !t.IsExtraAttempt(), // Two attempts must not share child ids.
		QueuedNs:    max(1, dp.Loop.Now()-t.Ready),
		Gpus:        gpus,
		Resources:   t.Template.Assigned,
		NeedsPermit: w.NeedsPermit(),
		Name:        m.GetName(),
	}
	if a != nil {
		e.ActorId, e.Incarnation = a.ID[:], a.Incarnation()
	}
	kernel.MarkShared(t.Template.Job, w.Job, t.Refs)
	dp.resolveArgs(t, w, m, e)
	if e.TimeoutNs > 0 {
		e.TimeoutNs = max(1, e.TimeoutNs-(dp.Loop.Now()-t.Submitted))
	}
	limited := t.Template.Options.GetTimeLimitNs() > 0
	e.ReportStart = limited && w.ReportsStarts
	dp.tracing.OnExecute(t, e)
	if err := s.Conn.Send(mobulav1.FrameKind_FRAME_KIND_EXECUTE, e); err != nil {
		dp.executeFailed(t, err)
		return
	}
	t.Sent()
	if limited && !w.ReportsStarts {
		dp.timeLimits.start(t)
	}
	dp.Loop.MarkDirty(s)
	if t.Stream() != nil {
		dp.streams.OnSent(t)
		dp.Loop.ApplyLifecycleEffects()
	}
}

// resolveArgs adds the ref arguments of a task's spec m to its frame e, with the values that fit into the frame.
func (dp *Dispatcher) resolveArgs(t *kernel.Task, w *kernel.Worker, m *mobulav1.Submit, e *mobulav1.Execute) {
	s := w.Session
	// For inline values; their ids are in the Submit already.
	room := wire.MaxPayload - len(t.Raw) - executeOverhead - 8*len(m.RefArgs)
	// A busy actor gets many calls before it reads any.
	behind := len(m.RefArgs) > 0 && s.Conn.Backlog() > dp.Limits.Backlog
	for i, r := range m.RefArgs {
		o := t.Refs[i]
		var value []byte // It stays empty if the object is being reconstructed. The worker then asks for it.
		if v := o.Value(); v != nil {
			kernel.MarkShared(kernel.JobOf(o), w.Job, v.Refs)
			if v.Stored {
				value = dp.storage.PinArgument(s, o)
			} else if !behind && int(v.Size) <= room && !dp.overflow.OnDisk(v) {
				value = dp.overflow.Encoded(o)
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
func (dp *Dispatcher) executeFailed(t *kernel.Task, err error) {
	if t.Worker().Session.Conn.Err() != nil {
		t.MarkUnsent() // The process is exiting. Its exit decides what happens to the task.
		return
	}
	dp.ReleaseHandle(t, t.Run)
	e := invalidSpec("the arguments cannot be sent: " + err.Error() + "; put large values and pass their refs")
	dp.Lifecycle.Unsendable(&t.Task, e, dp.Loop.Now())
	dp.Loop.ApplyLifecycleEffects()
}

// takeBack releases the handle of a task that its worker has finished or given back.
func (dp *Dispatcher) takeBack(t *kernel.Task) {
	dp.ReleaseHandle(t, t.Run)
	t.EndRun()
}

// ReleaseHandle invalidates a task's handle and unpins the task's arguments.
func (dp *Dispatcher) ReleaseHandle(t *kernel.Task, number uint64) {
	if number == 0 {
		return
	}
	if dp.running.Slot(number).ArgsPinned {
		dp.storage.UnpinArguments(t.Refs[:t.Args])
	}
	dp.tracing.OnReleased(number)
	dp.running.Remove(number)
	clearWait(t)
}

// RetainAbandoned holds the objects of a task that its worker may still be running, until the worker returns the task
// or exits. So the memory that the task reads is not reused, and the worker can still take holds on refs that it keeps.
func (dp *Dispatcher) RetainAbandoned(t *kernel.Task, w *kernel.Worker, number uint64) {
	if number == 0 || len(t.Refs) == 0 { // Without a handle, the worker never got the task or has given it back.
		return
	}
	r := kernel.AbandonedRefs{Refs: t.Refs}
	if dp.running.Slot(number).TakePins() {
		r.Lent = t.Refs[:t.Args]
	}
	w.AbandonedRefs[number] = r
	for _, o := range t.Refs {
		dp.Dir.Retain(o)
	}
}

// onAbandonedDone handles the late return of an abandoned task.
func (dp *Dispatcher) onAbandonedDone(w *kernel.Worker, number uint64, runNs int64) {
	var t *lifecycle.Task
	if given := w.Abandoned[number]; given != nil {
		t = &given.Task
	}
	dp.Lifecycle.LeftoverReturned(&w.Executor, number, t, runNs, dp.Loop.Now())
	dp.ReleaseAbandoned(w, number)
}

// ReleaseAbandoned drops the holds and pins of RetainAbandoned.
func (dp *Dispatcher) ReleaseAbandoned(w *kernel.Worker, handle uint64) {
	r := w.AbandonedRefs[handle]
	delete(w.AbandonedRefs, handle)
	w.ForgetAbandoned(handle)
	dp.storage.UnpinArguments(r.Lent)
	for _, o := range r.Refs {
		dp.Dir.Drop(o)
	}
}

// MayMakeRoom reports whether memory in the store may become free without help. That is so while a process is starting,
// or while a task runs that is neither blocked in a get nor waiting for room itself.
func (dp *Dispatcher) MayMakeRoom() bool {
	if dp.envs.Building() {
		return true
	}
	going := make(map[*kernel.Worker]int)
	for _, w := range dp.workers.All() {
		if !w.Ready && w.Killed == "" {
			return true
		}
		if w.Session != nil {
			going[w] = -dp.Store.Waiting(objectstore.Session(w.Session.ID))
		}
	}
	for _, slot := range dp.running.Slots() {
		t := slot.Task
		if t == nil || t.Worker() == nil {
			continue
		}
		if t.Blocked() || t.Sched.State() == scheduler.Blocked {
			// If the worker waits for room, this may be the task that asked.
			going[t.Worker()] = min(0, going[t.Worker()]+1)
		}
	}
	for _, slot := range dp.running.Slots() {
		if t := slot.Task; t != nil && t.Worker() != nil && !t.Blocked() && t.Sched.State() != scheduler.Blocked {
			if going[t.Worker()]++; going[t.Worker()] > 0 {
				return true
			}
		}
	}
	return false
}

// pullArgs pulls the remote arguments of a task, and reports whether the task cannot be sent now. then is called when
// one argument has arrived. If a pull has failed, the task fails.
func (dp *Dispatcher) pullArgs(t *kernel.Task, then func()) bool {
	pulling := false
	for _, o := range t.Refs[:t.Args] {
		if v := o.Value(); v == nil || !v.Stored || dp.IsLocal(o.ID) {
			continue // The task is postponed if an argument is being reconstructed.
		}
		if e := dp.Cluster.Objects.Source(o.ID).PullError; e != nil {
			dp.Lifecycle.Unsendable(&t.Task, e, dp.Loop.Now())
			dp.Loop.ApplyLifecycleEffects()
			return true
		}
		if dp.storage.Fetch(o, then) {
			pulling, then = true, func() {} // one callback is enough, because it checks all arguments again
		}
	}
	if pulling {
		t.MarkUnsent() // in case the worker exits in the meantime
	}
	return pulling
}
