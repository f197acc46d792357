// Package worker runs tasks and actors inside a worker process: it takes Execute frames from the session, runs the
// registered functions on lanes, and sends their outcomes back.
//
// A lane runs one call after another on its own goroutine, which exits when the lane is empty. An actor with
// max_concurrency above one runs its calls on that many goroutines. Each concurrency group of an actor is a further
// lane. Worker.mu guards everything, and user code runs without it.
package worker

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"sync"
	"sync/atomic"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/busypoll"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
	"github.com/mobula-dev/mobula/internal/gcpace"
	"github.com/mobula-dev/mobula/internal/id"
)

// Worker runs the calls that its node sends.
type Worker struct {
	rt      *core.Runtime
	gpus    gpus
	permit  permit
	threads *threads // nil in a shared worker, and if the user has set GOMAXPROCS

	poller busypoll.Poller
	idle   atomic.Bool // a lane polls, and no call has arrived since

	setup   core.WorkerSetup // nil if the program has no set-up function
	onSetUp func()

	mu             sync.Mutex // guards the fields below
	templates      map[uint32]*template
	lanes          map[uint32]*lane
	actors         map[id.Actor]*actor
	closing        map[id.Actor]*closure // the actors whose Close has not returned
	calls          map[uint64]*call
	busy           calls // running calls that hold their CPUs
	substitutes    calls // running calls that have released their CPUs for anonymous gets; see block.go
	anonymousGets  int   // blocked gets whose context names no call
	anonymousWaits awaits
	warned         bool  // the warning about anonymous gets was printed
	tick           int64 // counts the checks for long waits; see longwait.go
	leaving        bool  // the worker has told the node that it starts no more calls
	silent         bool  // the worker is shutting down, and sends no more outcomes
	ticking        bool  // another check is scheduled

	itemsUsed, itemsGranted uint64        // bytes of stream items
	itemsMoved              chan struct{} // closed when more items may be sent; nil while nobody waits

	exit     chan struct{} // closed by an Exit frame
	exitOnce sync.Once

	described sync.Once // the node has been given the schemas of this program
}

// actor is an actor in this process.
type actor struct {
	state any
	class string
	saver saver
	lane  uint32
}

// lane is a queue of calls; running counts the calls that have started.
type lane struct {
	number  uint32
	queue   []*call
	running int
	limit   int
	groups  map[string]*lane // the concurrency groups of the lane's actor, which have queues and limits of their own
}

// call is one Execute frame, from its arrival to its outcome.
type call struct {
	handle  uint64
	frame   *mobulav1.Execute // valid while the call is in Worker.calls, and for its own goroutine until recycle
	tmpl    *template
	f       *core.Func // the function that serves the call; set when the call starts
	lane    *lane
	refused error // why the call must not run; nil if it may
	alone   bool  // the worker had no other call when it arrived
	begun   bool
	exposed bool // user code has a function that refers to the frame or the outcome; see recycle
	cancel  context.CancelCauseFunc
	stopped *cancelled
	task    core.Task
	blocker blocker

	runs       bool   // its task has started and has not finished
	waitedNs   int64  // how long it waited in this process; 0 while tracing is off
	read       uint64 // items of its stream that were read
	blocks     int    // the number of gets in which the task is blocked
	asked      bool   // the node may not have released its CPU, because the requested object may be ready
	awaits     awaits
	in         *calls // the list that contains the call; nil if none does
	prev, next *call
}

// New returns a worker. Attach must be called before frames arrive.
func New() *Worker {
	return &Worker{
		templates: make(map[uint32]*template),
		lanes:     make(map[uint32]*lane),
		actors:    make(map[id.Actor]*actor),
		closing:   make(map[id.Actor]*closure),
		calls:     make(map[uint64]*call),
		exit:      make(chan struct{}),
		threads:   newThreads(),
		setup:     core.SetupOr(nil),
	}
}

