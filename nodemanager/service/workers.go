package service

import (
	"crypto/rand"
	"errors"
	"fmt"
	"iter"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/workerpool"
)

// workerTable starts and stops worker processes when the scheduler asks for that. It knows how to start a worker of
// each language, and turns the exit of a process into an error for the tasks that it ran.
//
// Invariants:
//   - A worker is in the table from start until its start has failed or Node.workerEnded has run. The scheduler is told
//     of exactly one of the two.
//   - A kill or stop that is requested before the process exists is applied as soon as the process has started.
type workerTable struct {
	*shared
	loop *eventLoop

	envs environmentSetup

	pool        processes
	byID        map[id.Worker]*worker
	exits       []workerExit                    // recently exited workers for listings, the newest last
	startErrors map[id.Job]*mobulav1.ErrorValue // why the last worker of each job failed to start
	// Each is closed when its worker has exited; nil unless awaitExits waits.
	awaited map[id.Worker]chan struct{}
}

// environmentSetup sets up a job's own runtime environment before the job's first task.
type environmentSetup interface {
	get(j *job, key string) *environment
	setUp(e *environment)
}

// all yields the workers in no particular order.
func (wt *workerTable) all() iter.Seq2[id.Worker, *worker] { return maps.All(wt.byID) }

// get returns the worker with that id, or nil.
func (wt *workerTable) get(key id.Worker) *worker { return wt.byID[key] }

// sortedIDs returns the ids of the workers in order.
func (wt *workerTable) sortedIDs() []id.Worker { return sortedIDs(wt.byID) }

// values yields the workers in no particular order.
func (wt *workerTable) values() iter.Seq[*worker] { return maps.Values(wt.byID) }

// start starts a process for the scheduler's worker, in the background.
func (wt *workerTable) start(sw *scheduler.Worker) {
	j, _ := sw.Job().Record.(*job)
	w := &worker{
		job:           j,
		sched:         sw,
		isolated:      sw.Kind() == scheduler.Isolated,
		language:      workerLanguage(j, sw.Env()),
		revoking:      make(map[uint32]*scheduler.Lane),
		abandoned:     make(map[uint64]*task),
		abandonedRefs: make(map[uint64]abandonedRefs),
		started:       time.Now(),
	}
	_, _ = rand.Read(w.id[:]) // Read never returns an error.
	sw.Record, w.Record = w, w
	w.Init(sw, w.isolated)
	wt.byID[w.id] = w
	spec := wt.workerSpec(j, sw.Env(), w.isolated)
	spec.Worker = w.id
	addImports(&spec, j, sw.Imports())
	var err error
	w.gpus, err = restrictDevices(spec.Env, wt.cfg.GPUVariable, deviceGrants(w, wt.sched.Ledger(), spec.Env))
	wt.loop.goBackground(func() {
		var p process
		if err == nil {
			j.workers.checkDriverDir()
			p, err = wt.launch(spec)
		}
		wt.loop.locked(func() {
			if j.workers.launchError = err; err != nil {
				delete(wt.byID, w.id)
				// Log it once per job, and not during a shutdown.
				if !errors.Is(err, workerpool.ErrClosed) && wt.ctx.Err() == nil && !j.Ended() &&
					wt.startErrors[j.id] == nil {
					wt.log.Warn("worker could not be started", "job", j.id, "error", err)
				}
				wt.startFailed(j, err)
				wt.sched.WorkerStartFailed(sw, wt.loop.now())
				return
			}
			w.onProcessStarted(p)
			switch { // Apply what was requested before the process existed.
			case w.killed != "":
				wt.kill(w, w.killed)
			case sw.State() == "stopping":
				wt.stop(sw)
			}
		})
	})
}

// launch starts a process. If the job's workers are in a crash loop, it first waits as long as the pool demands. The
// caller must not hold the lock.
func (wt *workerTable) launch(spec workerpool.Spec) (process, error) {
	for {
		p, err := wt.pool.Start(wt.ctx, spec)
		backoff, pause := errors.AsType[*workerpool.BackoffError](err)
		if !pause {
			return p, err
		}
		select {
		case <-time.After(backoff.RetryAfter):
		case <-wt.ctx.Done():
			return nil, err
		}
	}
}

// crashError returns the error for the tasks and actors of a worker that has exited.
func (wt *workerTable) crashError(w *worker, exit workerpool.ExitReason) *mobulav1.ErrorValue {
	if e := wt.oomError(w, exit); e != nil {
		return e
	}
	e := &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_WORKER_CRASHED, Message: exit.String(), Pid: w.pid(),
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED, Stack: stackOf(exit),
	}
	if w.killed != "" {
		e.Message = "the node killed the worker: " + w.killed
	} else if w.overflowed {
		e.Message = "the node closed the worker's session because too many frames were waiting for the worker " +
			"to read them"
	}
	return e
}

