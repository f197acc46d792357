package scheduler

import "slices"

// group is a set of workers of one job that are interchangeable, except for their devices.
type group struct {
	job      *Job
	kind     Kind
	env      string
	imports  string
	limit    uint64 // see Spec.MemoryLimit
	actors   bool   // shared groups only: the worker hosts actors, not tasks
	devices  bool   // isolated groups only: each worker is bound to devices
	classes  []*Class
	shared   *Worker   // shared groups only: the ready worker, or nil
	idle     []*Worker // isolated groups only: ready workers without a lane, most recently used last
	all      []*Worker // all workers that are not gone
	starting int
	failures int   // number of consecutive failed starts
	round    int   // number of failed starts that were ever counted
	retryAt  int64 // no worker is started before this time

	lanes  int          // number of lanes open on its workers
	unused links[group] // in Job.unused while the group has workers but no lanes
}

func (g *group) links() *links[group] { return &g.unused }

// group finds or creates a group. The search is linear because a job has few groups. Isolated actors need no separate
// group, because their workers are stopped when they die.
func (j *Job) group(kind Kind, env, imports string, limit uint64, actors, devices bool) *group {
	actors, devices = actors && kind == Shared, devices && kind == Isolated
	for _, g := range j.groups {
		if g.kind == kind && g.env == env && g.imports == imports && g.limit == limit && g.actors == actors &&
			g.devices == devices {
			return g
		}
	}
	g := &group{job: j, kind: kind, env: env, imports: imports, limit: limit, actors: actors, devices: devices}
	j.groups = append(j.groups, g)
	return g
}

// takePrestarted moves a prestarted worker to a shared group that has no worker, and reports whether it did. The worker
// comes from the job's other shared group (tasks or actors) for the same environment. It must never have run a task,
// and no task may be waiting for it. A job that uses only tasks or only actors thus needs only one process.
func (s *Scheduler) takePrestarted(g *group) bool {
	if g.kind != Shared {
		return false
	}
	for _, o := range g.job.groups {
		if o.kind != Shared || o.env != g.env || len(o.all) != 1 || o.hasRunnable() {
			continue
		}
		w := o.all[0]
		switch {
		case w.served:
			continue
		case w.state == workerStarting:
			o.starting--
			g.starting++
			g.all, o.all, w.group = append(g.all, w), o.all[:0], g
		case w.state == workerReady:
			g.shared, o.shared = w, nil
			g.all, o.all, w.group = append(g.all, w), o.all[:0], g
			g.job.unused.remove(o)
			s.trimIdle(g)
		default:
			continue
		}
		w.round = g.round
		return true
	}
	return false
}

// pick returns a worker that can take one more lane, or nil.
func (g *group) pick() *Worker {
	if g.kind == Shared {
		return g.shared
	}
	if n := len(g.idle); n > 0 {
		return g.idle[n-1]
	}
	return nil
}

// startIfNeeded starts a worker for a class that fits but has no worker, unless enough workers are already starting. A
// shared group needs one worker. An isolated group needs one for each queued task that fits.
func (s *Scheduler) startIfNeeded(c *Class, now int64) bool {
	c.atLimit = s.atWorkerLimit()
	if !c.needsStart(s.cfg.MaxZeroResourceLanes) || !s.start(c.group, now) {
		return false
	}
	if g := c.group; g.devices {
		w := g.all[len(g.all)-1]
		w.bound, _ = s.claims.next(c)
		s.claims.starting = append(s.claims.starting, w)
	}
	return true
}

// needsStart reports whether a class that fits but has no worker needs more workers than are starting.
func (c *Class) needsStart(lanesMax int) bool {
	n := 1
	if c.group.kind == Isolated {
		n = c.countFitting(min(c.queue.n, max(1, lanesMax-c.running)))
	}
	if c.group.devices {
		if _, unclaimed := c.claims.next(c); !unclaimed {
			return false
		}
	}
	return c.starting() < n
}

// countFitting returns how many lanes of a class fit at the same time, at most limit.
func (c *Class) countFitting(limit int) int {
	n := 0
	for _, l := range c.ledgers {
		if c.mayUse(l) {
			n += l.CountFitting(c.spec.Shape, limit-n)
		}
	}
	return n
}

// atWorkerLimit reports whether MaxWorkers forbids another worker.
func (s *Scheduler) atWorkerLimit() bool { return s.workers-s.blockedWorkers >= s.cfg.MaxWorkers }

