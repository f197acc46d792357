package worker

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
)

// The node kills a worker five seconds after it has asked it to exit.
const (
	// returnTimeout is how long cancelled calls may take to return before what they use is closed.
	returnTimeout = time.Second
	// closeTimeout is how long the worker waits for an actor's Close, including returnTimeout.
	closeTimeout = 4 * time.Second // limits.md: actorClose
	// shutdownTimeout limits Close and the teardown together.
	shutdownTimeout = 4500 * time.Millisecond
)

// closure is a call of an actor's Close.
type closure struct {
	name string // the actor's type and id
	done chan struct{}
}

// Shutdown closes the actors and undoes the set-up, before the process exits. The worker starts no more calls. It also
// sends no more outcomes, so the node treats the calls that Shutdown interrupts like those of a worker that has exited,
// and not as errors of their functions.
func (w *Worker) Shutdown() {
	ctx, cancel := context.WithTimeout(context.Background(), shutdownTimeout)
	defer cancel()
	w.mu.Lock()
	w.leaving, w.silent = true, true
	w.mu.Unlock()
	w.closeActors(ctx)
	if w.setup != nil {
		w.awaitReturns(w.interrupt("the worker is exiting", func(*call) bool { return true }))
		w.setup.TearDown(ctx)
	}
}

// closeActors drops all actors, and waits until they and those that were dropped earlier are closed.
func (w *Worker) closeActors(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()
	w.mu.Lock()
	actors := slices.Collect(maps.Keys(w.actors))
	w.mu.Unlock()
	for _, aid := range actors {
		w.dropActor(aid)
	}
	w.mu.Lock()
	closures := slices.Collect(maps.Values(w.closing))
	w.mu.Unlock()
	for _, c := range closures {
		if !c.await(ctx) {
			core.Warn(fmt.Sprintf("Close of %s has not returned within %v, and its worker exits", c.name, closeTimeout))
		}
	}
}

// await reports whether Close has returned before ctx is done.
func (c *closure) await(ctx context.Context) bool {
	select {
	case <-c.done:
	case <-ctx.Done():
	}
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

// dropActor forgets an actor and cancels its calls. If the actor is an io.Closer, it is closed in the background.
func (w *Worker) dropActor(aid id.Actor) {
	w.mu.Lock()
	var closer io.Closer
	if a := w.actors[aid]; a != nil {
		delete(w.actors, aid)
		delete(w.lanes, a.lane) // the node may use the number again while calls of the actor still run
		closer, _ = a.state.(io.Closer)
	}
	var c *closure
	if closer != nil {
		c = &closure{name: fmt.Sprintf("actor %v (%T)", aid, closer), done: make(chan struct{})}
		w.closing[aid] = c
	}
	w.mu.Unlock()
	running := w.interrupt(fmt.Sprintf("actor %v has ended", aid), func(c *call) bool {
		return string(c.frame.GetActorId()) == string(aid[:])
	})
	if closer == nil {
		return
	}
	go func() {
		defer func() {
			if v := recover(); v != nil {
				core.Warn(fmt.Sprintf("Close of %s panicked: %v", c.name, v))
			}
			w.mu.Lock()
			if w.closing[aid] == c {
				delete(w.closing, aid)
			}
			w.mu.Unlock()
			close(c.done)
		}()
		w.awaitReturns(running)
		if err := closer.Close(); err != nil {
			core.Warn(fmt.Sprintf("Close of %s: %v", c.name, err))
		}
	}()
}

// interrupt cancels the chosen calls, and returns those that have started.
func (w *Worker) interrupt(reason string, chosen func(*call) bool) (running []*call) {
	why := &cancelled{reason: reason}
	var cancels []context.CancelCauseFunc
	w.mu.Lock()
	for _, c := range w.calls {
		if !chosen(c) {
			continue
		}
		if c.stopped = why; c.cancel != nil {
			running, cancels = append(running, c), append(cancels, c.cancel)
		}
	}
	w.mu.Unlock()
	for _, cancel := range cancels {
		cancel(why)
	}
	return running
}

// awaitReturns waits until the calls have returned, for at most returnTimeout. It polls, so that calls need not signal
// their end.
func (w *Worker) awaitReturns(running []*call) {
	ctx, cancel := context.WithTimeout(context.Background(), returnTimeout)
	defer cancel()
	for pause := backoff.New(time.Millisecond, returnTimeout/20); ; {
		w.mu.Lock()
		running = slices.DeleteFunc(running, func(c *call) bool { return w.calls[c.handle] != c })
		w.mu.Unlock()
		if len(running) == 0 || !pause.Wait(ctx) {
			return
		}
	}
}

// awaitPredecessor waits until the previous incarnation of an actor is closed, if it lived in this process. Both may
// use the same files.
func (w *Worker) awaitPredecessor(ctx context.Context, aid id.Actor) {
	w.mu.Lock()
	c := w.closing[aid]
	w.mu.Unlock()
	if c != nil {
		ctx, cancel := context.WithTimeout(ctx, closeTimeout)
		defer cancel()
		c.await(ctx)
	}
}
