package kernel

import (
	"sync"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// inboxMax is the most frames that one event handles. Their records then stay in the processor's cache, and other
// sessions get the lock soon.
const inboxMax = 256

// Inbox has the frames of a session that are decoded but not yet handled. Decoding needs no state of the node, so the
// session's reader does it before it takes the lock. That includes allocating the records of tasks and results, for
// which the reader may have to assist the collector.
type Inbox struct {
	frames           []*Inbound // those after the decoded frames are kept for reuse
	decoded, handled int
}

// Inboxes lets sessions share their inboxes, because most sessions are idle.
var Inboxes = sync.Pool{New: func() any { return new(Inbox) }}

// Inbound is a received frame. The frames on the path of every task are decoded, and the handlers of the others decode
// their payloads.
type Inbound struct {
	Kind    mobulav1.FrameKind
	Payload []byte // valid until the connection is read again
	Err     error  // why the frame could not be decoded

	Submit  mobulav1.Submit // refers to Task.Raw
	Task    *Task           // has only its spec
	Done    mobulav1.Done
	Results []ParsedValue // one for each result of Done
}

// Fill decodes frames that the connection has read. It returns an error that follows those frames.
func (in *Inbox) Fill(conn *wire.Conn) error {
	for ; !in.Full(); in.decoded++ {
		kind, payload, ok, err := conn.Next()
		if !ok {
			return err
		}
		if in.decoded == len(in.frames) {
			in.frames = append(in.frames, new(Inbound))
		}
		in.frames[in.decoded].decode(kind, payload)
	}
	return nil
}

// Full reports whether the connection may have read further frames.
func (in *Inbox) Full() bool { return in.decoded == inboxMax }

// Peek returns the first frame that is not handled, or nil.
func (in *Inbox) Peek() *Inbound {
	if in.handled == in.decoded {
		return nil
	}
	return in.frames[in.handled]
}

// Advance counts the frame that Peek returns as handled.
func (in *Inbox) Advance() { in.handled++ }

// Recycle gives up the inbox and all of its frames.
func (in *Inbox) Recycle() {
	for _, f := range in.frames[:in.decoded] {
		f.reset()
	}
	in.decoded, in.handled = 0, 0
	Inboxes.Put(in)
}

func (f *Inbound) decode(kind mobulav1.FrameKind, payload []byte) {
	f.Kind, f.Payload = kind, payload
	switch kind {
	case mobulav1.FrameKind_FRAME_KIND_SUBMIT:
		f.Task = &Task{Raw: append(make([]byte, 0, len(payload)), payload...)}
		f.Err = f.Submit.UnmarshalVTUnsafe(f.Task.Raw)
	case mobulav1.FrameKind_FRAME_KIND_DONE:
		f.Err = f.Done.UnmarshalVT(payload)
		f.Results = append(f.Results, make([]ParsedValue, len(f.Done.Results))...)
		for i, encoded := range f.Done.Results {
			f.Results[i].Parse(encoded)
		}
	default:
	}
}

// reset drops all that the frame refers to. It keeps the room for one result.
func (f *Inbound) reset() {
	f.Payload, f.Err = nil, nil
	switch f.Kind {
	case mobulav1.FrameKind_FRAME_KIND_SUBMIT:
		f.Task, f.Submit = nil, mobulav1.Submit{}
	case mobulav1.FrameKind_FRAME_KIND_DONE:
		f.Results, f.Done = emptied(f.Results), mobulav1.Done{Results: emptied(f.Done.Results)}
	default:
	}
}

// emptied returns an empty list, which reuses the given list if that has room for only one element.
func emptied[T any](list []T) []T {
	if cap(list) > 1 {
		return nil
	}
	clear(list)
	return list[:0]
}

// ParsedValue is an encoded value whose refs and stored bytes the node has not looked at yet.
type ParsedValue struct {
	Message mobulav1.Value
	Value   *ownership.Value
	Err     error // why the value could not be decoded
}

// Parse decodes a value, which then refers to encoded. It needs no lock.
func (p *ParsedValue) Parse(encoded []byte) {
	ResetValue(&p.Message)
	p.Err = p.Message.UnmarshalVTUnsafe(encoded)
	p.Value = &ownership.Value{
		Encoded: encoded,
		Size:    uint64(len(encoded)),
		Failed:  p.Message.GetFormat() == mobulav1.ValueFormat_VALUE_FORMAT_ERROR,
	}
}

// readable is a pointer to a protobuf message M.
type readable[M any] interface {
	*M
	UnmarshalVT(payload []byte) error
}

// HandleFrame decodes the message of a frame and calls its handler. The handlers of the most frequent frames do not use
// it: their messages are reused.
func HandleFrame[M any, P readable[M]](s *Session, payload []byte, handler func(*Session, P) error) error {
	m := P(new(M))
	if err := m.UnmarshalVT(payload); err != nil {
		return err
	}
	return handler(s, m)
}

// ResetValue clears a message, and keeps the capacity of its list of buffers.
func ResetValue(v *mobulav1.Value) {
	buffers := v.Buffers[:0]
	*v = mobulav1.Value{}
	v.Buffers = buffers
}