// atStartLimit reports whether MaxStarting forbids the group another start. Workers that wait for imports must not
// delay all others.
func (g *group) atStartLimit(s *Scheduler) bool {
	if g.imports != "" {
		return s.starting >= max(1, s.cfg.MaxStarting-1)
	}
	return s.starting >= s.cfg.MaxStarting
}

// start starts a worker of a group unless a limit or the backoff forbids it. When such an obstacle goes away, an event
// causes another attempt.
func (s *Scheduler) start(g *group, now int64) bool {
	if now < g.retryAt {
		s.wakeAt(g.retryAt)
		return false
	}
	if s.atWorkerLimit() || g.atStartLimit(s) {
		return false
	}
	w := &Worker{group: g, round: g.round}
	w.lanes.place = ofWorker
	g.all = append(g.all, w)
	g.starting++
	s.starting++
	s.workers++
	g.job.workers++
	g.job.usable++
	s.emit(Effect{Kind: StartWorker, Worker: w})
	s.warn()
	return true
}

// evictable returns the longest-idle worker that may be stopped to make room for another group, or nil. A worker that
// was started for queued tasks is not evicted before it has served one. Every start thus leads to progress, however the
// groups compete. A worker with devices has had its turn when it became ready, and its devices may never be free again.
func (s *Scheduler) evictable() *Worker {
	for w := s.idle.first; w != nil; w = w.idleLinks.next {
		if w.served || w.group.devices || !w.group.hasRunnable() {
			return w
		}
	}
	return nil
}

// hasRunnable reports whether a group has queued tasks that this node can run.
func (g *group) hasRunnable() bool {
	return slices.ContainsFunc(g.classes, func(c *Class) bool { return c.queue.n > 0 && !c.infeasible })
}

// warn emits Warn when the number of workers exceeds MaxWorkers, and again each time that number doubles.
func (s *Scheduler) warn() {
	if s.workers >= s.warnAt {
		s.emit(Effect{Kind: Warn, Count: s.workers})
		s.warnAt = 2 * s.workers
	}
}

// Prestart starts up to n workers of a job before they are needed, as far as the limits currently allow. For a shared
// group it starts at most one.
func (s *Scheduler) Prestart(j *Job, kind Kind, env string, n int, now int64) {
	if j.gone {
		return
	}
	g := j.group(kind, env, "", 0, false, false)
	if kind == Shared {
		n = 1
		if g.shared != nil {
			n = 0
		}
	}
	for range n - g.starting - len(g.idle) {
		s.start(g, now)
	}
}

// startFailed counts a failed start. The group backs off and, after too many failures, returns its queued tasks to the
// caller. Concurrent starts count as one failure, however far apart they fail.
func (s *Scheduler) startFailed(w *Worker, now int64) {
	g := w.group
	if w.round != g.round {
		return
	}
	g.round++
	pause := s.cfg.StartBackoffNs
	for range g.failures {
		pause = min(2*pause, s.cfg.StartBackoffMaxNs)
	}
	g.retryAt = now + pause
	g.failures++
	if g.failures < s.cfg.StartAttempts || g.shared != nil || len(g.all) > g.starting && !g.devices {
		g.failures = min(g.failures, s.cfg.StartAttempts)
		return // a later attempt or a running worker will serve the tasks
	}
	g.failures = 0
	for _, c := range g.classes {
		for c.queue.n > 0 && !c.infeasible {
			t := c.queue.first
			s.dequeue(t)
			t.state = Idle
			s.emit(Effect{Kind: StartFailed, Task: t})
		}
	}
}

// trimIdle marks a group as unused if all of its workers are idle, and stops the workers of the job's oldest unused
// groups beyond IdleGroups. Work that alternates between a few environments thus keeps its workers. Work with a new
// environment for each task does not leave a process behind for each.
func (s *Scheduler) trimIdle(g *group) {
	if g.lanes > 0 || g.pick() == nil {
		return
	}
	j := g.job
	j.unused.pushBack(g)
	for o := j.unused.first; o != nil && j.unused.n > s.cfg.IdleGroups; {
		next := o.unused.next
		// A group with runnable tasks keeps the workers that were started for them.
		for !o.hasRunnable() && o.pick() != nil {
			s.stop(o.pick())
		}
		o = next
	}
}

// stopIdle stops the workers that have been idle for too long, but keeps WarmWorkers workers for each job.
func (s *Scheduler) stopIdle(now int64) {
	for w := s.idle.first; w != nil; {
		next := w.idleLinks.next
		switch due := w.idleSince + s.cfg.IdleTimeoutNs; {
		case due > now:
			s.wakeAt(due)
			return
		case w.group.job.usable > s.cfg.WarmWorkers:
			s.stop(w)
		}
		w = next
	}
}
