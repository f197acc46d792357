package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/gotest"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/session"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/contract"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/telemetry"
)

// outcome is the result of running a call.
type outcome struct {
	args   core.Args // open until the outcome has been encoded, because the outcome may refer to them
	values [][]byte
	out    core.Results   // holds the refs inside the values
	keep   *session.Scope // refs that came as arguments; nil when there were none
	err    error
	ran    bool // the user's code was called, so even a failed call may have had effects
	done   mobulav1.Done
}

// errGoexit is the outcome of a function that neither returned nor panicked.
var errGoexit = &userError{
	errors.New("the function exited its goroutine without returning: it called runtime.Goexit, " +
		"as FailNow of package testing does"),
}

// clockStart is the origin of the times of calls. The time since it takes one reading of the clock, and time.Now takes
// two.
var clockStart = time.Now()

// run executes one call and appends its outcome. If user code panics or exits the goroutine, the task fails and the
// worker continues. In the second case run does not return, but it still appends the outcome.
func (w *Worker) run(c *call) {
	o, _ := outcomes.Get().(*outcome)
	o.err = errGoexit // stays unless invoke replaces it
	started := time.Since(clockStart)
	defer w.finish(c, o, started)
	w.invoke(c, o)
}

// finish appends the outcome of a call.
func (w *Worker) finish(c *call, o *outcome, started time.Duration) {
	m, done := c.frame, &o.done
	done.Handle, done.Results = c.handle, o.values
	if o.keep != nil {
		o.keep.Keep()
	}
	if race := gotest.NewRace(); race != nil {
		if o.err == nil {
			o.out.Discard()
		}
		o.err = &userError{err: errors.Join(race, o.err)}
	}
	if o.err != nil {
		e := w.failure(c, o.err, o.ran)
		if o.ran {
			w.saveForReplay(c, &o.args, e)
		}
		done.Failed, done.ErrorNames = true, core.Registered(e)
		done.Results = [][]byte{errorvalue.Encode(e)}
	}
	o.args.Close()
	done.RunNs, done.WaitedNs = max(1, int64(time.Since(clockStart)-started)), c.waitedNs
	done.ExitActor = c.task.Exits()
	// CUDA keeps the devices that it saw first, and their memory, so the next task needs a new process.
	done.ExitWorker = len(m.GetGpus()) > 0 && c.tmpl.frame.GetKind() == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION
	w.mu.Lock()
	w.leaving = w.leaving || done.ExitWorker
	delete(w.calls, m.GetHandle())
	w.ended(c)
	silent := w.silent
	more := len(c.lane.queue) > 0 && !c.lane.queue[0].frame.GetNeedsPermit() // such a call writes the outcome itself
	w.mu.Unlock()
	if c.cancel != nil {
		c.cancel(core.ErrReturned)
	}
	if silent {
		return
	}
	if err := w.rt.Session.Send(mobulav1.FrameKind_FRAME_KIND_DONE, done); err != nil {
		w.tooLarge(c, done, err)
	}
	runtime.KeepAlive(o) // otherwise the refs in the results might be released before they are sent
	if done.ExitWorker {
		w.flush()
		w.exitOnce.Do(func() { close(w.exit) })
	} else if more {
		w.rt.Session.Kick()
	}
	c.recycle(o)
}

// tooLarge replaces an outcome that does not fit a frame with an error that says so.
func (w *Worker) tooLarge(c *call, done *mobulav1.Done, err error) {
	done.Failed, done.ErrorNames = true, nil
	done.Results = [][]byte{
		errorvalue.Encode(w.failure(c, fmt.Errorf("results of %s: %w", c.tmpl.frame.GetName(), err), true)),
	}
	_ = w.rt.Session.Send(mobulav1.FrameKind_FRAME_KIND_DONE, done) // if this fails too, the session has ended
}

// panicked is a panic of user code.
type panicked struct {
	value any
	stack []byte
}