// kill kills a worker's process at once.
func (wt *workerTable) kill(w *worker, why string) {
	w.noteKilled(why)
	if w.process == nil {
		return
	}
	if err := wt.killProcess(w.id, workerpool.CauseCancelled); err != nil {
		wt.log.Error("worker could not be killed", "pid", w.process.PID(), "error", err)
	}
}

// onLeaving is called when a worker announces that it takes no more tasks and exits.
func (wt *workerTable) onLeaving(w *worker) {
	wt.lifecycle.Exiting(&w.Executor, wt.loop.now())
	wt.killSoon(w)
}

// retireOrphans gives no more work to the workers whose zygote is lost. Their exits are reported one at a time. Without
// this step, the work of the first worker could move to the second, and one failure would cost it two retries or
// restarts.
func (wt *workerTable) retireOrphans() {
	for _, wid := range wt.sortedIDs() {
		if w := wt.byID[wid]; w.ready && w.process.Orphaned() {
			wt.lifecycle.Disconnected(&w.Executor, wt.loop.now())
		}
	}
}

// stop asks an idle worker to exit, and kills it after its grace period.
func (wt *workerTable) stop(sw *scheduler.Worker) {
	w, _ := sw.Record.(*worker)
	if w == nil {
		return
	}
	wt.loop.sendAndSignal(w, mobulav1.FrameKind_FRAME_KIND_EXIT, &mobulav1.Exit{Reason: "nothing to do"})
	if w.process == nil {
		return
	}
	cause := workerpool.CauseIdle
	if w.job.Ended() {
		cause = workerpool.CauseJob
	}
	if err := wt.pool.Stop(w.id, w.stopGrace(), cause); err != nil && !errors.Is(err, workerpool.ErrNotRunning) {
		wt.log.Error("worker could not be stopped", "pid", w.process.PID(), "error", err)
	}
}

// remove takes a worker whose process has exited out of the table, and remembers its exit for listings.
func (wt *workerTable) remove(w *worker, exit workerpool.ExitReason) {
	delete(wt.byID, w.id)
	if gone := wt.awaited[w.id]; gone != nil {
		close(gone)
	}
	if !w.job.transient() || !w.job.Ended() { // A worker that has exited before its job is an event for the operator.
		wt.exits = appendBounded(wt.exits, workerExit{worker: w, reason: exit})
	}
}

// recentExits returns a copy of the list of workers that have exited, the newest last.
func (wt *workerTable) recentExits() []workerExit { return slices.Clone(wt.exits) }

// killProcess kills a process of the pool. A process that has exited already is no error.
func (wt *workerTable) killProcess(wid id.Worker, cause workerpool.Cause) error {
	if err := wt.pool.Kill(wid, cause); err != nil && !errors.Is(err, workerpool.ErrNotRunning) {
		return err
	}
	return nil
}

// flushOutput returns when all output that a worker has written so far has been read.
func (wt *workerTable) flushOutput(wid id.Worker) { wt.pool.FlushOutput(wid) }

// forgetJob drops what is kept for the workers of a job that has ended.
func (wt *workerTable) forgetJob(j *job) {
	delete(wt.startErrors, j.id)
	wt.pool.Forget(j.id)
	if scratch := scratchOf(j, wt.directory()); scratch.End() {
		wt.loop.goBackground(scratch.Sweep)
	}
}

// startTool starts a child process that is not a worker.
func (wt *workerTable) startTool(cmd *exec.Cmd) (wait func() error, err error) {
	return wt.pool.StartTool(cmd)
}

// closePool stops all processes and waits for them.
func (wt *workerTable) closePool() error { return wt.pool.Close() }

// lease returns a function that makes the workers' lease expire d after this call.
func (wt *workerTable) lease(d time.Duration) (renew func()) { return wt.pool.Lease(d) }

// setExitNotice implements Membership.SetExitNotice.
func (wt *workerTable) setExitNotice(token string, servers []string) {
	wt.pool.SetExitNotice(token, servers)
}

// startError returns the error of a task for which no worker could be started.
func (wt *workerTable) startError(t *task) *mobulav1.ErrorValue {
	e := &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_WORKER_START, Message: "unknown reason"}
	if why := wt.startErrors[t.tmpl.job.id]; why != nil {
		e = proto.CloneOf(why)
	}
	e.Message = fmt.Sprintf("no worker process could be started for %s: %s", t.tmpl.name, e.GetMessage())
	e.Execution = mobulav1.Execution_EXECUTION_NOT_EXECUTED
	return e
}

// startFailed remembers why a worker of a job could not be started.
func (wt *workerTable) startFailed(j *job, err error) {
	if j.Ended() {
		return // No task needs the reason, and forgetJob would not delete it any more.
	}
	e := &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_WORKER_START, Message: err.Error() + otherNodeJS(j)}
	if r, ok := errors.AsType[*refusal](err); ok {
		e = r.value
	}
	if z, ok := errors.AsType[*workerpool.ZygoteError](err); ok {
		e.Message, e.Stack = z.Error(), stackOf(z.Reason)
	}
	if x, ok := errors.AsType[*startExitError](err); ok {
		e.Stack = stackOf(x.reason)
	}
	wt.startErrors[j.id] = e
}

