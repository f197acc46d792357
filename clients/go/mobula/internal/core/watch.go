package core

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/session"
	"github.com/mobula-dev/mobula/internal/cause"
)

// watches carries the cancellation of contexts to the tasks that were submitted with them. There is one watch per
// context, not one per task: contexts are few and calls are many.
type watches struct {
	mu  sync.Mutex // guards all
	all map[<-chan struct{}]*watch
}

// watch is one context and the tasks submitted with it that may still run.
type watch struct {
	session *session.Session
	tasks   []uint64     // the sequence numbers of their submissions; a pointer would keep a result alive
	ended   *atomic.Bool // shared with the results, which must not keep the context alive
	prune   int          // length at which finished tasks are dropped
	stop    func() bool
	loss    *session.Loss // of the attempt that the context belongs to
}

const pruneFirst = 64

// add watches ctx for the task that makes o, whose submission has that sequence number.
func (w *watches) add(ctx context.Context, o *session.Object, sequence uint64, loss *session.Loss) {
	done := ctx.Done()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.all == nil {
		w.all = make(map[<-chan struct{}]*watch)
	}
	x := w.all[done]
	if x == nil {
		x = &watch{session: o.Session(), ended: new(atomic.Bool), prune: pruneFirst, loss: loss}
		x.stop = context.AfterFunc(ctx, func() { w.fire(ctx) })
		w.all[done] = x
	}
	o.EndWith(x.ended)
	x.tasks = append(x.tasks, sequence)
	if len(x.tasks) >= x.prune {
		x.drop()
	}
}

// stopAll stops watching all contexts. A context that outlives the session would otherwise keep the whole session in
// memory.
func (w *watches) stopAll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, x := range w.all {
		x.stop()
	}
	w.all = nil
}

// drop forgets tasks that are done.
func (x *watch) drop() {
	x.tasks = session.KeepUnfinished(x.session, x.tasks)
	x.prune = max(pruneFirst, 2*len(x.tasks))
}

// fire cancels what still runs, unless the task that the context belongs to has returned or has lost. The cause does
// not show a loss, because the task may cancel a context of its own on its way out. A wait that ended with the context
// calls fire too, to know what becomes of the task: whoever is first does the work.
func (w *watches) fire(ctx context.Context) {
	why := cause.Of(ctx)
	w.mu.Lock()
	x := w.all[ctx.Done()]
	delete(w.all, ctx.Done())
	if x == nil || errors.Is(why, ErrReturned) || x.loss.Happened() {
		w.mu.Unlock()
		return
	}
	x.ended.Store(true)
	w.mu.Unlock()
	if errors.Is(why, context.DeadlineExceeded) {
		return // the node knows the deadline
	}
	for _, sequence := range x.tasks {
		if o := session.Unfinished(x.session, sequence); o != nil && x.session.Cancel(o, false, true) != nil {
			return // the session has ended: there is nothing left to cancel
		}
	}
}
