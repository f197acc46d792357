package shard

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/mobula-dev/mobula/controlplane/shardcore"
)

// This file is the disk watchdog. The Raft library writes to the disk on its main goroutine, and its futures have no
// timeout. A write that hangs, for example on a dead network disk, therefore blocks everything that waits for the
// library. Callers of a Shard must not hang, so the watchdog monitors the commit loop. When that loop has waited for
// Config.DiskTimeout, all waiting and new writes fail with [shardcore.ErrDiskStalled] until the disk responds. For
// writes that were already proposed, the error is wrapped in an [shardcore.UnknownError]. A sole voter still serves
// reads from its applied state.
//
// A stuck write cannot be canceled. When the disk responds, the write completes and the shard resumes. The reads that
// Open makes before Raft starts are not watched, because only the caller of Open waits for them.

// startWaits is how many DiskTimeouts a start waits for its election, and for each entry of the log to be applied.
const startWaits = 10

// watch monitors the operations of one goroutine, which do not overlap. Its callbacks run with mu held, so no other
// lock may be held when mu is taken.
type watch struct {
	cfg    *Config
	resume func() // Undoes stall.
	timer  *time.Timer

	mu      sync.Mutex
	began   time.Time // guarded by mu, as are the fields below; zero while there is nothing to watch.
	stall   func()
	stalled bool
}

func newWatch(cfg *Config, resume func()) *watch {
	w := &watch{cfg: cfg, resume: resume}
	w.timer = time.AfterFunc(cfg.DiskTimeout, w.late)
	w.timer.Stop()
	return w
}

// begin arranges for stall to be called on its own goroutine, unless end is called within Config.DiskTimeout.
func (w *watch) begin(stall func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.began, w.stall = time.Now(), stall
	w.timer.Reset(w.cfg.DiskTimeout)
}

// end calls resume if stall was called.
func (w *watch) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer.Stop()
	if w.stalled {
		w.cfg.Logger.Warn("control plane's disk answers again", "took", time.Since(w.began), "dir", w.cfg.Dir)
		w.resume()
	}
	w.began, w.stall, w.stalled = time.Time{}, nil, false
}

// late is the timer's callback. It may run after end, or even after the next begin.
func (w *watch) late() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stall == nil || time.Since(w.began) < w.cfg.DiskTimeout {
		return
	}
	w.stalled = true
	w.cfg.Logger.Warn("control plane's disk does not answer; waiting callers get an error", "for",
		w.cfg.DiskTimeout, "dir", w.cfg.Dir)
	w.stall()
}

// elected waits until the sole voter leads. It fails early if the disk is full.
func (s *Shard) elected(ctx context.Context, leading <-chan bool) error {
	tick := time.NewTicker(s.cfg.DiskTimeout)
	defer tick.Stop()
	for range startWaits {
		select {
		case <-leading:
			return nil
		case <-ctx.Done():
			return fmt.Errorf("wait for election: %w", errors.Join(context.Cause(ctx), s.store.failure()))
		case <-tick.C:
		}
		if err := s.store.failure(); isFull(err) {
			return fmt.Errorf("wait for election: %w: %w", shardcore.ErrDiskFull, err)
		}
	}
	return fmt.Errorf("wait for election: %w", errors.Join(shardcore.ErrDiskStalled, s.store.failure()))
}

// replay waits until the log is applied, which may take its time as long as it makes progress.
func (s *Shard) replay(ctx context.Context) error {
	done := make(chan error, 1)
	go func() { done <- s.raft.Barrier(0).Error() }() // It ends when Raft answers, at the latest when it is shut down.
	tick := time.NewTicker(startWaits * s.cfg.DiskTimeout)
	defer tick.Stop()
	path := filepath.Join(s.cfg.Dir, logFile)
	for last := s.fsm.Applied(); ; {
		select {
		case err := <-done:
			if err == nil {
				err = s.fsm.Halted()
			}
			if err != nil {
				return fmt.Errorf("replay log %s: %w", path, err)
			}
			return nil
		case <-ctx.Done():
			return fmt.Errorf("replay log %s: %w", path, context.Cause(ctx))
		case <-tick.C:
			index := s.fsm.Applied()
			if index == last {
				return fmt.Errorf("replay log %s: no progress after entry %d: %w", path, index,
					shardcore.ErrDiskStalled)
			}
			last = index
		}
	}
}