// Error implements error.
func (p *panicked) Error() string { return fmt.Sprintf("panic: %v", p.value) }

// Unwrap returns the panic's value when it is an error.
func (p *panicked) Unwrap() error {
	err, _ := p.value.(error)
	return err
}

// errLent is the panic of a function that wrote to a borrowed argument, or used it after returning.
var errLent = errors.New("an argument that is read in place was modified, " +
	"or was used after its call had returned: view= in the annotation makes the " +
	"argument read-only and valid only until the function returns; copy the data to keep or change it, " +
	"or remove the parameter from view=")

// explain returns the value of a panic. It replaces a fault in borrowed memory with errLent.
func (w *Worker) explain(v any) any {
	if fault, ok := v.(interface{ Addr() uintptr }); ok && w.rt.Session.Lent(fault.Addr()) {
		return errLent
	}
	return v
}

// userError is an error that the user's function returned.
type userError struct{ err error }

// Error implements error.
func (u *userError) Error() string { return u.err.Error() }

// Exception implements telemetry.Exception.
func (u *userError) Exception() (name, stack string) {
	if p, ok := errors.AsType[*panicked](u.err); ok {
		return fmt.Sprintf("panic of %T", p.value), string(p.stack)
	}
	return fmt.Sprintf("%T", u.err), ""
}

// invoke decodes the arguments, runs the function and encodes its results into o. If user code exits the goroutine, the
// fields that invoke has not set yet keep their values.
func (w *Worker) invoke(c *call, o *outcome) {
	serving := w.servingTemplate(c)
	f := serving.f
	c.f = f
	if c.tmpl.frame.GetExecutable() != "" { // otherwise this is the driver's program, and the driver has done it
		w.described.Do(func() { w.rt.PutSchemas(context.Background()) })
	}
	if f == nil {
		o.values, o.err = w.unregistered(c.tmpl.frame)
		return
	}
	if err := checkStream(f, c.tmpl.frame.GetOptions().GetStreaming()); err != nil {
		o.err = err
		return
	}
	if err := cmp.Or(serving.stale, c.refused); err != nil {
		o.err = err
		return
	}
	// stubs know the number, and callers in other languages state it
	if want := max(1, int(c.tmpl.frame.GetNumReturns())); c.tmpl.frame.GetPortable() && want != f.Returns {
		o.err = fmt.Errorf("%s has %d results, and the call wants %d: give it num_returns=%d", f.Name,
			f.Returns, want, f.Returns)
		return
	}
	if w.threads != nil && f.Kind != mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		w.threads.begin(c.frame)
		defer w.threads.end()
	}
	base, err := w.awaitSetup(c)
	if err != nil {
		o.err = err
		return
	}
	ctx, span, err := w.context(base, c)
	if err != nil {
		o.err = err
		return
	}
	if o.keep, err = core.OpenArgs(&o.args, w.rt, f, c.frame, c.task.Blocker); err != nil {
		o.err = err
		span.End(err)
		return
	}
	debug.SetPanicOnFault(true) // a fault in borrowed memory then fails only this call, not the process
	defer func() {
		o.ran = o.args.Complete()
		if v := recover(); v != nil {
			o.err = &userError{err: &panicked{value: w.explain(v), stack: debug.Stack()}}
		}
		span.End(o.err)
	}()
	o.out = *core.NewResults(ctx, w.rt)
	o.values, o.err = w.call(ctx, c, &o.args, &o.out)
}

// unregistered is the outcome of a call to a function that no generated code has registered.
func (w *Worker) unregistered(t *mobulav1.Template) ([][]byte, error) {
	path, connects := strings.CutSuffix(t.GetName(), "."+contract.Connect)
	if !connects {
		return nil, core.Unknown(t.GetName())
	}
	if err := w.rt.Compare(context.Background(), path, t.GetContract()); err != nil {
		return nil, err
	}
	out := core.NewResults(context.Background(), w.rt)
	core.Set[any](out, nil)
	return out.Values, out.Err()
}

