package mobula

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/codec"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/opaque"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/session"
)

// Ref is a future of a T: the result of a call, an object that was put, or a value of this process (Val). It may be
// copied, passed to other calls, and sent inside values. The zero Ref is empty: using it is an error.
//
// Objects are reference counted. An object exists while a Ref to it is reachable in any process, or is contained in
// another live object. Release drops a reference earlier.
type Ref[T any] struct {
	state opaque.Ref[T]
}

// newRef returns the ref of an object, or of an error.
func newRef[T any](o *session.Object, err error) Ref[T] { return Ref[T]{opaque.NewRef[T](o, err)} }

// Val wraps a local value in a Ref, so that you can mix values into calls that take refs.
func Val[T any](v T) Ref[T] { return Ref[T]{opaque.Ref[T]{Local: &opaque.Local[T]{Value: v}}} }

// Put stores a copy of v as an object, and returns its ref. It fails if v cannot be sent, if the object store is still
// full when ctx is done, or if the session is closed.
func Put[T any](ctx context.Context, v T) (Ref[T], error) {
	rt, _ := core.From(ctx)
	if rt == nil {
		return Ref[T]{}, public(core.ErrNoRuntime)
	}
	o, err := core.Put(ctx, rt, v)
	if err != nil {
		return Ref[T]{}, public(fmt.Errorf("put a %T: %w", v, err))
	}
	return newRef[T](o, nil), nil
}

// Get waits for the value and returns a copy of it. If the task failed or the wait was aborted, the error is an *Error.
// A task's failure unwraps to the error that the function returned, as Error describes. ctx can be any context. Its
// deadline and cancellation limit the wait, not the task.
func (r Ref[T]) Get(ctx context.Context) (T, error) {
	switch {
	case r.state.Local != nil:
		return r.state.Local.Value, public(r.state.Local.Err)
	case r.state.Object == nil:
		var zero T
		return zero, public(errEmpty)
	}
	rt, err := r.runtime(ctx)
	if err != nil {
		var zero T
		return zero, public(err)
	}
	v, err := core.Get[T](ctx, rt, r.state.Object)
	return v, public(err)
}

// View calls f with the value without copying it out of shared memory: its numeric slices and byte slices are read-only
// and valid only until f returns. It returns f's error.
func (r Ref[T]) View(ctx context.Context, f func(T) error) error {
	switch {
	case r.state.Local != nil && r.state.Local.Err != nil:
		return public(r.state.Local.Err)
	case r.state.Local != nil:
		return f(r.state.Local.Value)
	case r.state.Object == nil:
		return public(errEmpty)
	}
	rt, err := r.runtime(ctx)
	if err != nil {
		return public(err)
	}
	return core.View(ctx, rt, r.state.Object, f)
}

var errEmpty = errors.New("the ref is empty: it is a zero Ref")

// runtime returns the runtime of the ref's session; a ref knows it, whatever ctx says.
func (r Ref[T]) runtime(ctx context.Context) (*core.Runtime, error) {
	return core.RuntimeOf(ctx, r.state.Object.Session())
}

// Ready reports whether Get would return at once, as far as this process knows.
func (r Ref[T]) Ready() bool {
	return r.state.Local != nil || (r.state.Object != nil && r.state.Object.Ready())
}

// Release drops this process's reference to the object without waiting for the garbage collector. Do not use the ref or
// its copies afterwards. Release has no effect on one of several results of a call, or on a ref that arrived inside a
// value, because such refs are released together.
func (r Ref[T]) Release() {
	if r.state.Object != nil {
		r.state.Object.Release()
	}
}

// ID returns the object's id in hexadecimal, or "" if the ref is empty or comes from Val.
func (r Ref[T]) ID() string {
	if r.state.Object == nil {
		return ""
	}
	return r.state.Object.ID().String()
}

// AnyRef is any Ref[T].
type AnyRef interface {
	ref() (*session.Object, error)
}

func (r Ref[T]) ref() (*session.Object, error) {
	if r.state.Local != nil {
		return nil, r.state.Local.Err
	}
	if r.state.Object == nil {
		return nil, errEmpty
	}
	return r.state.Object, nil
}

