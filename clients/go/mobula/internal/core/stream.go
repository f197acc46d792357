package core

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"runtime"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/codec"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/session"
	"github.com/mobula-dev/mobula/internal/cause"
)

// ErrUnread means that nobody reads a stream any more.
var ErrUnread = errors.New("nobody reads the stream any more")

// Yielder receives the items of a stream, in order.
type Yielder interface {
	// Yield waits until the next item may be sent, then encodes and sends it. The wait stops when the call's context is
	// done. Yield returns ErrUnread if the reader wants no more items.
	Yield(encode func() ([]byte, error)) error
	// Pace waits until the reader has caught up as far as the call's options require.
	Pace() error
}

// Yield sends the values of seq as the items of the call's stream. It stops early if nobody reads them any more.
func Yield[T any](out *Results, seq iter.Seq[T]) error {
	return YieldUntil(out, func(yield func(T, error) bool) {
		for v := range seq {
			if !yield(v, nil) {
				return
			}
		}
	})
}

// YieldUntil is like Yield, for values that come with errors. The first error that is not nil finishes the stream.
func YieldUntil[T any](out *Results, seq iter.Seq2[T, error]) error {
	count := 0
	for v, err := range seq {
		if err != nil {
			return out.Fail(err)
		}
		if err = yieldItem(out, count+1, v); err == nil {
			count++
			err = out.Items.Pace()
		}
		switch {
		case err == nil:
			continue
		case errors.Is(err, ErrUnread):
		case out.ctx.Err() != nil:
			return out.Fail(err)
		default:
			return err
		}
		break
	}
	Set(out, count)
	return out.err
}

func yieldItem[T any](out *Results, index int, v T) error {
	if out.replayed != nil {
		keep(out, v)
		return nil
	}
	var encoded []byte
	var holds []any // keeps the refs inside the item held until the item is sent
	err := out.Items.Yield(func() ([]byte, error) {
		e := out.rt.takeEncoder()
		defer giveBack(e)
		err := encode(e, v)
		if err != nil {
			return nil, badValue(fmt.Errorf("item %d: %w", index, err))
		}
		encoded, err = out.rt.seal(out.ctx, e.Finish(), inlineMax)
		holds = e.Release()
		return encoded, err
	})
	runtime.KeepAlive(holds)
	if err != nil && encoded != nil {
		return errors.Join(err, out.rt.discard(encoded))
	}
	return err
}

// Streaming returns the streaming variant of a Func that Python or TypeScript returned.
func Streaming(f *Func) *Func {
	class := ""
	if f.Class != nil {
		class = f.Class.Name
	}
	return crossLanguageFunc(pythonName{language: f.Language, kind: f.Kind, name: f.Name, stream: true}, class)
}

// Take is like Get, for an object that nobody else holds. It releases the object immediately, unless the value contains
// refs, which depend on it.
func Take[T any](ctx context.Context, rt *Runtime, o *session.Object) (T, error) {
	var v T
	bare := true
	err := use(ctx, rt, o, func(e codec.Encoded, refs codec.RefSource) error {
		var err error
		v, err = decode[T](e, codec.Options{Refs: refs})
		bare = len(e.Refs) == 0
		return err
	})
	if bare {
		o.Release()
	}
	return v, err
}

// NextItem waits for the next item of a stream and returns it. After the last item it returns nil and the stream's
// error, if there is one.
func NextItem(ctx context.Context, rt *Runtime, s *session.Stream) (*session.Object, error) {
	// Next never waits, and so never sees this, while the producer is ahead.
	if err := cause.Of(ctx); err != nil && !s.End().Ready() {
		return nil, rt.waitError(ctx, s.End(), err)
	}
	o, err := s.Next(ctx, Blocker(ctx, rt))
	if errors.Is(err, session.ErrStreamClosed) {
		return nil, err
	}
	if err != nil {
		return nil, rt.waitError(ctx, s.End(), err)
	}
	if o == nil {
		_, err = Get[any](ctx, rt, s.End())
	}
	return o, err
}
