package core

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/codec"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/session"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/segment"
	"github.com/mobula-dev/mobula/internal/wire"
)

// Put stores a value as an object.
func Put[T any](ctx context.Context, rt *Runtime, v T) (*session.Object, error) {
	rt = rt.beginSubmit()
	defer rt.endSubmit()
	return rt.put(ctx, func(e *codec.Encoder) error { return encode(e, v) })
}

func (rt *Runtime) put(ctx context.Context, write func(*codec.Encoder) error) (*session.Object, error) {
	e := rt.takeEncoder()
	defer giveBack(e)
	if err := write(e); err != nil {
		return nil, err
	}
	value := e.Finish()
	return rt.putWith(ctx, value, func() (*mobulav1.Block, error) { return rt.store(ctx, value) })
}

// takeEncoder returns an empty encoder for a value of this session. The caller must give it back.
func (rt *Runtime) takeEncoder() *codec.Encoder {
	e, _ := encoders.Get().(*codec.Encoder)
	e.Reset()
	e.SentBy(rt.Session)
	return e
}

// putWith creates the object of a value, with the caller's way to write to the object store.
func (rt *Runtime) putWith(
	ctx context.Context, value codec.Encoded, store func() (*mobulav1.Block, error),
) (*session.Object, error) {
	encoded, err := sealWith(value, inlineMax, store)
	if err != nil {
		return nil, err
	}
	o, err := rt.Session.Put(ctx, rt.Session.NextID(), encoded, Blocker(ctx, rt))
	if err != nil {
		return nil, errors.Join(err, rt.discard(encoded))
	}
	return o, nil
}

// discard frees the room that seal took for a value that is not sent after all.
func (rt *Runtime) discard(encoded []byte) error {
	var m mobulav1.Value
	if err := m.UnmarshalVTUnsafe(encoded); err != nil || m.GetBlock() == nil {
		return err
	}
	return rt.Session.Discard(m.GetBlock())
}

// seal builds an encoded Value. A value that is too long to go inline is written to the object store. The caller owns
// the result.
func (rt *Runtime) seal(ctx context.Context, e codec.Encoded, inline int) ([]byte, error) {
	return sealWith(e, inline, func() (*mobulav1.Block, error) { return rt.store(ctx, e) })
}

// sealWith is seal with the caller's way to write to the object store.
func sealWith(e codec.Encoded, inline int, store func() (*mobulav1.Block, error)) ([]byte, error) {
	m := mobulav1.Value{Format: mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK, Refs: e.Refs}
	many := len(e.Refs) > wire.RefsPerFrame*id.ObjectSize
	if many {
		m.Refs = []byte(wire.RefsOmitted)
	}
	if e.Size()-len(e.Refs) <= inline && !many {
		m.Meta, m.Buffers = e.Meta, e.Buffers
	} else {
		block, err := store()
		if full, ok := errors.AsType[*session.GrantError](err); ok {
			return nil, &Error{Value: full.Value, Cause: full.Cause}
		}
		if err != nil {
			return nil, err
		}
		m.Block = block
	}
	return m.MarshalVT()
}

// copyInto copies large buffers, on several CPUs if that is faster.
func copyInto(dst, src []byte) { segment.CopyInto(dst, src) }

// Opened is an encoded value that can be decoded. A stored one is mapped until Release.
type Opened struct {
	codec.Encoded
	view  segment.View
	block *mobulav1.Block // where the value is stored; nil if it arrived inline
}

// Release ends the use of the value's memory.
func (o *Opened) Release() {
	if err := o.view.Release(); err != nil {
		Warn("unmap shared memory: " + err.Error())
	}
	o.view = segment.View{}
}

