package core

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strconv"
	"sync"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/codec"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/session"
	"github.com/mobula-dev/mobula/internal/cause"
	"github.com/mobula-dev/mobula/internal/telemetry"
)

// inlineMax is the longest argument list or value that goes inline; longer ones go through the object store.
const inlineMax = 100 << 10 // limits.md: inlineValue

// together is the limit on the total inline bytes of a call's arguments, or of its results: half of a frame. The rest
// of the frame is for the refs that replace larger values, of which there are at most 10,000.
const together = 512 << 10

// argsMax is the maximum number of arguments of a call.
const argsMax = 10_000 // limits.md: callArguments

// Call is a call under construction. It is begun, receives its arguments in order, and is then submitted.
type Call struct {
	ctx   context.Context
	rt    *Runtime
	task  *Task
	f     *Func
	tmpl  *template
	enc   *codec.Encoder
	refs  []session.RefArg
	keep  []*session.Object // the objects of arguments that are too large together
	actor *session.Actor
	at    int      // next argument
	args  int      // the total number of arguments
	names []string // the names of the trailing keyword arguments
	err   error

	inline int                 // bytes of the arguments that go inline
	shared []*session.Argument // the arguments above the inline limit
}

var encoders = sync.Pool{New: func() any { return new(codec.Encoder) }}

// giveBack returns an encoder to its pool after its value was sent. The encoder drops its holds, so that the program
// alone decides how long the refs live.
func giveBack(e *codec.Encoder) {
	e.Release()
	encoders.Put(e)
}

// Begin starts a call of f with that many arguments. It is small enough to be inlined, so the Call stays on the stack
// of a generated stub.
func Begin(ctx context.Context, f *Func, args int, options []Option) *Call {
	return new(Call).begin(ctx, f, args, options)
}

func (c *Call) begin(ctx context.Context, f *Func, args int, options []Option) *Call {
	c.ctx, c.f, c.args = ctx, f, args
	c.rt, c.task = From(ctx)
	if c.rt == nil {
		c.err = ErrNoRuntime
		return c
	}
	if c.tmpl, c.err = templateOf(f, options); c.err != nil {
		return c
	}
	if args > argsMax {
		c.err = fmt.Errorf("%s: %d arguments; the limit is %d", f.Name, args, argsMax)
		return c
	}
	c.rt = c.rt.beginSubmit()
	c.enc = c.rt.takeEncoder()
	c.enc.BeginArray(args)
	return c
}

// BeginMethod starts a call of a method of the actor.
func BeginMethod(ctx context.Context, a *session.Actor, f *Func, args int, options []Option) *Call {
	return CallOn(Begin(ctx, f, args, options), a)
}

// CallOn turns a call that has just begun into a call of the actor, and returns it.
func CallOn(c *Call, a *session.Actor) *Call {
	switch {
	case c.err != nil:
	case a == nil:
		c.err = errors.New("the actor handle is empty: get one from a constructor's stub, or receive one in a value")
	default:
		c.actor, c.err = adoptActor(c.ctx, c.rt, a)
	}
	return c
}

// Arg appends a value.
func Arg[T any](c *Call, v T) {
	if c.err != nil {
		return
	}
	mark := c.enc.Mark()
	if err := encode(c.enc, v); err != nil {
		c.err = fmt.Errorf("argument %s of %s: %w", c.param(), c.f.Name, err)
		return
	}
	size := c.enc.Since(mark)
	if size > inlineMax {
		c.enc.Rewind(mark)
		c.share(func(e *codec.Encoder) error { return encode(e, v) })
		return
	}
	if size > argMin && c.inline+size > together {
		c.enc.Rewind(mark)
		c.large(func(e *codec.Encoder) error { return encode(e, v) })
		return
	}
	c.inline += size
	c.at++
}

// Keyword appends a keyword argument. No positional argument may follow it.
func Keyword[T any](c *Call, name string, v T) {
	Arg(c, v)
	c.Name(name)
}

// Name turns the last argument into a keyword argument.
func (c *Call) Name(name string) { c.names = append(c.names, name) }

// Full reports whether the call has all its arguments.
func (c *Call) Full() bool { return c.err != nil || c.at >= c.args }

// argMin is the smallest size of an argument that is worth storing as an object.
const argMin = 32

// share passes an argument above the inline limit as an object, which calls with an equal argument share.
func (c *Call) share(write func(*codec.Encoder) error) {
	a, err := c.rt.putArgument(c.ctx, write)
	if err != nil {
		c.err = fmt.Errorf("argument %s of %s: %w", c.param(), c.f.Name, err)
		return
	}
	c.shared = append(c.shared, a)
	c.ArgObject(a.Object)
}

// dropShared releases the stored arguments, unless a pending call keeps them.
func (c *Call) dropShared() {
	for _, a := range c.shared {
		a.Drop()
	}
	c.shared = nil
}

// large stores an argument as an object, because it is too large to go inline together with the other arguments.
func (c *Call) large(write func(*codec.Encoder) error) {
	o, err := c.rt.put(c.ctx, write)
	if err != nil {
		c.err = fmt.Errorf("argument %s of %s: %w", c.param(), c.f.Name, err)
		return
	}
	c.keep = append(c.keep, o)
	c.ArgObject(o)
}

