package nodetest

import (
	"bytes"
	"context"
	"errors"
	"os"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/segment"
	"github.com/mobula-dev/mobula/internal/wire"
)

// Large is an argument or a value that is nearly too long to be inline.
var Large = strings.Repeat("x", 100<<10)

// Value is an encoded value with refs inside.
func Value(text string, refs ...id.Object) []byte {
	v := mobulav1.Value{Format: mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK, Meta: []byte(text)}
	for _, r := range refs {
		v.Refs = append(v.Refs, r[:]...)
	}
	b, err := v.MarshalVT()
	if err != nil {
		panic(err)
	}
	return b
}

// Encode encodes a value.
func Encode(v *mobulav1.Value) []byte {
	b, err := v.MarshalVT()
	if err != nil {
		panic(err)
	}
	return b
}

// Text is the value's text, or what kind of error it is.
func Text(encoded []byte) string {
	var v mobulav1.Value
	if err := v.UnmarshalVT(encoded); err != nil {
		return "unreadable: " + err.Error()
	}
	if v.GetFormat() == mobulav1.ValueFormat_VALUE_FORMAT_ERROR {
		return errorvalue.Decode(encoded).GetKind().String()
	}
	return string(v.GetMeta())
}

// Packed returns a list of ids as frames carry it.
func Packed(objects ...id.Object) []byte {
	var b []byte
	for _, o := range objects {
		b = append(b, o[:]...)
	}
	return b
}

// Put puts a value and returns its object.
func (p *Peer) Put(encoded []byte) id.Object {
	p.T.Helper()
	o := p.Task().Object(0)
	p.Send(&mobulav1.Put{ObjectId: o[:], Value: encoded})
	return o
}

// Hold takes a hold on each of the objects.
func (p *Peer) Hold(objects ...id.Object) { p.Send(&mobulav1.Hold{ObjectIds: Packed(objects...)}) }

// Release releases a hold on each of the objects.
func (p *Peer) Release(objects ...id.Object) {
	p.Send(&mobulav1.Release{ObjectIds: Packed(objects...)})
}

// Get asks for the values of the objects.
func (p *Peer) Get(objects ...id.Object) { p.Send(&mobulav1.Get{ObjectIds: Packed(objects...)}) }

// Answer reads the answer to a Get, which must come next.
func (p *Peer) Answer(o id.Object) string {
	p.T.Helper()
	r := Expect[*mobulav1.Result](p)
	if r.GetSequence() != 0 || !bytes.Equal(r.GetObjectId(), o[:]) {
		p.T.Fatalf("result of submission %d (%x) in place of an answer about %v", r.GetSequence(), r.GetObjectId(), o)
	}
	if r.GetValue() == nil {
		return "ready"
	}
	return Text(r.GetValue())
}

// ExpectValue gets an object in a worker.
func (p *Peer) ExpectValue(oid id.Object, want string) {
	p.T.Helper()
	p.Get(oid)
	if got := p.Answer(oid); got != want {
		p.T.Fatalf("the object is %.40q, want %q", got, want)
	}
}

// Has fails unless the node has that many objects once it has handled all that the peer has sent.
func (p *Peer) Has(objects int) {
	p.T.Helper()
	p.Silence()
	if got := p.w.Objects(); got != objects {
		p.T.Fatalf("the node has %d objects, want %d", got, objects)
	}
}

// Room asks for a segment and announces it.
func (p *Peer) Room(size uint64) *mobulav1.Grant {
	p.T.Helper()
	p.Last.Query++
	p.Send(&mobulav1.GrantRequest{Id: p.Last.Query, Bytes: size})
	g := Expect[*mobulav1.Grant](p)
	if g.GetError() != nil {
		p.T.Fatalf("no room: %v", g.GetError())
	}
	s, err := segment.Create("test", g.GetBytes())
	if err != nil {
		p.T.Fatal(err)
	}
	f, err := wire.Dup(s.File())
	if err != nil {
		p.T.Fatal(err)
	}
	if err := p.Conn.SendFile(mobulav1.FrameKind_FRAME_KIND_SEGMENT,
		&mobulav1.Segment{Segment: g.GetSegment(), Size: g.GetBytes()}, f); err != nil {
		p.T.Fatal(err)
	}
	if err := s.Close(); err != nil {
		p.T.Fatal(err)
	}
	p.Send()
	return g
}

// Stored is a value that lies in a segment.
func Stored(g *mobulav1.Grant, offset uint64, refs ...id.Object) []byte {
	return Encode(&mobulav1.Value{
		Format: mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK,
		Block:  &mobulav1.Block{Segment: g.GetSegment(), Offset: offset, Size: 4096},
		Refs:   Packed(refs...),
	})
}

// Place reads the outcome of submission sequence, or with 0 of a Get, which must be a stored value.
func (p *Peer) Place(sequence uint64) *mobulav1.Block {
	p.T.Helper()
	r := Expect[*mobulav1.Result](p)
	var v mobulav1.Value
	if err := v.UnmarshalVT(r.GetValue()); err != nil || r.GetSequence() != sequence || v.GetBlock() == nil {
		p.T.Fatalf("result %v %s, error %v", r.GetSequence(), Text(r.GetValue()), err)
	}
	return v.GetBlock()
}

// Shown reads the segment that the peer is shown, with its descriptor.
func (p *Peer) Shown(g *mobulav1.Grant) {
	p.T.Helper()
	m := Expect[*mobulav1.Segment](p)
	f, err := p.Conn.TakeFile()
	if err != nil || m.GetSegment() != g.GetSegment() || m.GetSize() != g.GetBytes() {
		p.T.Fatalf("segment %v for %v, error %v", m, g, err)
	}
	if err := f.Close(); err != nil {
		p.T.Fatal(err)
	}
}

// Write puts data into the store, and returns the encoded value.
func (p *Peer) Write(data []byte) []byte {
	p.T.Helper()
	w := segment.NewWriter(segment.WriterConfig{PrefaultFrom: -1}, granter{p})
	b, memory, err := w.Acquire(p.T.Context(), uint64(len(data)))
	if err != nil {
		p.T.Fatal(err)
	}
	copy(memory, data)
	if err := errors.Join(w.Seal(b), w.Close()); err != nil {
		p.T.Fatal(err)
	}
	return Encode(&mobulav1.Value{
		Format: mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK,
		Block:  &mobulav1.Block{Segment: b.Segment, Offset: b.Offset, Size: b.Size},
	})
}

// granter lets a fake worker write into the store.
type granter struct{ *Peer }

// Grant implements segment.Granter.
func (g granter) Grant(_ context.Context, size uint64) (segment.Grant, error) {
	g.Last.Query++
	g.Send(&mobulav1.GrantRequest{Id: g.Last.Query, Bytes: size})
	m := Expect[*mobulav1.Grant](g.Peer)
	return segment.Grant{Segment: m.GetSegment(), Length: m.GetBytes()}, nil
}

// Announce implements segment.Granter.
func (g granter) Announce(grant segment.Grant, f *os.File) error {
	f, err := wire.Dup(f)
	if err != nil {
		return err
	}
	return g.Conn.SendFile(mobulav1.FrameKind_FRAME_KIND_SEGMENT,
		&mobulav1.Segment{Segment: grant.Segment, Size: grant.Length}, f)
}

// GiveBack implements segment.Granter.
func (granter) GiveBack(uint32) {}
