package workerpool

import (
	"context"
	"os"
	"runtime"
	"sync"
)

// forker runs functions on one thread for as long as the pool is open. Children forked on that thread get their
// parent-death signal when the thread exits, which happens when this process exits or stop is called.
type forker struct {
	work     chan func()
	stopOnce sync.Once
	stopped  chan struct{}
}

func newForker() *forker {
	f := &forker{work: make(chan func()), stopped: make(chan struct{})}
	go f.run()
	return f
}

func (f *forker) run() {
	defer close(f.stopped)
	runtime.LockOSThread() // Never unlocked, so the thread exits with the goroutine.
	for fn := range f.work {
		fn()
	}
}

// do runs fn on the thread and waits for it. Once fn has started, do waits for it even if ctx is cancelled. It must not
// be called after stop.
func (f *forker) do(ctx context.Context, fn func()) error {
	done := make(chan struct{})
	select {
	case f.work <- func() { defer close(done); fn() }:
		<-done
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// stop makes the thread exit.
func (f *forker) stop() {
	f.stopOnce.Do(func() { close(f.work) })
	<-f.stopped
}

// program describes a process to start.
type program struct {
	executable *os.File // nil to use path
	path       string
	args       []string
	env        []string
	dir        string
	files      []*os.File // indexed by descriptor number in the child
}
