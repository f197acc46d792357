package workers

import (
	"crypto/rand"
	"errors"
	"iter"
	"maps"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

// Table starts and stops worker processes when the scheduler asks for that. It knows how to start a worker of
// each language, and turns the exit of a process into an error for the tasks that it ran.
//
// Invariants:
//   - A worker is in the table from Start until its start has failed or Remove is called. The scheduler is told
//     of exactly one of the two.
//   - A kill or stop that is requested before the process exists is applied as soon as the process has started.
type Table struct {
	*kernel.Shared

	envs *EnvBuilder

	pool        Pool
	byID        map[id.Worker]*kernel.Worker
	exits       []Exit                          // recently exited workers for listings, the newest last
	startErrors map[id.Job]*mobulav1.ErrorValue // why the last worker of each job failed to start
	// Each is closed when its worker has exited; nil unless AwaitExits waits.
	awaited map[id.Worker]chan struct{}
}

// All yields the workers in no particular order.
func (wt *Table) All() iter.Seq2[id.Worker, *kernel.Worker] { return maps.All(wt.byID) }

// Len returns the number of workers.
func (wt *Table) Len() int { return len(wt.byID) }

// Get returns the worker with that id, or nil.
func (wt *Table) Get(key id.Worker) *kernel.Worker { return wt.byID[key] }

// SortedIDs returns the ids of the workers in order.
func (wt *Table) SortedIDs() []id.Worker { return kernel.SortedIDs(wt.byID) }

// Values yields the workers in no particular order.
func (wt *Table) Values() iter.Seq[*kernel.Worker] { return maps.Values(wt.byID) }

// Start starts a process for the scheduler's worker, in the background.
func (wt *Table) Start(sw *scheduler.Worker) {
	j, _ := sw.Job().Record.(*kernel.Job)
	w := &kernel.Worker{
		Job:           j,
		Sched:         sw,
		Isolated:      sw.Kind() == scheduler.Isolated,
		Language:      workerLanguage(j, sw.Env()),
		Revoking:      make(map[uint32]*scheduler.Lane),
		Abandoned:     make(map[uint64]*kernel.Task),
		AbandonedRefs: make(map[uint64]kernel.AbandonedRefs),
		Started:       time.Now(),
		Limits:        wt.limitsOf(sw),
	}
	_, _ = rand.Read(w.ID[:]) // Read never returns an error.
	sw.Record, w.Record = w, w
	w.Init(sw, w.Isolated)
	wt.byID[w.ID] = w
	spec := wt.workerSpec(j, sw.Env(), w.Isolated)
	spec.Worker, spec.Group = w.ID, w.Limits.Group
	collectBeforeLimit(spec.Env, w)
	addImports(&spec, j, sw.Imports())
	var err error
	w.GPUs, err = restrictDevices(spec.Env, wt.Config.GPUVariable, deviceGrants(w, wt.Sched.Ledger(), spec.Env))
	wt.Loop.GoBackground(func() {
		var p kernel.Process
		if err == nil {
			j.Workers.CheckDriverDir()
			p, err = wt.launch(spec)
		}
		wt.Loop.Locked(func() {
			if poolOfJob(j).launchError = err; err != nil {
				delete(wt.byID, w.ID)
				// Log it once per job, and not during a shutdown.
				if !errors.Is(err, workerpool.ErrClosed) && wt.Ctx.Err() == nil && !j.Ended() &&
					wt.startErrors[j.ID] == nil {
					wt.Log.Warn("worker could not be started", "job", j.ID, "error", err)
				}
				wt.StartFailed(j, err)
				wt.Sched.WorkerStartFailed(sw, wt.Loop.Now())
				return
			}
			w.OnProcessStarted(p)
			switch { // Apply what was requested before the process existed.
			case w.Killed != "":
				wt.Kill(w, w.Killed)
			case sw.State() == "stopping":
				wt.Stop(sw)
			}
		})
	})
}

// limitsOf returns the limits of a new worker.
func (wt *Table) limitsOf(sw *scheduler.Worker) kernel.WorkerLimits {
	l := kernel.WorkerLimits{Memory: sw.MemoryLimit()}
	if wt.Config.Groups != nil {
		l.Group = wt.Config.Groups.New(l.Memory)
	}
	return l
}

// launch starts a process. If the job's workers are in a crash loop, it first waits as long as the pool demands. The
// caller must not hold the lock.
func (wt *Table) launch(spec workerpool.Spec) (kernel.Process, error) {
	for {
		p, err := wt.pool.Start(wt.Ctx, spec)
		backoff, pause := errors.AsType[*workerpool.BackoffError](err)
		if !pause {
			return p, err
		}
		select {
		case <-time.After(backoff.RetryAfter):
		case <-wt.Ctx.Done():
			return nil, err
		}
	}
}

// Remove takes a worker whose process has exited out of the table, and remembers its exit for listings.
func (wt *Table) Remove(w *kernel.Worker, exit workerpool.ExitReason) {
	delete(wt.byID, w.ID)
	if gone := wt.awaited[w.ID]; gone != nil {
		close(gone)
	}
	if !w.Job.Transient() || !w.Job.Ended() { // A worker that has exited before its job is an event for the operator.
		wt.exits = kernel.AppendBounded(wt.exits, Exit{Worker: w, Reason: exit})
	}
}

// ForgetJob drops what is kept for the workers of a job that has ended.
func (wt *Table) ForgetJob(j *kernel.Job) {
	delete(wt.startErrors, j.ID)
	wt.pool.Forget(j.ID)
	if scratch := scratchOf(j, wt.NodeDir()); scratch.End() {
		wt.Loop.GoBackground(scratch.Sweep)
	}
}