// call runs the function of a call.
func (w *Worker) call(ctx context.Context, c *call, in *core.Args, out *core.Results) ([][]byte, error) {
	f := c.f
	if f.Stream {
		out.Items = &stream{w: w, c: c, ctx: ctx}
	}
	var middleware core.Middleware
	if w.setup != nil {
		middleware = core.MiddlewareOf(ctx)
	}
	c.exposed = f.Stream || middleware != nil
	var state any
	var err error
	if middleware == nil {
		state, err = w.runFunction(ctx, c, in, out)
	} else {
		state, err = w.runWithin(ctx, middleware, c, in, out)
	}
	if err == nil && f.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		err = w.addActor(c, state, out)
	}
	switch {
	case err != nil && out.Failed():
		return nil, &userError{err: err}
	case err == nil && len(out.Values) == 0 && f.Returns == 1 && c.tmpl.frame.GetPortable():
		// a function without results; nil says so in every language
		core.Set[any](out, nil)
		err = out.Err()
	case err == nil && len(out.Values) == 0 && f.Returns == 1: // the stub reads a struct{}
		core.Set(out, struct{}{})
		err = out.Err()
	}
	if err != nil {
		out.Discard()
	}
	return out.Values, err
}

// runFunction runs the user's code of a call. It returns the actor that a constructor has created.
func (w *Worker) runFunction(ctx context.Context, c *call, in *core.Args, out *core.Results) (state any, err error) {
	switch f := c.f; f.Kind {
	case mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION:
		return nil, f.Function(ctx, in, out)
	case mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR:
		return w.construct(ctx, c, in, out)
	case mobulav1.TemplateKind_TEMPLATE_KIND_METHOD:
		a := w.actorOf(c.task.Actor)
		if a == nil {
			return nil, fmt.Errorf("actor %v is not in this process", c.task.Actor)
		}
		return nil, a.runMethod(ctx, w.rt, c, in, out)
	default:
		return nil, fmt.Errorf("template kind %v", f.Kind)
	}
}

// construct creates the state of an actor.
func (w *Worker) construct(ctx context.Context, c *call, in *core.Args, out *core.Results) (any, error) {
	w.awaitPredecessor(ctx, c.task.Actor)
	state, err := c.f.Constructor(ctx, in)
	if err == nil {
		err = w.restore(ctx, c, checkpointerOf(c, state))
	}
	if err != nil && in.Err() == nil {
		return nil, out.Fail(err)
	}
	return state, err
}

// addActor lets an actor get calls, and sets the result of its constructor.
func (w *Worker) addActor(c *call, state any, out *core.Results) error {
	k := checkpointerOf(c, state)
	durable := k != nil && c.tmpl.frame.GetOptions().GetDurable()
	if durable || k != nil && c.tmpl.frame.GetOptions().GetReplace() {
		if err := w.rt.ConfirmCheckpoints(c.task.Actor); err != nil {
			return err
		}
	}
	limit := max(1, int(c.tmpl.frame.GetOptions().GetMaxConcurrency()))
	w.mu.Lock()
	w.actors[c.task.Actor] = &actor{
		state: state, class: c.tmpl.frame.GetClass(), saver: saver{hooks: k, durable: durable}, lane: c.lane.number,
	}
	c.lane.limit = limit
	for name, limit := range c.tmpl.frame.GetOptions().GetConcurrencyGroups() {
		if c.lane.groups == nil {
			c.lane.groups = make(map[string]*lane)
		}
		c.lane.groups[name] = &lane{number: c.lane.number, limit: int(limit)}
	}
	w.mu.Unlock()
	core.Set(out, struct{}{})
	return out.Err()
}

func (w *Worker) actorOf(aid id.Actor) *actor {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.actors[aid]
}