// startExitError says that a process exited before it could be used.
type startExitError struct{ reason workerpool.ExitReason }

// Error describes the exit, and adds the last line that the process printed.
func (e *startExitError) Error() string {
	if last := e.reason.LastLine(); last != "" && !strings.Contains(e.reason.String(), last) {
		return e.reason.String() + ": " + last
	}
	return e.reason.String()
}

// stackOf returns the last lines that an exited process printed.
func stackOf(r workerpool.ExitReason) string {
	var b strings.Builder
	for _, line := range r.LastLines {
		b.WriteString(line)
		b.WriteByte('\n')
	}
	return b.String()
}

// workerpoolCause returns the cause with which killSoon stops a worker.
func workerpoolCause(w *worker) workerpool.Cause {
	if w.job.Ended() {
		return workerpool.CauseShutdown
	}
	return workerpool.CauseRetired
}

// lostGrace is how long a process may take to exit by itself after its session has closed.
const lostGrace = time.Second

// killSoon stops a worker that has not exited after lostGrace. It waits because the process's own exit status explains
// more than a kill.
func (wt *workerTable) killSoon(w *worker) {
	time.AfterFunc(wt.limits.lost, func() {
		wt.loop.lock()
		defer wt.loop.unlock()
		if wt.loop.closing() || wt.byID[w.id] != w {
			return
		}
		if err := wt.pool.Stop(w.id, w.stopGrace(), workerpoolCause(w)); err != nil &&
			!errors.Is(err, workerpool.ErrNotRunning) {
			wt.log.Error("worker without a session could not be stopped", "pid", w.pid(), "error", err)
		}
	})
}

// recentlyExited returns a worker that has exited recently, or nil.
func (wt *workerTable) recentlyExited(wid id.Worker) *worker {
	for _, x := range slices.Backward(wt.exits) {
		if x.worker.id == wid {
			return x.worker
		}
	}
	return nil
}

// oomError returns the error for the work of a process that the node or the kernel killed because memory was short. It
// returns nil for any other exit.
func (wt *workerTable) oomError(w *worker, exit workerpool.ExitReason) *mobulav1.ErrorValue {
	kernel := exit.Kind == workerpool.OOMSuspected
	if !w.oomKilled && !kernel {
		return nil
	}
	e := &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_OUT_OF_MEMORY, Message: w.killed, Pid: w.pid(), Stack: stackOf(exit),
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
		Hint:      "run fewer tasks at a time by raising their num_cpus or memory, or make each task use less memory",
	}
	if kernel {
		e.Message = exit.String()
	}
	return e
}

// workerExit is a worker and the reason for its exit, for listings.
type workerExit struct {
	worker *worker
	reason workerpool.ExitReason
}

// ended reports whether the worker has exited. Listings also wrap running workers in a workerExit.
func (e workerExit) ended() bool { return !e.reason.Ended.IsZero() }

// state returns the worker's state for listings.
func (e workerExit) state() mobulav1.WorkerState {
	w := e.worker
	switch {
	case e.ended():
		return mobulav1.WorkerState_WORKER_STATE_ENDED
	case w.Retired() || w.killed != "" || w.ready && (w.session == nil || w.sched.State() != "ready"):
		return mobulav1.WorkerState_WORKER_STATE_ENDING
	case !w.ready:
		return mobulav1.WorkerState_WORKER_STATE_STARTING
	case w.sched.Lanes() > 0:
		return mobulav1.WorkerState_WORKER_STATE_BUSY
	default:
		return mobulav1.WorkerState_WORKER_STATE_IDLE
	}
}

// exitType classifies the exit for listings.
func (e workerExit) exitType() mobulav1.ExitType {
	switch k := e.reason.Kind; {
	case e.worker.oomKilled || k == workerpool.OOMSuspected || e.reason.Cause == workerpool.CauseMemory:
		return mobulav1.ExitType_EXIT_TYPE_NODE_OUT_OF_MEMORY
	case e.worker.Forced() || k == workerpool.Killed:
		return mobulav1.ExitType_EXIT_TYPE_INTENDED_SYSTEM_EXIT
	case k == workerpool.Clean:
		return mobulav1.ExitType_EXIT_TYPE_INTENDED_USER_EXIT
	case k == workerpool.UserExit:
		return mobulav1.ExitType_EXIT_TYPE_USER_ERROR
	default:
		return mobulav1.ExitType_EXIT_TYPE_SYSTEM_ERROR
	}
}

// usePool sets the pool that starts the processes. It is called once, before the first session opens.
func (wt *workerTable) usePool(pool processes) { wt.pool = pool }
