package workers

import (
	"cmp"
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/bytesize"
	"github.com/mobula-dev/mobula/internal/cgroup"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

// limitInterval is the pause between two checks of the workers that have a limit or a share.
const limitInterval = 100 * time.Millisecond // limits.md: limitInterval

// Limiter kills a worker that exceeds its memory limit, and keeps each worker's share of the CPUs in line with its
// work. It polls even if a control group enforces the limit too: the group does not count what the worker had before it
// entered, and leaves room for the objects that the worker writes.
//
// Invariants:
//   - A worker with a memory limit runs one task or one actor in its life (see scheduler.Spec.MemoryLimit).
//   - At most one check is scheduled or running, and none unless a worker has a limit or a control group.
//   - A check reads and writes files only while it does not hold the node's lock.
type Limiter struct {
	*kernel.Shared
	workers *Table

	watching bool
}

// limitState is the Limiter's part of a worker's record.
type limitState struct {
	peak uint64  // the most memory that a reading has found
	cpus float64 // the share that its group was given last; 0 before the first change
}

func limitStateOf(w *kernel.Worker) *limitState { return kernel.StateOf[limitState](&w.Limiting) }

// limitCheck is what one check does for a worker.
type limitCheck struct {
	worker *kernel.Worker
	limits kernel.WorkerLimits
	pid    int
	cpus   float64 // the new share, or 0 if it stays
	killed bool    // the kernel has killed one of its processes at the limit
}

// Watch starts periodic checks if a worker that gets work needs them.
func (li *Limiter) Watch(w *kernel.Worker) {
	if w.Limits.Memory > 0 || w.Limits.Group != nil {
		li.schedule()
	}
}

func (li *Limiter) schedule() {
	if !li.watching && !li.Loop.Closing() {
		li.watching = true
		time.AfterFunc(limitInterval, li.check)
	}
}

// check runs without the lock.
func (li *Limiter) check() {
	li.Loop.Lock()
	checks := li.due()
	li.Loop.Unlock()
	var pids []int
	for _, c := range checks {
		if c.cpus > 0 {
			c.limits.Group.SetCPUs(c.cpus)
		}
		if c.limits.Memory > 0 {
			pids = append(pids, c.pid)
			c.killed = c.limits.Group != nil && c.limits.Group.Killed() == cgroup.OverLimit
		}
	}
	if len(pids) == 0 {
		li.Loop.Lock()
		defer li.Loop.Unlock()
		li.finish(checks)
		return
	}
	uses := li.Config.Processes.Measure(pids)
	li.Loop.Locked(func() {
		for _, c := range checks {
			li.OnReading(c.worker, uses[c.pid].Memory)
			if c.killed {
				li.Kill(c.worker)
			}
		}
		li.finish(checks)
	})
}

// OnReading kills a worker that a reading shows above its memory limit. Every reading that a listing shows must come
// here too, so that the listing and the error have the same peak.
func (li *Limiter) OnReading(w *kernel.Worker, used uint64) {
	if w.Limits.Memory == 0 {
		return
	}
	state := limitStateOf(w)
	state.peak = max(state.peak, used)
	if used > w.Limits.Memory {
		li.Kill(w)
	}
}

// due returns the checks of the workers that have a memory limit, or that need another share.
func (li *Limiter) due() (checks []*limitCheck) {
	if li.Loop.Closing() {
		return nil
	}
	isolates := li.Config.Groups != nil && li.Config.Groups.Isolates()
	for w := range li.workers.Values() {
		if !w.Ready || w.Killed != "" || w.Limits.Memory == 0 && !isolates {
			continue
		}
		c, state := limitCheck{worker: w, limits: w.Limits, pid: int(w.PID())}, limitStateOf(w)
		if cpus := cmp.Or(w.Requested().CPUs, 1); isolates && cpus != cmp.Or(state.cpus, 1) {
			c.cpus, state.cpus = cpus, cpus
		}
		if c.cpus > 0 || w.Limits.Memory > 0 {
			checks = append(checks, new(c))
		}
	}
	return checks
}

// finish schedules the next check, unless no worker needs one before it gets work.
func (li *Limiter) finish(checks []*limitCheck) {
	li.watching = false
	if len(checks) > 0 {
		li.schedule()
	}
	for w := range li.workers.Values() {
		if w.Busy() {
			li.Watch(w)
		}
	}
}

// Kill kills a worker that has exceeded its limit, unless its work has finished meanwhile.
func (li *Limiter) Kill(w *kernel.Worker) {
	if li.workers.Get(w.ID) != w || w.Killed != "" || !w.Busy() {
		return
	}
	w.NoteKilled(string(workerpool.CauseMemoryLimit))
	li.Sched.Retire(w.Sched, li.Loop.Now())
	if err := li.workers.killProcess(w.ID, workerpool.CauseMemoryLimit); err != nil {
		li.Log.Error("cannot kill a worker", "pid", w.PID(), "error", err)
	}
}

// overLimit reports whether the node or the kernel has killed a worker at its memory limit.
func overLimit(w *kernel.Worker, exit workerpool.ExitReason) bool {
	return exit.Cause == workerpool.CauseMemoryLimit || w.Killed == string(workerpool.CauseMemoryLimit)
}

// limitError returns the error for the work of a worker that was killed at its memory limit.
func limitError(w *kernel.Worker, exit workerpool.ExitReason) *mobulav1.ErrorValue {
	// The kernel kills a process when it reaches the limit, which may be long after the last check.
	limit := w.Limits.Memory
	peak := max(limitStateOf(w).peak, limit)
	return &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_OUT_OF_MEMORY, Pid: w.PID(), Stack: stackOf(exit),
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED, MemoryLimitBytes: limit, PeakMemoryBytes: peak,
		Message: fmt.Sprintf("it exceeded its memory limit of %s, and was killed at a peak of %s",
			bytesize.Format(limit), bytesize.Format(peak)),
		Hint: "raise its memory_limit, or make it use less memory",
	}
}
