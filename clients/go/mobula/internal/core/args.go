package core

import (
	"context"
	"errors"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/codec"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/session"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/segment"
)

// Args are the arguments of a running call, read in order. The function owns a value from Next, and may keep and change
// it. It only borrows a value from NextView, until Close.
type Args struct {
	rt       *Runtime
	dec      codec.Decoder
	options  codec.Options
	resolved []*mobulav1.ResolvedArg
	opened   []Opened  // the argument list, then the values of the ref arguments, in order
	first    [1]Opened // the array behind opened, unless the call has ref arguments
	loans    []*segment.Loan
	count    int
	at       int
	fn       *Func
	err      error
	complete bool // all were read, and the function runs or has run
}

// OpenArgs opens the arguments of an Execute frame into a zero Args, and notifies b if it has to wait for one. Refs
// inside the arguments belong to the returned scope, which is nil if there are none.
func OpenArgs(in *Args, rt *Runtime, f *Func, m *mobulav1.Execute, b session.Blocker) (*session.Scope, error) {
	in.rt, in.resolved, in.fn = rt, m.GetResolved(), f
	in.opened = in.first[:0]
	var inside []byte
	open := func(encoded []byte) error {
		o, err := rt.Open(encoded)
		if err == nil {
			in.opened = append(in.opened, o)
			inside = append(inside, o.Refs...)
		}
		return err
	}
	err := open(m.GetArgs())
	for _, r := range in.resolved {
		if err == nil {
			err = open(rt.valueOf(r, b))
		}
	}
	if err != nil {
		in.Close()
		return nil, err
	}
	in.options.Copy = copyInto
	var sc *session.Scope
	if len(inside) > 0 {
		sc = rt.Session.NewTaskScope(inside)
		in.options.Refs = &RefSource{RT: rt, Scope: sc}
	}
	in.dec.Reset(in.opened[0].Encoded, in.options)
	if in.count, err = in.dec.BeginArray(); err != nil {
		in.Close()
		return nil, badValue(err)
	}
	return sc, nil
}

// valueOf returns the value of a ref argument. The node leaves the value out if it does not fit the frame with the
// other arguments, or if it was lost and is being reconstructed. The node keeps the object until the call is done.
func (rt *Runtime) valueOf(r *mobulav1.ResolvedArg, b session.Blocker) []byte {
	if r.GetValue() != nil {
		return r.GetValue()
	}
	oid, err := id.ObjectFromBytes(r.GetObjectId())
	if err != nil {
		return nil // opening nil fails with an error
	}
	o := rt.Session.NewScope(r).Object(oid)
	encoded, err := o.Await(context.Background(), b)
	if err != nil {
		return nil
	}
	o.EndRead(encoded) // the node does not move an argument until the call is done
	return encoded
}

// Close invalidates the borrowed arguments. It must run before the outcome is sent, because the node may then reuse
// their memory for other objects.
func (in *Args) Close() {
	for _, l := range in.loans {
		if err := l.End(); err != nil {
			Warn("an argument that was read in place can still be read, and may change: " + err.Error())
		}
	}
	for i := range in.opened {
		in.opened[i].Release()
	}
	in.loans, in.opened = nil, nil
}

// Next reads the next argument. After an error it returns zero values, and Err returns the error.
func Next[T any](in *Args) T { return next[T](in, false) }

// NextView is like Next, for a parameter that is read in place. If the value is in shared memory, its numeric slices
// and byte slices are not copied. They are read-only, and invalid after Close.
func NextView[T any](in *Args) T { return next[T](in, true) }

func next[T any](in *Args, view bool) T {
	var zero T
	if in.err != nil {
		return zero
	}
	position := in.at
	in.at++
	if position == in.count && in.fn.variadic(position) {
		in.at--
		return zero
	}
	if position >= in.count {
		in.fail(position, errors.New("the call has too few arguments"))
		return zero
	}
	if len(in.resolved) > 0 && int(in.resolved[0].GetPosition()) == position {
		o := &in.opened[len(in.opened)-len(in.resolved)]
		in.resolved = in.resolved[1:]
		if err := in.dec.Skip(); err != nil {
			in.fail(position, err)
			return zero
		}
		e, options := o.Encoded, in.options
		if view {
			e, options.View = in.lend(o)
		}
		v, err := decode[T](e, options)
		if err != nil {
			in.fail(position, err)
		}
		return v
	}
	v, err := codec.Decode[T](&in.dec)
	if err != nil {
		in.fail(position, err)
	}
	return v
}

// lend maps the value at an address of its own. It returns false if the value must be copied, because it arrived inline
// or because this process cannot map it.
func (in *Args) lend(o *Opened) (codec.Encoded, bool) {
	if o.block == nil {
		return o.Encoded, false
	}
	l, err := in.rt.Session.Lend(o.block)
	if err != nil {
		return o.Encoded, false
	}
	in.loans = append(in.loans, l)
	e, err := codec.OpenStored(l.Bytes())
	if err != nil {
		return o.Encoded, false // Open has read the same bytes, so this does not happen
	}
	e.Refs = o.Refs
	return e, true
}

func (in *Args) fail(position int, err error) {
	name := fmt.Sprint(position)
	if position < len(in.fn.Params) {
		name = in.fn.Params[position]
	}
	in.err = badValue(fmt.Errorf("argument %s: %w", name, err))
}

// Err returns the error in the arguments, if there is one. Too many arguments are an error too. The handler calls Err
// after it has read all arguments, and calls the function next if Err returns nil.
func (in *Args) Err() error {
	if in.err == nil && in.at != in.count {
		in.err = badValue(fmt.Errorf("the call has %d arguments, want %d", in.count, in.at))
	}
	in.complete = in.err == nil
	return in.err
}

// Complete reports whether the arguments were valid, so that the function was called.
func (in *Args) Complete() bool { return in.complete }