// PaceCollector makes a busy shared worker collect garbage less often. A node may have thousands of isolated workers,
// so those must stay small.
func (w *Worker) PaceCollector(ctx context.Context) {
	if w.threads == nil {
		gcpace.Start(ctx, gcpace.Garbage{Min: 16 << 20})
	}
}

// Attach gives the worker its runtime.
func (w *Worker) Attach(rt *core.Runtime) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.rt, w.itemsGranted = rt, cmp.Or(rt.Session.Welcome().GetItemCreditBytes(), math.MaxUint64)
}

// WhenSetUp calls f once the program's set-up functions have succeeded, or at once if it has none. It must be called
// before frames arrive.
func (w *Worker) WhenSetUp(f func()) {
	if w.onSetUp = f; w.setup == nil {
		f()
	}
}

// Exiting is closed when the node has asked the worker to exit, or a task with GPUs has finished.
func (w *Worker) Exiting() <-chan struct{} { return w.exit }

// Frame implements session.WorkerHandler.
func (w *Worker) Frame(kind mobulav1.FrameKind, payload []byte) error {
	switch kind {
	case mobulav1.FrameKind_FRAME_KIND_EXECUTE:
		m, _ := frames.Get().(*mobulav1.Execute)
		if err := m.UnmarshalVT(payload); err != nil {
			return err
		}
		return w.execute(m)
	case mobulav1.FrameKind_FRAME_KIND_TEMPLATE:
		m := new(mobulav1.Template)
		if err := m.UnmarshalVT(payload); err != nil {
			return err
		}
		w.mu.Lock()
		if m.GetName() != "" {
			w.templates[m.GetId()] = newTemplate(m)
		} else {
			delete(w.templates, m.GetId()) // no call of it will come
		}
		w.mu.Unlock()
		return nil
	case mobulav1.FrameKind_FRAME_KIND_REVOKE:
		var m mobulav1.Revoke
		if err := m.UnmarshalVT(payload); err != nil {
			return err
		}
		return w.revoke(m.GetLane())
	case mobulav1.FrameKind_FRAME_KIND_CANCEL_TASK:
		var m mobulav1.CancelTask
		if err := m.UnmarshalVT(payload); err != nil {
			return err
		}
		w.cancel(&m)
		return nil
	case mobulav1.FrameKind_FRAME_KIND_CREDIT:
		var m mobulav1.Credit
		if err := m.UnmarshalVT(payload); err != nil {
			return err
		}
		w.mayYield(func() { w.itemsGranted = max(w.itemsGranted, m.GetItemBytes()) })
		return nil
	case mobulav1.FrameKind_FRAME_KIND_CONSUMED:
		var m mobulav1.Consumed
		if err := m.UnmarshalVT(payload); err != nil {
			return err
		}
		w.mayYield(func() {
			if c := w.calls[m.GetHandle()]; c != nil {
				c.read = max(c.read, m.GetItems())
			}
		})
		return nil
	case mobulav1.FrameKind_FRAME_KIND_ACTOR_GONE:
		var m mobulav1.ActorGone
		if err := m.UnmarshalVT(payload); err != nil {
			return err
		}
		if aid, err := id.FromBytes[id.Actor](m.GetActorId()); err == nil {
			w.dropActor(aid)
		}
		return nil
	case mobulav1.FrameKind_FRAME_KIND_EXIT:
		w.exitOnce.Do(func() { close(w.exit) })
		return nil
	default:
		return fmt.Errorf("worker does not know frame %v", kind)
	}
}

// execute puts a call on its lane.
func (w *Worker) execute(m *mobulav1.Execute) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	t := w.templates[m.GetTemplate()]
	if t == nil {
		return fmt.Errorf("template %d was not announced", m.GetTemplate())
	}
	l := w.lanes[m.GetLane()]
	if l == nil {
		l = &lane{number: m.GetLane(), limit: 1}
		w.lanes[l.number] = l
	}
	var refused error
	if name := t.frame.GetOptions().GetConcurrencyGroup(); name != "" {
		if group := l.groups[name]; group != nil {
			l = group
		} else {
			refused = fmt.Errorf("the actor has no concurrency group %q", name)
			l = &lane{number: l.number, limit: 1} // The error does not wait for the actor's other calls.
		}
	}
	c := &call{handle: m.GetHandle(), frame: m, tmpl: t, lane: l, refused: refused, alone: len(w.calls) == 0}
	if c.alone {
		w.idle.Store(false)
	}
	w.calls[m.GetHandle()] = c
	l.queue = append(l.queue, c)
	if l.running < l.limit {
		l.running++
		go w.runLane(l)
	}
	return nil
}