// Open returns the codec's view of an encoded Value. If the value is an error, Open returns that error.
func (rt *Runtime) Open(encoded []byte) (Opened, error) {
	var m mobulav1.Value
	if err := m.UnmarshalVTUnsafe(encoded); err != nil {
		return Opened{}, fmt.Errorf("read value: %w", err)
	}
	switch m.GetFormat() {
	case mobulav1.ValueFormat_VALUE_FORMAT_ERROR:
		e := new(mobulav1.ErrorValue)
		if err := e.UnmarshalVT(m.GetMeta()); err != nil {
			return Opened{}, fmt.Errorf("read error value: %w", err)
		}
		rt.awaitFinalOutput(e)
		return Opened{}, FromValue(e)
	case mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK:
	default:
		return Opened{}, badValue(errPickled)
	}
	b := m.GetBlock()
	if b == nil {
		return Opened{Meta: m.GetMeta(), Buffers: m.GetBuffers(), Refs: m.GetRefs()}, nil
	}
	view, err := rt.Session.Mapped(b)
	if err != nil {
		return Opened{}, err
	}
	o := Opened{view: view, block: b}
	if o.Encoded, err = codec.OpenStored(view.Bytes()); err != nil {
		o.Release()
		return Opened{}, fmt.Errorf("read stored value: %w", err)
	}
	o.Refs = heldRefs(&m, o.Refs)
	return o, nil
}

// heldRefs returns the refs of a stored value. It prefers the node's list to that of the stored layout, because the
// holds are on those refs.
func heldRefs(m *mobulav1.Value, stored []byte) []byte {
	if string(m.GetRefs()) == wire.RefsOmitted {
		return bytes.Clone(stored)
	}
	return m.GetRefs()
}

// awaitFinalOutput waits until the output that explains why a process exited has been printed. Many programs exit as
// soon as they see the error.
func (rt *Runtime) awaitFinalOutput(e *mobulav1.ErrorValue) {
	if rt.CatchUp == nil {
		return
	}
	switch e.GetKind() { //nolint:exhaustive // the others are not about processes
	case mobulav1.ErrorKind_ERROR_KIND_WORKER_CRASHED, mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED,
		mobulav1.ErrorKind_ERROR_KIND_WORKER_START:
		rt.CatchUp()
	}
}

// errPickled is the error of a pickled value, which only Python can read.
var errPickled = errors.New("the value cannot be read here: it is pickled, and only Python opens pickles; " +
	"in Python, create it " +
	"with put(value, portable=True) or in a task with the option portable=True")

// RefSource creates handles for the refs inside one value.
type RefSource struct {
	RT    *Runtime
	Scope *session.Scope
}

// Object returns the handle of a ref.
func (s *RefSource) Object(oid id.Object) *session.Object { return s.Scope.Object(oid) }

// AnyRef implements codec.AnyRefMaker.
func (s *RefSource) AnyRef(r codec.Ref) (any, error) { return s.RT.AnyRef(s, r) }

// Get waits for an object and decodes a copy of its value.
func Get[T any](ctx context.Context, rt *Runtime, o *session.Object) (T, error) {
	var v T
	err := use(ctx, rt, o, func(e codec.Encoded, refs codec.RefSource) error {
		var err error
		v, err = decode[T](e, codec.Options{Refs: refs})
		return err
	})
	return v, err
}

// View waits for an object and calls f with a view of its value.
func View[T any](ctx context.Context, rt *Runtime, o *session.Object, f func(T) error) error {
	return use(ctx, rt, o, func(e codec.Encoded, refs codec.RefSource) error {
		v, err := decode[T](e, codec.Options{Refs: refs, View: true})
		if err != nil {
			return err
		}
		return f(v)
	})
}

// use waits for an object and calls f with its value. The value is valid only until f returns.
func use(ctx context.Context, rt *Runtime, o *session.Object, f func(codec.Encoded, codec.RefSource) error) error {
	encoded, err := o.Await(ctx, Blocker(ctx, rt))
	if err != nil {
		return rt.waitError(ctx, o, err)
	}
	defer o.EndRead(encoded)
	var e Opened
	if remote := rt.Session.Remote(); remote != nil {
		e, err = rt.openRemote(ctx, remote, o, encoded)
	} else {
		e, err = rt.Open(encoded)
	}
	if err != nil {
		return err
	}
	defer e.Release()
	var refs codec.RefSource
	if len(e.Refs) > 0 {
		refs = &RefSource{RT: rt, Scope: rt.Session.NewScope(o)}
	}
	err = f(e.Encoded, refs)
	runtime.KeepAlive(o) // the handle keeps the memory that f reads alive
	return err
}