// ArgObject appends a ref. The runtime waits for the object and passes its value.
func (c *Call) ArgObject(o *session.Object) {
	switch {
	case c.err != nil:
		return
	case o == nil:
		c.err = fmt.Errorf("argument %s of %s: the ref is empty", c.param(), c.f.Name)
		return
	case o.Session() != c.rt.Session:
		if o, c.err = session.Adopt(c.ctx, c.rt.Session, o, false); c.err != nil {
			c.err = fmt.Errorf("argument %s of %s: %w", c.param(), c.f.Name, c.err)
			return
		}
	}
	c.enc.Nil()
	c.refs = append(c.refs, session.RefArg{Position: c.at, Object: o})
	c.at++
}

// Fail makes the call fail with err.
func (c *Call) Fail(err error) {
	if c.err == nil {
		c.err = err
	}
}

// param names the argument that is being appended.
func (c *Call) param() string {
	if c.at < len(c.f.Params) {
		return c.f.Params[c.at]
	}
	return fmt.Sprintf("%d", c.at)
}

// values are reused to encode the Value message around the arguments.
var values = sync.Pool{New: func() any { return new(valueBuffer) }}

type valueBuffer struct {
	message mobulav1.Value
	bytes   []byte
}

// encode builds the encoded Value of the encoder's content.
func (b *valueBuffer) encode(e codec.Encoded) ([]byte, error) {
	b.message = mobulav1.Value{
		Format: mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK, Meta: e.Meta, Buffers: e.Buffers, Refs: e.Refs,
	}
	size := b.message.SizeVT()
	if cap(b.bytes) < size {
		b.bytes = make([]byte, size)
	}
	b.bytes = b.bytes[:size]
	_, err := b.message.MarshalToSizedBufferVT(b.bytes)
	return b.bytes, err
}

// Submit sends the call and returns the handles of its results.
func (c *Call) Submit() ([]session.Object, error) {
	objects, _, err := c.submit()
	return objects, err
}

// SubmitStream sends the call of a function whose results are a stream.
func (c *Call) SubmitStream() (*session.Stream, error) {
	_, stream, err := c.submit()
	return stream, err
}

// submit returns the results of a call, or its stream. Its depth below the user's code must match the skip count that
// runtime.Callers gets.
func (c *Call) submit() ([]session.Object, *session.Stream, error) {
	if c.enc != nil {
		defer c.rt.endSubmit()
		defer giveBack(c.enc)
		defer c.dropShared()
	}
	if c.err != nil {
		return nil, nil, c.err
	}
	b, _ := values.Get().(*valueBuffer)
	defer values.Put(b)
	encoded := c.enc.Finish()
	args, err := b.encode(encoded)
	if err != nil {
		return nil, nil, fmt.Errorf("encode arguments of %s: %w", c.f.Name, err)
	}
	sub := session.Submission{
		Template: c.tmpl, Args: args, Refs: c.refs, Actor: c.actor, Returns: c.f.Returns, Keywords: c.names,
		Shared: c.shared,
	}
	if c.task == nil {
		sub.TaskID = c.rt.Session.NextID()
	} else {
		sub.Parent = c.task.Handle
		sub.Loss = c.task.Loss.ForNewWork() // before the check of the context, which a loss may end at any time
		// Each attempt gets its own actors, method calls and streams.
		if c.task.MayRunAgain && c.f.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION && !c.f.Stream {
			sub.TaskID = c.task.child(c.f, args, c.refs)
		} else {
			sub.TaskID = c.rt.Session.NextID()
		}
	}
	if err := cause.Of(c.ctx); err != nil && !errors.Is(err, ErrReturned) {
		return nil, nil, err
	}
	if deadline, ok := c.ctx.Deadline(); ok {
		if sub.Timeout = time.Until(deadline); sub.Timeout <= 0 {
			return nil, nil, context.DeadlineExceeded
		}
	}
	var pcs [1]uintptr
	if runtime.Callers(5, pcs[:]) == 1 {
		sub.CallerPC = pcs[0]
	}
	ctx, span := c.ctx, telemetry.Active{}
	if tracer := c.rt.Tracer.Load(); tracer.Enabled() {
		ctx, span = tracer.Start(ctx, telemetry.Submit, telemetry.Attributes{
			Function: c.f.Name, Name: c.tmpl.options.GetName(), Task: sub.TaskID, CallSite: callSite(pcs[0]),
		})
	}
	sub.Traceparent, sub.Tracestate = telemetry.Inject(ctx)
	sub.Baggage = telemetry.InjectBaggage(ctx)
	var objects []session.Object
	var stream *session.Stream
	var first *session.Object
	if c.f.Stream {
		if stream, err = c.rt.Session.SubmitStream(c.ctx, &sub, Blocker(c.ctx, c.rt)); err == nil {
			first = stream.End()
		}
	} else if objects, err = c.rt.Session.Submit(c.ctx, &sub, Blocker(c.ctx, c.rt)); err == nil {
		first = &objects[0]
	}
	span.End(err)
	runtime.KeepAlive(c)
	if err == nil && c.f.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		first.IgnoreError() // The node reports a failed constructor.
	}
	if err == nil && c.ctx.Done() != nil {
		c.rt.watch.add(c.ctx, first, sub.Sequence, sub.Loss)
	}
	if chain := chainOf(c.ctx); chain != nil && err == nil && c.f.Kind != mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		chain.add(c.rt.Session, &sub, neededTasks(c.refs, encoded.Refs))
	}
	return objects, stream, err
}

// callSite is the source position of a call, for its span.
func callSite(pc uintptr) string {
	if pc == 0 {
		return ""
	}
	frame, _ := runtime.CallersFrames([]uintptr{pc}).Next()
	return frame.File + ":" + strconv.Itoa(frame.Line)
}