// runLane runs the calls of a lane until none is left. If a call exits the goroutine, the lane continues on a new one.
func (w *Worker) runLane(l *lane) {
	empty, alone := false, false
	defer func() {
		if !empty {
			go w.runLane(l)
		}
	}()
	for {
		w.mu.Lock()
		if len(w.calls) == 0 && alone {
			w.pollForCall()
		}
		if len(l.queue) == 0 || w.leaving {
			l.running--
			if l.running == 0 && l.limit == 1 && l.groups == nil && w.lanes[l.number] == l {
				delete(w.lanes, l.number) // a lane of an actor keeps its limit
			}
			w.mu.Unlock()
			empty = true
			w.flush()
			return
		}
		c := l.queue[0]
		l.queue[0] = nil
		l.queue = l.queue[1:]
		if len(l.queue) == 0 {
			l.queue = nil
		}
		c.begun, alone = true, c.alone
		w.mu.Unlock()
		if !c.frame.GetNeedsPermit() || w.permit.acquire(w.rt.Session) == nil { // a failed session stops the process
			w.run(c)
		}
	}
}

// pollForCall sends the outcome of a call that came alone, and waits briefly for the caller's next call. It releases mu
// while it waits.
func (w *Worker) pollForCall() {
	w.idle.Store(true)
	w.mu.Unlock()
	defer w.mu.Lock()
	w.flush()
	w.poller.Poll(func() bool { return !w.idle.Load() })
}

// flush sends the appended outcomes. It ignores errors, because a failed connection stops the process anyway.
func (w *Worker) flush() { _ = w.rt.Session.Flush() }

// cancel cancels the context of a running call. A call that has not started runs with a cancelled context.
func (w *Worker) cancel(m *mobulav1.CancelTask) {
	why := &cancelled{reason: m.GetReason()}
	w.mu.Lock()
	var cancel context.CancelCauseFunc
	c := w.calls[m.GetHandle()]
	if c != nil {
		c.stopped, cancel = why, c.cancel
	}
	w.mu.Unlock()
	switch {
	case cancel == nil:
	case m.GetSuperseded():
		c.task.Loss.Record(func() { cancel(why) })
	default:
		cancel(why)
	}
}

// cancelled is the cause of a context that the node cancelled.
type cancelled struct{ reason string }

// Error implements error.
func (c *cancelled) Error() string { return c.reason }

// Is makes errors.Is(cause, context.Canceled) true.
func (c *cancelled) Is(target error) bool { return target == context.Canceled }

// revoke returns the calls of a lane that have not started to the node.
func (w *Worker) revoke(number uint32) error {
	w.mu.Lock()
	m := mobulav1.Revoked{Lane: number}
	if l := w.lanes[number]; l != nil {
		m.Returned = w.takeQueue(l)
		for _, group := range l.groups {
			m.Returned = append(m.Returned, w.takeQueue(group)...)
		}
	}
	w.mu.Unlock()
	if err := w.rt.Session.Send(mobulav1.FrameKind_FRAME_KIND_REVOKED, &m); err != nil {
		return err
	}
	w.rt.Session.Kick()
	return nil
}

// takeQueue empties a lane's queue and returns the handles. It needs mu.
func (w *Worker) takeQueue(l *lane) []uint64 {
	var handles []uint64
	for _, c := range l.queue {
		handles = append(handles, c.handle)
		delete(w.calls, c.handle)
	}
	l.queue = nil
	return handles
}
