package link

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

type message struct {
	kind websocket.MessageType
	data []byte
}

// socket is one end of a connection in memory.
type socket struct {
	in, out chan message
	closed  chan struct{}
	close   func()
}

func sockets() (a, b *socket) {
	there, back, closed := make(chan message, 1000), make(chan message, 1000), make(chan struct{})
	closeBoth := sync.OnceFunc(func() { close(closed) })
	return &socket{back, there, closed, closeBoth}, &socket{there, back, closed, closeBoth}
}

func (s *socket) Reader(context.Context) (websocket.MessageType, io.Reader, error) {
	select {
	case m := <-s.in:
		return m.kind, bytes.NewReader(m.data), nil
	case <-s.closed:
		return 0, nil, net.ErrClosed
	}
}

func (s *socket) Write(_ context.Context, kind websocket.MessageType, p []byte) error {
	s.out <- message{kind, bytes.Clone(p)}
	return nil
}

func (*socket) SetReadLimit(int64) {}
func (s *socket) CloseNow() error  { s.close(); return nil }

// payloads records what arrives.
type payloads struct{ got []string }

func (p *payloads) Frame(_ mobulav1.FrameKind, payload []byte) error {
	p.got = append(p.got, string(payload))
	return nil
}
func (*payloads) Flush() {}

func TestASilentConnectionIsGivenUpAndAnIdleOneIsKept(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a, b := New(), New()
		var atB payloads
		a.SendNow(KindEnd, []byte("before"))
		lost, _ := sockets()
		lost.in <- message{websocket.MessageText, []byte(`{"received": 0}`)}
		start := time.Now()
		if err := a.Run(t.Context(), lost, new(payloads)); !errors.Is(err, errSilent) ||
			time.Since(start) != silenceMax {
			t.Fatalf("after %v: %v", time.Since(start), err)
		}
		a.SendNow(KindEnd, []byte("meanwhile"))
		time.Sleep(5 * time.Minute)

		toB, toA := sockets()
		var running sync.WaitGroup
		running.Go(func() { _ = a.Run(t.Context(), toB, new(payloads)) })
		running.Go(func() { _ = b.Run(t.Context(), toA, &atB) })
		time.Sleep(5 * time.Minute)
		a.SendNow(KindEnd, []byte("after"))
		time.Sleep(2 * pingInterval)
		if a.Backlog() != 0 {
			t.Errorf("%d bytes were never acknowledged", a.Backlog())
		}
		a.Close(Closed(mobulav1.ErrorKind_ERROR_KIND_NODE_LOST, "", "a reason"))
		running.Wait()
		if !slices.Equal(atB.got, []string{"before", "meanwhile", "after"}) || *b.Reason() != *a.Reason() {
			t.Errorf("got %q, and then %v", atB.got, b.Reason())
		}
	})
}

func TestALargeValueWaitsForAcknowledgements(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := New()
		l.Send(KindWrite, make([]byte, Window))
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if err := l.AwaitWindow(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
	})
}

func FuzzAMessageIsHandledOrClosesTheLink(f *testing.F) {
	f.Add(false, []byte{1, 0, 0, 0, 10, 0, 0, 0, 'x'})
	f.Add(false, []byte{2, 0, 0, 0, 10, 0, 0, 0, 'x'})
	f.Add(false, []byte{0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0})
	f.Add(false, []byte{1})
	f.Add(true, []byte(`{"received": 7}`))
	f.Add(true, []byte(`{"received": 0, "closed": {}}`))
	f.Add(true, []byte(`{`))
	f.Fuzz(func(t *testing.T, text bool, data []byte) {
		l, to := New(), new(payloads)
		if text {
			if l.onAck(data) == nil && !l.Resumed() {
				t.Error("an acknowledgement was neither used nor refused")
			}
			return
		}
		err, size := l.onChunk(data, to), 0
		for _, payload := range to.got {
			size += 8 + len(payload)
		}
		if (err == nil) != (size == len(data)) {
			t.Errorf("%d of %d bytes were handled, and the error is %v", size, len(data), err)
		}
	})
}
