package workers

import (
	"errors"
	"os"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

const (
	// workerStopGrace is how long a worker may take to exit after it has been asked to.
	workerStopGrace = 2 * time.Second
	// cleanUpGrace replaces workerStopGrace for a worker that runs the user's clean-up code. It is also the time for
	// writing coverage data.
	cleanUpGrace = 5 * time.Second // limits.md: workerCleanUp
	// spanFlushGrace is how long workers may take to export their spans when the node closes.
	spanFlushGrace = time.Second
)

// stopGraceOf returns how long the worker may take to exit after it has been asked to.
func stopGraceOf(w *kernel.Worker) time.Duration {
	if w.CleansUp {
		return cleanUpGrace
	}
	return workerStopGrace
}

// Stop asks an idle worker to exit, and kills it after its grace period.
func (wt *Table) Stop(sw *scheduler.Worker) {
	w, _ := sw.Record.(*kernel.Worker)
	if w == nil {
		return
	}
	wt.Loop.SendAndSignal(w, mobulav1.FrameKind_FRAME_KIND_EXIT, &mobulav1.Exit{Reason: "nothing to do"})
	if w.Process == nil {
		return
	}
	cause := workerpool.CauseIdle
	if w.Job.Ended() {
		cause = workerpool.CauseJob
	}
	if err := wt.pool.Stop(w.ID, stopGraceOf(w), cause); err != nil && !errors.Is(err, workerpool.ErrNotRunning) {
		wt.Log.Error("worker could not be stopped", "pid", w.Process.PID(), "error", err)
	}
}

// Kill kills a worker's process at once.
func (wt *Table) Kill(w *kernel.Worker, why string) {
	w.NoteKilled(why)
	if w.Process == nil {
		return
	}
	if err := wt.killProcess(w.ID, workerpool.CauseCancelled); err != nil {
		wt.Log.Error("worker could not be killed", "pid", w.Process.PID(), "error", err)
	}
}

// killProcess kills a process of the pool. A process that has exited already is no error.
func (wt *Table) killProcess(wid id.Worker, cause workerpool.Cause) error {
	if err := wt.pool.Kill(wid, cause); err != nil && !errors.Is(err, workerpool.ErrNotRunning) {
		return err
	}
	return nil
}

// OnLeaving is called when a worker announces that it takes no more tasks and exits.
func (wt *Table) OnLeaving(w *kernel.Worker) {
	wt.Lifecycle.Exiting(&w.Executor, wt.Loop.Now())
	wt.KillSoon(w)
}

// KillSoon stops a worker that has not exited after kernel.Limits.Lost. It waits because the process's own exit status
// explains more than a kill.
func (wt *Table) KillSoon(w *kernel.Worker) {
	time.AfterFunc(wt.Limits.Lost, func() {
		wt.Loop.Lock()
		defer wt.Loop.Unlock()
		if wt.Loop.Closing() || wt.byID[w.ID] != w {
			return
		}
		if err := wt.pool.Stop(w.ID, stopGraceOf(w), workerpoolCause(w)); err != nil &&
			!errors.Is(err, workerpool.ErrNotRunning) {
			wt.Log.Error("worker without a session could not be stopped", "pid", w.PID(), "error", err)
		}
	})
}

// workerpoolCause returns the cause with which KillSoon stops a worker.
func workerpoolCause(w *kernel.Worker) workerpool.Cause {
	if w.Job.Ended() {
		return workerpool.CauseShutdown
	}
	return workerpool.CauseRetired
}

// RetireOrphans gives no more work to the workers whose zygote is lost. Their exits are reported one at a time. Without
// this step, the work of the first worker could move to the second, and one failure would cost it two retries or
// restarts.
func (wt *Table) RetireOrphans() {
	for _, wid := range wt.SortedIDs() {
		if w := wt.byID[wid]; w.Ready && w.Process.Orphaned() {
			wt.Lifecycle.Disconnected(&w.Executor, wt.Loop.Now())
		}
	}
}

// shutdownGrace returns how long a closing node waits for a worker to exit. With 0, the worker is killed at once.
func (wt *Table) shutdownGrace(w *kernel.Worker) time.Duration {
	switch {
	case kernel.LeaseIsOver(wt.Shared): // Other nodes may already run the worker's actors.
		return 0
	case w.CleansUp, os.Getenv("GOCOVERDIR") != "":
		return cleanUpGrace
	case wt.Tracer.Enabled():
		return spanFlushGrace
	default:
		return 0
	}
}

// AwaitExits asks the workers of a closing node to exit, and waits for each for its grace period. A worker that is
// killed closes no actors, exports no spans and writes no coverage data. The caller must not hold the lock.
func (wt *Table) AwaitExits() {
	type exit struct {
		gone  chan struct{}
		grace time.Duration
	}
	var exits []exit
	var open []*kernel.Session
	wt.Loop.Lock()
	wt.awaited = make(map[id.Worker]chan struct{})
	for _, wid := range wt.SortedIDs() {
		w := wt.byID[wid]
		grace := wt.shutdownGrace(w)
		if grace == 0 || w.Session == nil {
			continue
		}
		wt.awaited[wid] = make(chan struct{})
		exits, open = append(exits, exit{wt.awaited[wid], grace}), append(open, w.Session)
		if w.CleansUp {
			// It records why the worker exits. The worker may have exited already.
			_ = wt.pool.Stop(wid, grace, workerpool.CauseShutdown)
		}
	}
	wt.Loop.Unlock()
	frame := &mobulav1.Exit{Reason: "the node is shutting down"}
	for _, s := range open {
		if s.Worker.Urgent.Send(s.Conn, s.Worker.Process, mobulav1.FrameKind_FRAME_KIND_EXIT, frame) == nil {
			s.Conn.TryFlush()
		}
	}
	began := time.Now()
	for _, x := range exits {
		select {
		case <-x.gone:
		case <-time.After(x.grace - time.Since(began)):
		}
	}
}
