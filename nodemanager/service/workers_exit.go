package service

import (
	"os"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/workerpool"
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

// stopGrace returns how long the worker may take to exit after it has been asked to.
func (w *worker) stopGrace() time.Duration {
	if w.cleansUp {
		return cleanUpGrace
	}
	return workerStopGrace
}

// shutdownGrace returns how long a closing node waits for a worker to exit. With 0, the worker is killed at once.
func (wt *workerTable) shutdownGrace(w *worker) time.Duration {
	switch {
	case leaseIsOver(wt.shared): // Other nodes may already run the worker's actors.
		return 0
	case w.cleansUp, os.Getenv("GOCOVERDIR") != "":
		return cleanUpGrace
	case wt.tracer.Enabled():
		return spanFlushGrace
	default:
		return 0
	}
}

// awaitExits asks the workers of a closing node to exit, and waits for each for its grace period. A worker that is
// killed closes no actors, exports no spans and writes no coverage data. The caller must not hold the lock.
func (wt *workerTable) awaitExits() {
	type exit struct {
		gone  chan struct{}
		grace time.Duration
	}
	var exits []exit
	var open []*session
	wt.loop.lock()
	wt.awaited = make(map[id.Worker]chan struct{})
	for _, wid := range wt.sortedIDs() {
		w := wt.byID[wid]
		grace := wt.shutdownGrace(w)
		if grace == 0 || w.session == nil {
			continue
		}
		wt.awaited[wid] = make(chan struct{})
		exits, open = append(exits, exit{wt.awaited[wid], grace}), append(open, w.session)
		if w.cleansUp {
			// It records why the worker exits. The worker may have exited already.
			_ = wt.pool.Stop(wid, grace, workerpool.CauseShutdown)
		}
	}
	wt.loop.unlock()
	frame := &mobulav1.Exit{Reason: "the node is shutting down"}
	for _, s := range open {
		if s.worker.urgent.send(s.conn, s.worker.process, mobulav1.FrameKind_FRAME_KIND_EXIT, frame) == nil {
			s.conn.TryFlush()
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