// Wait waits until k of the refs are ready, until ctx is done, or until the timeout has passed. A timeout of zero means
// no limit.
//
// It returns at most k ready refs and all other refs, each in their original order. Both slices may share memory with
// refs. A ref whose task failed counts as ready. Wait returns an error only if ctx is done, if k is not between 1 and
// len(refs), or if a ref is empty.
func Wait[R AnyRef](ctx context.Context, refs []R, k int, timeout time.Duration) (ready, rest []R, err error) {
	if k < 1 || k > len(refs) {
		return nil, refs, public(fmt.Errorf("wait for %d of %d refs: want 1 to %d", k, len(refs), len(refs)))
	}
	here := 0
	for _, r := range refs {
		o, err := r.ref()
		if err == errEmpty { //nolint:errorlint // the very sentinel, a thousand times
			return nil, refs, public(err)
		}
		if here < k && (o == nil || o.Ready()) {
			here++
		}
	}
	if here < k {
		if err := waitRefs(ctx, refs, k, timeout); err != nil {
			return nil, refs, public(err)
		}
	}
	isReady := func(r R) bool {
		o, _ := r.ref()
		if o == nil || !o.Ready() {
			return o == nil
		}
		o.MarkRead()
		return true
	}
	first := 0
	for first < k && isReady(refs[first]) {
		first++
	}
	if first == k { // as mostly: a loop that takes results one by one copies nothing
		return refs[:k:k], refs[k:len(refs):len(refs)], nil
	}
	ready, rest = make([]R, 0, k), make([]R, 0, len(refs)-k)
	for i, r := range refs {
		if len(ready) == k {
			return ready, append(rest, refs[i:]...), nil
		}
		if isReady(r) {
			ready = append(ready, r)
		} else {
			rest = append(rest, r)
		}
	}
	return ready, rest, nil
}

// waitRefs waits until k refs are ready; a timeout that passes is no error.
func waitRefs[R AnyRef](ctx context.Context, refs []R, k int, timeout time.Duration) error {
	objects := make([]*session.Object, 0, len(refs))
	for _, r := range refs {
		if o, _ := r.ref(); o != nil {
			objects = append(objects, o)
		} else {
			k-- // a value or an error of this process
		}
	}
	rt, err := core.RuntimeOf(ctx, objects[0].Session())
	if err != nil {
		return err
	}
	timed := ctx
	if timeout > 0 {
		var cancel context.CancelFunc
		timed, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	if err := session.WaitAcross(timed, objects, k, core.Blocker(ctx, rt)); err != nil && ctx.Err() != nil {
		return err
	}
	return nil
}

// Cancel cancels the task or method call that produces the ref, and the tasks that it has submitted. A waiting task is
// dropped, and a running task's context is cancelled. The ref then resolves to an error of kind Cancelled, unless the
// task finished first.
func Cancel(ref AnyRef) error { return cancel(ref, false) }

// CancelForce is like Cancel, but also kills the process of a running task. Other tasks in that process run again. An
// actor's process is never killed: its call is only cancelled.
func CancelForce(ref AnyRef) error { return cancel(ref, true) }

func cancel(ref AnyRef, force bool) error {
	o, err := ref.ref()
	if err != nil || o == nil {
		return public(err)
	}
	return public(o.Session().Cancel(o, force, true))
}

// MobulaEncodeRef lets refs be sent inside values.
//
// Deprecated: Only the runtime calls this method.
func (r Ref[T]) MobulaEncodeRef() (codec.Ref, error) {
	if r.state.Local != nil {
		if r.state.Local.Err != nil {
			return codec.Ref{}, r.state.Local.Err
		}
		return codec.Ref{}, errors.New(
			"a ref made by Val cannot be sent inside a value: use Put, or send the plain value",
		)
	}
	if r.state.Object == nil {
		return codec.Ref{}, nil
	}
	r.state.Object.IgnoreError() // The receiver may read it.
	return codec.Ref{ID: r.state.Object.ID(), Session: r.state.Object.Session(), Hold: r.state.Object}, nil
}

// MobulaDecodeRef lets refs be received inside values.
//
// Deprecated: Only the runtime calls this method.
func (r *Ref[T]) MobulaDecodeRef(src codec.RefSource, from codec.Ref) error {
	o, err := core.DecodeRef(src, from)
	r.state.Object = o
	return err
}

// anyRef reads a ref of which no type is declared: as a Ref[any], or a Handle.
func anyRef(src codec.RefSource, from codec.Ref) (any, error) {
	if from.Kind == codec.RefActor {
		a, err := core.DecodeActor(src, from)
		return newHandle(a, nil), err
	}
	o, err := core.DecodeRef(src, from)
	return newRef[any](o, nil), err
}