// context creates the context of a call, with its task, deadline, cancellation and trace.
func (w *Worker) context(base context.Context, c *call) (context.Context, telemetry.Active, error) {
	m := c.frame
	tid, err := id.FromBytes[id.Task](m.GetTaskId())
	if err != nil {
		return nil, telemetry.Active{}, err
	}
	c.blocker = blocker{w: w, c: c}
	t := &c.task
	t.ID, t.Attempt, t.Handle, t.Func, t.Incarnation = tid, m.GetAttempt(), c.handle, c.f, m.GetIncarnation()
	t.Resources, t.MayRunAgain, t.Blocker = m.GetResources(), m.GetMayRunAgain(), &c.blocker
	if t.GPUs, t.GPUIDs, err = w.gpus.assign(m.GetGpus()); err != nil {
		return nil, telemetry.Active{}, fmt.Errorf("assign GPUs: %w", err)
	}
	if len(m.GetActorId()) > 0 {
		if t.Actor, err = id.FromBytes[id.Actor](m.GetActorId()); err != nil {
			return nil, telemetry.Active{}, err
		}
	}
	ctx := core.WithTask(base, w.rt, t)
	ctx = telemetry.ExtractBaggage(telemetry.Extract(ctx, m.GetTraceparent(), m.GetTracestate()), m.GetBaggage())
	var span telemetry.Active
	if tracer := w.rt.Tracer.Load(); tracer.Enabled() {
		if sent := m.GetSentUnixNs(); sent > 0 {
			c.waitedNs = max(1, time.Now().UnixNano()-sent)
		}
		ctx, span = tracer.Start(ctx, telemetry.Run, telemetry.Attributes{
			Function:    c.tmpl.frame.GetName(),
			Name:        c.tmpl.frame.GetOptions().GetName(),
			Task:        tid,
			Attempt:     m.GetAttempt(),
			Actor:       t.Actor,
			Incarnation: m.GetIncarnation(),
			Queued:      time.Duration(m.GetQueuedNs() + c.waitedNs),
		})
	}
	ctx, cancel := context.WithCancelCause(ctx)
	if m.GetTimeoutNs() > 0 {
		var stop context.CancelFunc
		ctx, stop = context.WithTimeout(ctx, time.Duration(m.GetTimeoutNs()))
		outer := cancel
		cancel = func(cause error) { outer(cause); stop() }
	}
	w.mu.Lock()
	c.cancel = cancel
	w.began(c)
	stopped := c.stopped
	w.mu.Unlock()
	if stopped != nil { // the call was cancelled before it started
		cancel(stopped)
		return nil, span, stopped
	}
	return ctx, span, nil
}

// failure is the error value of a call that failed, before or after the user's code ran.
func (w *Worker) failure(c *call, err error, ran bool) *mobulav1.ErrorValue {
	e := valueOf(err)
	e.Execution = mobulav1.Execution_EXECUTION_NOT_EXECUTED
	if ran {
		e.Execution = mobulav1.Execution_EXECUTION_FAILED
	}
	e.Function, e.TaskId, e.Attempt, e.Pid = c.tmpl.frame.GetName(), c.frame.GetTaskId(),
		c.frame.GetAttempt(), int32(os.Getpid())
	return e
}

// valueOf builds an error value that does not say yet whether the call ran. Reading a user's error may panic: a nil
// pointer of a type that implements error is a common mistake.
func valueOf(err error) (e *mobulav1.ErrorValue) {
	defer func() {
		if v := recover(); v != nil {
			e = core.ToValue(fmt.Errorf("an error that panics when it is read: %v", v))
		}
	}()
	var user *userError
	var remote *core.Error
	switch {
	case errors.As(err, &user):
		e = core.ToValue(user.err)
		if p, ok := errors.AsType[*panicked](user.err); ok {
			e.Stack = core.Clip(string(p.stack))
		}
	case errors.As(err, &remote):
		e = proto.CloneOf(remote.Value)
		e.Message = core.Clip(err.Error())
	default:
		e = &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, Message: core.Clip(err.Error())}
	}
	return e
}
