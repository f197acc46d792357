package scheduler

import "slices"

// workerState is the state of a worker: starting → ready → (retiring →) stopping → gone. A worker can also become gone
// from any state.
type workerState uint8

const (
	workerStarting workerState = iota
	workerReady
	workerRetiring // gets no new work
	workerStopping // StopWorker was emitted
	workerGone
)

// String returns the name of the state.
func (s workerState) String() string {
	switch s {
	case workerStarting:
		return "starting"
	case workerReady:
		return "ready"
	case workerRetiring:
		return "retiring"
	case workerStopping:
		return "stopping"
	case workerGone:
		return "gone"
	default:
		return "unknown state"
	}
}

// Worker is the scheduler's view of a worker process. The scheduler creates it with the effect StartWorker.
type Worker struct {
	// Record is for the caller's use. The scheduler never reads it.
	Record any

	group        *group
	bound        binding // zero unless the group has devices
	state        workerState
	round        int  // group.round when it was started
	served       bool // has received at least one task
	usesPermits  bool // see Spec.NeedsPermits
	lanes        laneSet
	spare        []*Lane // closed lanes, kept for reuse
	numbers      uint32  // number of lanes ever created
	blockedLanes int     // number of lanes whose work is blocked
	idleSince    int64   // when it last became idle, in nanoseconds
	idleLinks    links[Worker]
}

func (w *Worker) links() *links[Worker] { return &w.idleLinks }

// Job returns the job whose tasks the worker runs.
func (w *Worker) Job() *Job { return w.group.job }

// Kind returns the worker's isolation.
func (w *Worker) Kind() Kind { return w.group.kind }

// Env returns the worker's Spec.Env.
func (w *Worker) Env() string { return w.group.env }

// Imports returns the worker's Spec.Imports.
func (w *Worker) Imports() string { return w.group.imports }

// MemoryLimit returns the worker's Spec.MemoryLimit.
func (w *Worker) MemoryLimit() uint64 { return w.group.limit }

// State returns the name of the worker's state.
func (w *Worker) State() string { return w.state.String() }

// UsePermits lets the worker's lanes pipeline the classes with Spec.NeedsPermits. It must be called before
// WorkerStarted.
func (w *Worker) UsePermits() { w.usesPermits = true }

// Lanes returns the number of lanes that are leased on the worker.
func (w *Worker) Lanes() int { return len(w.lanes.lanes) }

// Heads yields the first task of each of the worker's lanes. These are the tasks that have begun.
func (w *Worker) Heads(yield func(*Task) bool) {
	for _, l := range w.lanes.lanes {
		if t := l.tasks.first; t != nil && !yield(t) {
			return
		}
	}
}

// Tasks yields the tasks in all lanes of the worker, including those that wait behind the head of their lane.
func (w *Worker) Tasks(yield func(*Task) bool) {
	for _, l := range w.lanes.lanes {
		for t := l.tasks.first; t != nil; t = t.next {
			if !yield(t) {
				return
			}
		}
	}
}

// Actors returns the lanes of the actors that the worker hosts.
func (w *Worker) Actors() []*Lane {
	var actors []*Lane
	for _, l := range w.lanes.lanes {
		if l.state == laneActor {
			actors = append(actors, l)
		}
	}
	return actors
}

// OldestRunning returns the unblocked task that has run longest on the worker, or nil. It is the task to mark as
// blocked when a process reports a blocking get without knowing which task made it.
func (w *Worker) OldestRunning() *Task {
	var oldest *Lane
	for _, l := range w.lanes.lanes {
		if l.state == laneTasks && !l.cpuReleased && l.tasks.n > 0 &&
			(oldest == nil || l.headSince < oldest.headSince) {
			oldest = l
		}
	}
	if oldest == nil {
		return nil
	}
	return oldest.tasks.first
}

// lane returns a spare lane of the worker, or a new one.
func (w *Worker) lane() *Lane {
	if n := len(w.spare); n > 0 {
		l := w.spare[n-1]
		w.spare = w.spare[:n-1]
		return l
	}
	l := &Lane{worker: w, number: w.numbers}
	w.numbers++
	return l
}

// WorkerStarted records that a worker's process is ready for tasks.
func (s *Scheduler) WorkerStarted(w *Worker, now int64) {
	if w.state != workerStarting {
		return // stopped while it was starting
	}
	g := w.group
	w.state = workerReady
	g.starting--
	s.starting--
	s.startsFinished++
	s.claims.remove(w)
	g.failures, g.retryAt = 0, 0
	if g.kind == Shared {
		g.shared = w
	}
	w.serveClaim(s, now)
	s.onIdle(w, false, now)
	s.dispatch(now)
	s.fillNewLanes(now) // dispatch does nothing if serveClaim has taken the last queued task
}