// decoders are reused: they are too large for the stack of every get.
var decoders = sync.Pool{New: func() any { return new(codec.Decoder) }}

func decode[T any](e codec.Encoded, o codec.Options) (T, error) {
	d, _ := decoders.Get().(*codec.Decoder)
	defer decoders.Put(d)
	o.Copy = copyInto
	d.Reset(e, o)
	v, err := codec.Decode[T](d)
	if err != nil {
		var zero T
		return zero, badValue(err)
	}
	return v, nil
}

// waitError converts the error of a get whose context is done to a runtime error that says what happens to the task.
// errors.Is still finds the context's cause.
func (rt *Runtime) waitError(ctx context.Context, o *session.Object, err error) error {
	if ctx.Err() != nil {
		rt.watch.fire(ctx)
	}
	v := &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_CANCELLED}
	what, ends := "the caller's context was cancelled before the result came", ", and the task is cancelled with it"
	if errors.Is(err, context.DeadlineExceeded) {
		v.Kind = mobulav1.ErrorKind_ERROR_KIND_DEADLINE_EXCEEDED
		what, ends = "the caller's deadline passed before the result came", ", and the task has the same deadline"
	}
	if o.TaskEnds() {
		o.IgnoreError() // The caller learns here that the task fails, and the task may return its context's error.
		v.Message, v.Execution = what+ends, mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED
	} else {
		v.Message = what + "; the task keeps running until the context with which it was submitted is done"
	}
	return &Error{Value: v, Cause: err}
}

// badValue is the error of a value that does not have the type that the caller wants.
func badValue(err error) error {
	return &Error{
		Value: &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_BAD_VALUE, Message: err.Error()}, Cause: err,
	}
}

// Results collects the results of a running call, in order.
type Results struct {
	ctx    context.Context
	rt     *Runtime
	Values [][]byte
	first  [1][]byte // the array behind Values, unless the call has several results
	Items  Yielder   // receives the items if the result is a stream
	inline int       // total bytes of the results that go inline
	err    error
	failed bool
	holds  []any // the holds on the refs inside the results

	replayed *[]any // receives the results and items of a replayed task, which are not encoded; nil in a worker
}

// NewResults returns an empty list; ctx bounds the wait for room in the object store.
func NewResults(ctx context.Context, rt *Runtime) *Results { return &Results{ctx: ctx, rt: rt} }

// Set appends a result. The refs inside it stay held for as long as out is reachable.
func Set[T any](out *Results, v T) {
	if out.replayed != nil {
		keep(out, v)
		return
	}
	if out.err != nil {
		return
	}
	e := out.rt.takeEncoder()
	defer giveBack(e)
	if err := encode(e, v); err != nil {
		out.err = badValue(fmt.Errorf("result %d: %w", len(out.Values), err))
		return
	}
	encoded, err := out.rt.seal(out.ctx, e.Finish(), min(inlineMax, together-out.inline))
	if err != nil {
		out.err = err
		return
	}
	out.inline += len(encoded)
	if out.Values == nil {
		out.Values = out.first[:0]
	}
	out.Values = append(out.Values, encoded)
	out.holds = append(out.holds, e.Release()...)
}

// Err returns why the results cannot be sent, or nil.
func (out *Results) Err() error { return out.err }

// Discard drops the results of a call that failed after it had set them.
func (out *Results) Discard() {
	for _, encoded := range out.Values {
		if err := out.rt.discard(encoded); err != nil {
			Warn("give back shared memory: " + err.Error())
		}
	}
	out.Values = nil
}

// Fail returns err and notes that the user's function returned it. The handler must return it immediately.
func (out *Results) Fail(err error) error {
	out.failed = true
	return err
}

// Failed reports whether the handler's error came from the user's function.
func (out *Results) Failed() bool { return out.failed }
