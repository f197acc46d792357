package resume

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

// message is a chunk, or an acknowledgement if chunk is nil.
type message struct {
	chunk []byte
	ack   uint64
}

// end is one end of a simulated stream.
type end struct {
	State
	appended, got []byte
	inFlight      []message // to the other end
}

func (e *end) connect() {
	e.Reconnect()
	e.inFlight = []message{{ack: e.Ack()}}
}

func (e *end) send() bool {
	chunk := e.Next()
	if chunk != nil {
		e.inFlight = append(e.inFlight, message{chunk: bytes.Clone(chunk)})
	}
	return chunk != nil
}

func (e *end) deliver(t *testing.T, to *end) bool {
	t.Helper()
	if len(e.inFlight) == 0 {
		return false
	}
	m := e.inFlight[0]
	e.inFlight = e.inFlight[1:]
	if m.chunk != nil {
		to.got = append(to.got, m.chunk...)
		to.Receive(len(m.chunk))
	} else if err := to.Acknowledge(m.ack); err != nil {
		t.Fatal(err)
	}
	return true
}

func TestEveryByteArrivesOnceAndInOrderThroughRandomCuts(t *testing.T) {
	t.Parallel()
	for seed := range uint64(100) {
		source := rand.NewChaCha8([32]byte{byte(seed)})
		random := rand.New(source)
		ends := [2]*end{{}, {}}
		ends[0].connect()
		ends[1].connect()
		for range 400 {
			side := random.IntN(2)
			e, other := ends[side], ends[1-side]
			switch step := random.IntN(40); {
			case step == 0:
				e.connect()
				other.connect()
			case step == 1:
				b := e.Buffer()[:1+random.IntN(100)]
				_, _ = source.Read(b)
				e.appended = append(e.appended, b...)
				e.AppendBuffer(b)
			case step < 10:
				b := make([]byte, random.IntN(100))
				_, _ = source.Read(b)
				e.appended = append(e.appended, b...)
				e.Append(b[:len(b)/2], b[len(b)/2:])
			case step < 14:
				e.inFlight = append(e.inFlight, message{ack: e.Ack()})
			case step < 24:
				e.send()
			default:
				e.deliver(t, other)
			}
		}
		for range 3 {
			for side, e := range ends {
				for e.send() {
				}
				e.inFlight = append(e.inFlight, message{ack: e.Ack()})
				for e.deliver(t, ends[1-side]) {
				}
			}
		}
		for side, e := range ends {
			if got := ends[1-side].got; !bytes.Equal(got, e.appended) || e.Backlog() != 0 {
				t.Fatalf("seed %d: sent %d bytes, received %d or other ones, and %d are kept", seed, len(e.appended),
					len(got), e.Backlog())
			}
		}
	}
}

func TestAnImpossibleAcknowledgementChangesNothing(t *testing.T) {
	t.Parallel()
	var s State
	for _, text := range []string{"first", "second"} {
		s.Append([]byte(text))
		if err := s.Acknowledge(0); err != nil || string(s.Next()) != text {
			t.Fatal(text, err)
		}
	}
	s.Append([]byte("unsent"))
	if err := s.Acknowledge(5); err != nil {
		t.Fatal(err)
	}
	for _, total := range []uint64{0, 4, 6, 17, 1 << 63} {
		if s.Acknowledge(total) == nil || s.Backlog() != 12 {
			t.Errorf("%d was accepted, or has left a backlog of %d", total, s.Backlog())
		}
	}
}

func TestAChunkIsNotReusedWhileItMayBeWritten(t *testing.T) {
	t.Parallel()
	var s State
	s.AppendBuffer(s.Buffer())
	_ = s.Acknowledge(0)
	chunk := s.Next()
	if err := s.Acknowledge(ChunkBytes); err != nil || &s.Buffer()[0] == &chunk[0] {
		t.Fatal("the buffer was handed out before the next call of Next:", err)
	}
	if s.Next(); &s.Buffer()[0] != &chunk[0] {
		t.Error("the buffer is never reused")
	}
}