// WorkerStartFailed records that a worker's process could not be started, or exited before it was ready.
func (s *Scheduler) WorkerStartFailed(w *Worker, now int64) { s.WorkerGone(w, now) }

// LostWork is the work that a worker had when its process exited. All tasks in it are Idle again.
type LostWork struct {
	// Started are the heads of the lanes, including blocked ones. They may have started.
	Started []*Task
	// Pipelined are the tasks behind the heads, lane by lane and in order. They have not started if the worker sends
	// each task's Done before it starts the next task. If the worker batches several Done messages into one write, some
	// may have started or even finished.
	Pipelined []*Task
	// Actors are the caller's records of the actors that were on the worker.
	Actors []any
}

// WorkerGone records that a worker's process has exited, for any reason, and frees its resources. The caller decides
// which of its tasks to Requeue.
func (s *Scheduler) WorkerGone(w *Worker, now int64) LostWork {
	var gone LostWork
	if w.state == workerGone {
		return gone
	}
	g := w.group
	failed := w.state == workerStarting || w.state == workerReady && !w.served
	s.unlist(w)
	w.state = workerGone
	for len(w.lanes.lanes) > 0 {
		l := w.lanes.lanes[0]
		if l.state == laneActor {
			gone.Actors = append(gone.Actors, l.Record)
		}
		if head := l.tasks.first; head != nil {
			s.removeFromLane(head, now)
			gone.Started = append(gone.Started, head)
			gone.Pipelined = l.tasks.drain(gone.Pipelined)
		}
		s.closeLane(l, now)
	}
	g.all = slices.DeleteFunc(g.all, func(o *Worker) bool { return o == w })
	s.workers--
	g.job.workers--
	if s.workers <= s.cfg.MaxWorkers {
		s.warnAt = s.cfg.MaxWorkers + 1
	}
	if failed && !g.job.gone {
		s.startFailed(w, now)
	}
	s.removeJobIfDone(g.job)
	s.dispatch(now)
	return gone
}

// unlist removes a worker from the lists and counters of its current state.
func (s *Scheduler) unlist(w *Worker) {
	g := w.group
	switch w.state {
	case workerStarting:
		g.starting--
		s.starting--
		s.startsFinished++
		s.claims.remove(w)
		g.job.usable--
	case workerReady:
		g.job.usable--
		if g.shared == w {
			g.shared = nil
		}
		s.markBusy(w)
		if g.pick() == nil {
			g.job.unused.remove(g)
		}
	case workerRetiring:
	case workerStopping:
		s.stopping--
	case workerGone:
	default:
		panic("scheduler: unknown worker state")
	}
}

// Retire stops giving a worker new work. The worker is stopped when its last lane closes.
func (s *Scheduler) Retire(w *Worker, now int64) {
	if w.state != workerReady {
		return
	}
	s.unlist(w)
	w.state = workerRetiring
	for _, l := range w.lanes.lanes {
		if l.state == laneTasks {
			l.class.notFull.remove(l)
		}
	}
	s.onIdle(w, false, now)
	s.dispatch(now)
}

// onIdle marks a worker as idle, or stops it, if it has no lanes. hadActor is set for an isolated worker that hosted an
// actor. Such a worker is stopped so that the actor's state cannot leak into other tasks.
func (s *Scheduler) onIdle(w *Worker, hadActor bool, now int64) {
	if len(w.lanes.lanes) > 0 {
		return
	}
	switch w.state {
	case workerReady:
		if hadActor || w.served && w.group.limit > 0 {
			s.stop(w)
			return
		}
		w.idleSince = now
		s.idle.pushBack(w)
		if w.group.kind == Isolated {
			w.group.idle = append(w.group.idle, w)
		}
		s.wakeAt(now + s.cfg.IdleTimeoutNs)
		s.trimIdle(w.group)
	case workerRetiring:
		s.stop(w)
	case workerStarting, workerStopping, workerGone:
	default:
		panic("scheduler: unknown worker state")
	}
}

// markBusy removes a worker from the idle lists.
func (s *Scheduler) markBusy(w *Worker) {
	s.idle.remove(w)
	idle := w.group.idle
	if n := len(idle); n > 0 && idle[n-1] == w {
		w.group.idle = idle[:n-1]
	} else if n > 0 {
		w.group.idle = slices.DeleteFunc(idle, func(o *Worker) bool { return o == w })
	}
}

// stop emits StopWorker, unless the worker is already stopping or gone.
func (s *Scheduler) stop(w *Worker) {
	if w.state == workerStopping || w.state == workerGone {
		return
	}
	s.unlist(w)
	w.state = workerStopping
	s.stopping++
	s.emit(Effect{Kind: StopWorker, Worker: w})
}
