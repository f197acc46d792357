package core

import (
	"bytes"
	"context"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/nodetest"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/session"
)

// unsampled is a position that the fingerprint does not read.
const unsampled = 1001

// sharingNode is a node that gives room for all values, and remembers where they are.
type sharingNode struct {
	*nodetest.Node
	t      *testing.T
	rt     *Runtime
	blocks map[string]*mobulav1.Block // by object id
	// The results of all calls, and the refs of their arguments. They keep the collector from releasing anything.
	kept []any
}

func newSharingNode(t *testing.T) *sharingNode {
	t.Helper()
	n, rt := runtimeOn(t)
	return &sharingNode{Node: n, t: t, rt: rt, blocks: make(map[string]*mobulav1.Block)}
}

// sharedCall is a call as the node has received it.
type sharedCall struct {
	sequence uint64
	argument string // the object's id
}

func callWith[T any](n *sharingNode, value T) sharedCall {
	n.t.Helper()
	submitted := make(chan error, 1)
	go func() {
		c := Begin(WithRuntime(n.t.Context(), n.rt), work, 1, nil)
		Arg(c, value)
		objects, err := c.Submit()
		n.kept = append(n.kept, objects, c.refs)
		submitted <- err
	}()
	m := n.serveUntil(mobulav1.FrameKind_FRAME_KIND_SUBMIT)
	var submit mobulav1.Submit
	n.must(submit.UnmarshalVT(m))
	n.must(<-submitted)
	return sharedCall{sequence: submit.GetSequence(), argument: string(submit.GetRefArgs()[0].GetObjectId())}
}

// serveUntil grants room and takes puts, and returns the next frame of a kind.
func (n *sharingNode) serveUntil(want mobulav1.FrameKind) []byte {
	n.t.Helper()
	for {
		kind, payload := n.Next(want)
		if kind == want {
			return payload
		}
		if kind == mobulav1.FrameKind_FRAME_KIND_GRANT_REQUEST {
			var r mobulav1.GrantRequest
			n.must(r.UnmarshalVT(payload))
			n.Send(mobulav1.FrameKind_FRAME_KIND_GRANT,
				&mobulav1.Grant{Id: r.GetId(), Segment: uint32(r.GetId()), Bytes: 64 << 20})
		}
		if kind == mobulav1.FrameKind_FRAME_KIND_PUT {
			var put mobulav1.Put
			var value mobulav1.Value
			n.must(put.UnmarshalVT(payload))
			n.must(value.UnmarshalVT(put.GetValue()))
			n.blocks[string(put.GetObjectId())] = value.GetBlock()
		}
	}
}

// finish sends a call's result, and waits until the client has handled it and all earlier frames.
func (n *sharingNode) finish(c sharedCall) {
	n.t.Helper()
	o := session.Unfinished(n.rt.Session, c.sequence)
	n.Send(mobulav1.FrameKind_FRAME_KIND_RESULT,
		&mobulav1.Result{Sequence: c.sequence, Value: []byte{8, 1, 18, 1, 0xc0}})
	_, err := o.Await(nodetest.Context(n.t), nil)
	n.must(err)
}

func (n *sharingNode) expectRelease(object string) {
	n.t.Helper()
	var m mobulav1.Release
	n.must(m.UnmarshalVT(n.serveUntil(mobulav1.FrameKind_FRAME_KIND_RELEASE)))
	if string(m.GetObjectIds()) != object {
		n.t.Errorf("the client has released %x, want %x", m.GetObjectIds(), object)
	}
}

func (n *sharingNode) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func largeOf(b byte) []byte { return bytes.Repeat([]byte{b}, 2*inlineMax) }

func TestPendingCallsShareAnEqualArgument(t *testing.T) {
	t.Parallel()
	n := newSharingNode(t)
	first, other, second := callWith(n, largeOf(1)), callWith(n, largeOf(2)), callWith(n, largeOf(1))
	if first.argument != second.argument || first.argument == other.argument {
		t.Errorf("the calls have the objects %x, %x and %x", first.argument, other.argument, second.argument)
	}
}

func TestAChangedArgumentIsStoredAgain(t *testing.T) {
	t.Parallel()
	n := newSharingNode(t)
	value := largeOf(1)
	last := callWith(n, value)
	for _, position := range []int{0, unsampled, len(value) - 1} {
		value[position]++
		next := callWith(n, value)
		if next.argument == last.argument {
			t.Errorf("a change at %d was not noticed", position)
		}
		last = next
	}
}

func TestASharedArgumentIsReleasedWithItsLastCall(t *testing.T) {
	t.Parallel()
	n := newSharingNode(t)
	first, second, other := callWith(n, largeOf(1)), callWith(n, largeOf(1)), callWith(n, largeOf(2))
	n.finish(first)
	n.finish(other)
	n.expectRelease(other.argument)
	n.finish(second)
	n.expectRelease(first.argument)
	if callWith(n, largeOf(1)).argument == first.argument {
		t.Error("a call has got an object that was released")
	}
}

func TestAnArgumentWhoseCallIsNotSubmittedIsReleased(t *testing.T) {
	t.Parallel()
	n := newSharingNode(t)
	first := callWith(n, largeOf(1))
	ctx, cancel := context.WithCancel(t.Context())
	c := Begin(WithRuntime(ctx, n.rt), work, 1, nil)
	Arg(c, largeOf(1))
	cancel()
	if _, err := c.Submit(); err == nil {
		t.Fatal("a cancelled call was submitted")
	}
	n.finish(first)
	n.expectRelease(first.argument)
}

func TestTheBlockOfASpilledArgumentIsNotCompared(t *testing.T) {
	t.Parallel()
	n := newSharingNode(t)
	first, other := callWith(n, largeOf(1)), callWith(n, largeOf(2))
	n.Send(mobulav1.FrameKind_FRAME_KIND_FREED, &mobulav1.Freed{Blocks: []*mobulav1.Block{n.blocks[first.argument]}})
	n.finish(other)
	if callWith(n, largeOf(1)).argument == first.argument {
		t.Error("a block was read after the node had freed it")
	}
}

func TestOnlyTheNewestCallsKeepTheirArguments(t *testing.T) {
	t.Parallel()
	n := newSharingNode(t)
	first := callWith(n, largeOf(1))
	for range 64 {
		callWith(n, largeOf(2))
	}
	if callWith(n, largeOf(1)).argument == first.argument {
		t.Error("the oldest call has kept its argument")
	}
}

func TestAnArgumentIsNotComparedAfterTheSessionHasEnded(t *testing.T) {
	t.Parallel()
	n := newSharingNode(t)
	callWith(n, largeOf(1))
	n.Hangup()
	<-n.rt.Session.Done() // The segments are unmapped.
	c := Begin(WithRuntime(t.Context(), n.rt), work, 1, nil)
	Arg(c, largeOf(1))
	if _, err := c.Submit(); err == nil {
		t.Error("a call was submitted without a session")
	}
}
