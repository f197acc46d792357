package service

import (
	"sync"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// inboxMax is the most frames that one event handles. Their records then stay in the processor's cache, and other
// sessions get the lock soon.
const inboxMax = 256

// inbox has the frames of a session that are decoded but not yet handled. Decoding needs no state of the node, so the
// session's reader does it before it takes the lock. That includes allocating the records of tasks and results, for
// which the reader may have to assist the collector.
type inbox struct {
	frames           []*inbound // those after the decoded frames are kept for reuse
	decoded, handled int
}

// inboxes lets sessions share their inboxes, because most sessions are idle.
var inboxes = sync.Pool{New: func() any { return new(inbox) }}

// inbound is a received frame. The frames on the path of every task are decoded, and the handlers of the others decode
// their payloads.
type inbound struct {
	kind    mobulav1.FrameKind
	payload []byte // valid until the connection is read again
	err     error  // why the frame could not be decoded

	submit  mobulav1.Submit // refers to task.raw
	task    *task           // has only its spec
	done    mobulav1.Done
	results []parsedValue // one for each result of done
}

// fill decodes frames that the connection has read. It returns an error that follows those frames.
func (in *inbox) fill(conn *wire.Conn) error {
	for ; !in.full(); in.decoded++ {
		kind, payload, ok, err := conn.Next()
		if !ok {
			return err
		}
		if in.decoded == len(in.frames) {
			in.frames = append(in.frames, new(inbound))
		}
		in.frames[in.decoded].decode(kind, payload)
	}
	return nil
}

// full reports whether the connection may have read further frames.
func (in *inbox) full() bool { return in.decoded == inboxMax }

// peek returns the first frame that is not handled, or nil.
func (in *inbox) peek() *inbound {
	if in.handled == in.decoded {
		return nil
	}
	return in.frames[in.handled]
}

// advance counts the frame that peek returns as handled.
func (in *inbox) advance() { in.handled++ }

// recycle gives up the inbox and all of its frames.
func (in *inbox) recycle() {
	for _, f := range in.frames[:in.decoded] {
		f.reset()
	}
	in.decoded, in.handled = 0, 0
	inboxes.Put(in)
}

func (f *inbound) decode(kind mobulav1.FrameKind, payload []byte) {
	f.kind, f.payload = kind, payload
	switch kind {
	case mobulav1.FrameKind_FRAME_KIND_SUBMIT:
		f.task = &task{raw: append(make([]byte, 0, len(payload)), payload...)}
		f.err = f.submit.UnmarshalVTUnsafe(f.task.raw)
	case mobulav1.FrameKind_FRAME_KIND_DONE:
		f.err = f.done.UnmarshalVT(payload)
		f.results = append(f.results, make([]parsedValue, len(f.done.Results))...)
		for i, encoded := range f.done.Results {
			f.results[i].parse(encoded)
		}
	default:
	}
}

// reset drops all that the frame refers to. It keeps the room for one result.
func (f *inbound) reset() {
	f.payload, f.err = nil, nil
	switch f.kind {
	case mobulav1.FrameKind_FRAME_KIND_SUBMIT:
		f.task, f.submit = nil, mobulav1.Submit{}
	case mobulav1.FrameKind_FRAME_KIND_DONE:
		f.results, f.done = emptied(f.results), mobulav1.Done{Results: emptied(f.done.Results)}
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

// parsedValue is an encoded value whose refs and stored bytes the node has not looked at yet.
type parsedValue struct {
	message mobulav1.Value
	value   *ownership.Value
	err     error
}

// parse needs no lock. The value keeps encoded.
func (p *parsedValue) parse(encoded []byte) {
	resetValue(&p.message)
	p.err = p.message.UnmarshalVTUnsafe(encoded)
	p.value = &ownership.Value{
		Encoded: encoded,
		Size:    uint64(len(encoded)),
		Failed:  p.message.GetFormat() == mobulav1.ValueFormat_VALUE_FORMAT_ERROR,
	}
}
