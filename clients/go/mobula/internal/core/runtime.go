package core

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/codec"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/session"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/usermetrics"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/telemetry"
)

// Runtime is a process's session with its node, and the state that belongs to the session.
type Runtime struct {
	Session *session.Session
	// Tracer is nil until a worker has been set up, because a set-up function may install its own provider.
	Tracer atomic.Pointer[telemetry.Tracer]
	// Metrics holds the metrics that the program records; nil if the node serves none.
	Metrics *usermetrics.Report
	// Worker is notified of gets that block; nil in a driver.
	Worker Worker
	// CatchUp waits until the worker output received so far is written, or until a timeout. It is nil in a worker, and
	// if worker output is not printed.
	CatchUp func()
	// AnyRef builds the public type of a ref or a handle that is decoded into an empty interface.
	AnyRef func(codec.RefSource, codec.Ref) (any, error)
	// Driver replaces the session when that is necessary; nil in a worker.
	Driver *Driver

	watch      watches
	submitting atomic.Int64 // the calls and puts that are under way, if the driver may move
}

// Worker is the client's view of the worker that it runs in.
type Worker interface {
	// Blocker returns the blocker of a get that does not know its task.
	Blocker() session.Blocker
}

// current is the process's default runtime.
var current atomic.Pointer[Runtime]

// opened are the runtimes that the process has open, in the order in which they were opened.
var opened struct {
	mu  sync.Mutex // guards all
	all []*Runtime
}

// Enter records that rt is open. The runtime that was opened first is the default for contexts that carry none.
func Enter(rt *Runtime) {
	opened.mu.Lock()
	defer opened.mu.Unlock()
	opened.all = append(opened.all, rt)
	choose()
}

// Leave records that rt is closed. The next open runtime, if there is one, becomes the default.
func Leave(rt *Runtime) {
	rt.watch.stopAll()
	opened.mu.Lock()
	defer opened.mu.Unlock()
	opened.all = slices.DeleteFunc(opened.all, func(other *Runtime) bool { return other == rt })
	choose()
}

// choose sets the default to the first runtime whose session is still open. If there is none it takes a closed one, so
// that calls report why it closed. It needs opened.mu.
func choose() {
	var first *Runtime
	for _, rt := range opened.all {
		if rt.Session.Err() == nil ||
			rt.Driver != nil && len(rt.Driver.Addresses) > 0 && rt.Driver.State().State != Closed {
			current.Store(rt)
			return
		}
		if first == nil {
			first = rt
		}
	}
	current.Store(first)
}

// Default returns the process's default runtime, or nil.
func Default() *Runtime { return current.Load() }

// ErrNoRuntime means that no session was opened.
var ErrNoRuntime = errors.New(
	"mobula is not initialised: call mobula.Init first, and pass on the context that it returns",
)

// ErrReturned is the cause with which a task's context is cancelled when the task has returned. The tasks that it
// submitted continue.
var ErrReturned = errors.New("the task has returned")

type contextKey struct{}

// scope is a context that carries a runtime, and in a worker a task.
type scope struct {
	context.Context //nolint:containedctx // It is the parent.
	rt              *Runtime
	task            *Task
}

// Value implements context.Context.
func (s *scope) Value(key any) any {
	if _, ok := key.(contextKey); ok {
		return s
	}
	return s.Context.Value(key)
}

// WithRuntime returns a context that carries rt.
func WithRuntime(ctx context.Context, rt *Runtime) context.Context {
	return &scope{Context: ctx, rt: rt}
}

// WithTask returns a context that carries a running task. The context is stored in the task, so a task can have only
// one.
func WithTask(ctx context.Context, rt *Runtime, t *Task) context.Context {
	t.scope = scope{Context: ctx, rt: rt, task: t}
	return &t.scope
}

// From returns the runtime and the task of a context; the runtime is the default one when it carries none.
func From(ctx context.Context) (*Runtime, *Task) {
	if s, ok := ctx.Value(contextKey{}).(*scope); ok {
		return s.rt.latest(), s.task
	}
	return Default().latest(), nil
}

// LossOf returns the loss that spares the work which begins now with ctx. It is nil outside a task.
func LossOf(ctx context.Context) *session.Loss {
	if s, ok := ctx.Value(contextKey{}).(*scope); ok && s.task != nil {
		return s.task.Loss.ForNewWork()
	}
	return nil
}

// Task is a task or a method call that runs in this process.
type Task struct {
	ID          id.Task
	Attempt     uint32
	Handle      uint64
	Func        *Func
	Actor       id.Actor // zero outside of an actor
	Incarnation uint32
	Resources   map[string]int64
	GPUs        []uint32
	GPUIDs      []string
	MayRunAgain bool
	// Blocker releases the task's CPU while the task is blocked.
	Blocker session.Blocker
	// Loss says whether another attempt of the task has won.
	Loss session.Loss

	scope scope
	exit  atomic.Bool // the actor exits after this call

	mu   sync.Mutex // guards seen
	seen map[id.Task]uint32
}

// ExitActor marks the actor to exit when the call has returned.
func (t *Task) ExitActor() { t.exit.Store(true) }

// Exits reports whether ExitActor was called.
func (t *Task) Exits() bool { return t.exit.Load() }

// child derives the id of a task that t submits. An equal call gets the same id in every attempt, so that a retried
// task finds the work of the first attempt. The id is the hash of the parent, the function, the encoded arguments and
// the number of equal calls before it.
func (t *Task) child(f *Func, args []byte, refs []session.RefArg) id.Task {
	h := sha256.New()
	var n [8]byte
	_, _ = h.Write(t.ID[:]) // writing to a hash never fails
	_, _ = h.Write([]byte(f.Name))
	_, _ = h.Write(args)
	for _, r := range refs {
		oid := r.Object.ID()
		_, _ = h.Write(oid[:])
	}
	sum := h.Sum(nil)
	key := id.Task(sum[:id.TaskSize])
	t.mu.Lock()
	if t.seen == nil {
		t.seen = make(map[id.Task]uint32)
	}
	occurrence := t.seen[key]
	t.seen[key] = occurrence + 1
	t.mu.Unlock()
	if occurrence == 0 {
		return key
	}
	binary.LittleEndian.PutUint32(n[:], occurrence)
	sum = sha256.New().Sum(append(key[:], n[:4]...))
	again := sha256.Sum256(sum)
	return id.Task(again[:id.TaskSize])
}

// Blocker returns the blocker for a get with ctx, or nil in a driver.
func Blocker(ctx context.Context, rt *Runtime) session.Blocker {
	if s, ok := ctx.Value(contextKey{}).(*scope); ok && s.task != nil {
		return s.task.Blocker
	}
	if rt != nil && rt.Worker != nil {
		return rt.Worker.Blocker()
	}
	return nil
}

// Warn writes a warning to standard error.
func Warn(text string) {
	_, _ = os.Stderr.WriteString("mobula: " + text + "\n") // there is nowhere else to report a failure
}
