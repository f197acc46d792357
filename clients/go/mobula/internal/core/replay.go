package core

import (
	"context"
	"fmt"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/codec"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/taskfile"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Arrived returns the encoded values of the arguments, which the function cannot have changed. They are valid until in
// is closed.
func Arrived(in *Args) []codec.Encoded {
	values := make([]codec.Encoded, len(in.opened))
	for i := range in.opened {
		values[i] = in.opened[i].Encoded
	}
	return values
}

// Replay calls the function of a saved task, and returns its results or the items of its stream. If ran is true, err
// comes from the function.
func Replay(ctx context.Context, t *taskfile.Task) (results []any, ran bool, err error) {
	if t.Language != "Go" {
		return nil, false, fmt.Errorf("%s is a %s function: replay it in a %[2]s program", t.Function, t.Language)
	}
	f := Lookup(t.Function)
	if f == nil || f.Function == nil {
		return nil, false, Unknown(t.Function)
	}
	if now := taskfile.Signature(f.Fingerprint); now != t.Signature {
		return nil,
			false, fmt.Errorf("the signature of %s has changed since the task was saved (fingerprint %s, now %s): "+
				"replay it with the earlier parameters and results", f.Name, t.Signature, now)
	}
	in := &Args{fn: f, opened: []Opened{{Encoded: t.Values[0]}}}
	for i, position := range t.Positions {
		in.resolved = append(in.resolved, &mobulav1.ResolvedArg{Position: position})
		in.opened = append(in.opened, Opened{Encoded: t.Values[1+i]})
	}
	in.dec.Reset(t.Values[0], in.options)
	if in.count, err = in.dec.BeginArray(); err != nil {
		return nil, false, badValue(err)
	}
	out := &Results{ctx: ctx, Items: unsent{ctx.Err}, replayed: &results}
	err = f.Function(ctx, in, out)
	if f.Stream && err == nil {
		results = results[:len(results)-1] // the count of the items
	}
	return results, in.Complete(), err
}

// keep appends a result or an item of a replayed task. Inlining would copy it into each instance of its generic
// callers.
//
//go:noinline
func keep(out *Results, v any) { *out.replayed = append(*out.replayed, v) }

// unsent is the Yielder of a replayed stream.
type unsent struct{ stopped func() error }

// Yield implements Yielder.
func (unsent) Yield(func() ([]byte, error)) error { return nil }

// Pace implements Yielder.
func (u unsent) Pace() error { return u.stopped() }
