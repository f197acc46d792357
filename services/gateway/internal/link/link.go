// Package link carries frames between a relay and a gateway, over one WebSocket after another.
// docs/internals/protocol/remote-drivers.md has the format.
//
// A binary message is a chunk of the stream that package resume numbers, and holds whole frames. A text message is an
// acknowledgement. Acknowledgements also serve as pings, because WebSocket's own pings would wait behind a large value
// on a slow network.
package link

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/coder/websocket"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/services/gateway/internal/resume"
)

const (
	// pingInterval is how often each end acknowledges, even if nothing has arrived. Proxies close connections that are
	// idle for a minute.
	pingInterval = 5 * time.Second
	// silenceMax is how long nothing may arrive before a connection counts as lost.
	silenceMax = 30 * time.Second // limits.md: silentConnection
	// closeTimeout is how long an end that has closed the link waits for the other end to hang up.
	closeTimeout = time.Second
	// Window is how many bytes of a large value may be in flight. It allows 40 MB/s at a round trip of 100 ms, and it
	// bounds how long other frames wait behind the value.
	Window = 4 << 20
)

var errSilent = fmt.Errorf("nothing has arrived for %v", silenceMax)

// ClosedError says why a link has closed for good.
type ClosedError struct {
	// Kind is not set if the session has finished normally.
	Kind mobulav1.ErrorKind `json:"kind,omitempty"`
	// Message says what has happened, and Hint what to do.
	Message string `json:"message,omitempty"`
	Hint    string `json:"hint,omitempty"`
}

// Closed returns a ClosedError.
func Closed(kind mobulav1.ErrorKind, hint, format string, args ...any) *ClosedError {
	return &ClosedError{Kind: kind, Message: fmt.Sprintf(format, args...), Hint: hint}
}

// Finished returns the reason of a link whose session has finished normally.
func Finished() *ClosedError { return &ClosedError{Message: "the session has finished"} }

// Error returns the message.
func (e *ClosedError) Error() string { return e.Message }

// Value returns the error as the session protocol carries it.
func (e *ClosedError) Value() *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{Kind: e.Kind, Message: e.Message, Hint: e.Hint}
}

// ack is a text message.
type ack struct {
	// Received is how many bytes the sender has received, on all connections.
	Received uint64 `json:"received"`
	// Closed is set in the sender's last message.
	Closed *ClosedError `json:"closed,omitempty"`
}

// Receiver takes the frames of the other end. Its methods are called by Run, one at a time. They must not wait for the
// other end.
type Receiver interface {
	// Frame handles a frame, whose payload is valid only during the call. An error closes the link.
	Frame(kind mobulav1.FrameKind, payload []byte) error
	// Flush is called after the frames that have arrived together.
	Flush()
}

// Socket is the part of a websocket.Conn that a link uses. See ErrHungUp for what the connection beneath it must do.
type Socket interface {
	Reader(ctx context.Context) (websocket.MessageType, io.Reader, error)
	Write(ctx context.Context, kind websocket.MessageType, p []byte) error
	SetReadLimit(bytes int64)
	CloseNow() error
}

// Link is one end of a link. Its methods may be called from any goroutine, but only one Run may be in progress.
type Link struct {
	open  context.Context //nolint:containedctx // It is the link's root context.
	close context.CancelCauseFunc
	wake  chan struct{} // has an element if the writer may have work

	mu    sync.Mutex // guards the fields below
	state resume.State
	acked chan struct{} // is closed and replaced when the backlog shrinks
}

// New returns a link without a connection.
func New() *Link {
	l := &Link{wake: make(chan struct{}, 1), acked: make(chan struct{})}
	l.open, l.close = context.WithCancelCause(context.Background())
	return l
}

// Close closes the link for good, and drops the frames that have not been sent. If there is a connection, Run tells the
// other end the reason. Only the first reason counts.
func (l *Link) Close(reason *ClosedError) { l.close(reason) }

// Context returns a context that is canceled when the link closes.
func (l *Link) Context() context.Context { return l.open }

// Reason returns why the link has closed, or nil if it is open.
func (l *Link) Reason() *ClosedError {
	reason, _ := errors.AsType[*ClosedError](context.Cause(l.open))
	return reason
}

// Backlog returns how many bytes the other end has not acknowledged.
func (l *Link) Backlog() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.state.Backlog()
}

// Resumed reports whether the other end has answered on the latest connection.
func (l *Link) Resumed() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.state.Resumed()
}

// Send queues a copy of a frame. It never waits, so the caller must limit the backlog. The frame leaves after the next
// Flush at the latest.
func (l *Link) Send(kind mobulav1.FrameKind, payload []byte) {
	var header [wire.HeaderSize]byte
	putHeader(header[:], kind, len(payload))
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open.Err() == nil {
		l.state.Append(header[:], payload)
	}
}

// Flush starts sending the queued frames.
func (l *Link) Flush() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// SendNow is Send and Flush.
func (l *Link) SendNow(kind mobulav1.FrameKind, payload []byte) {
	l.Send(kind, payload)
	l.Flush()
}

// SendPiece reads size bytes, at most PieceBytes, and sends them as a piece. If the reading fails, it sends nothing.
func (l *Link) SendPiece(kind mobulav1.FrameKind, id uint64, from io.Reader, size int) error {
	const start = wire.HeaderSize + idBytes
	var b []byte
	if size > PieceBytes/2 {
		l.mu.Lock()
		b = l.state.Buffer()[:start+size]
		l.mu.Unlock()
	} else { // The backlog counts lengths, so a buffer must not be much longer than its content.
		b = make([]byte, start+size)
	}
	putHeader(b, kind, idBytes+size)
	copy(b[wire.HeaderSize:], ID(id))
	if _, err := io.ReadFull(from, b[start:]); err != nil {
		return err
	}
	l.mu.Lock()
	if l.open.Err() == nil {
		l.state.AppendBuffer(b)
	}
	l.mu.Unlock()
	l.Flush()
	return nil
}

// AwaitWindow waits until the backlog is below Window.
func (l *Link) AwaitWindow(ctx context.Context) error {
	for ctx.Err() == nil {
		l.mu.Lock()
		backlog, acked := l.state.Backlog(), l.acked
		l.mu.Unlock()
		if backlog < Window {
			return nil
		}
		select {
		case <-acked:
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}

// Run uses a connection until it fails, the link closes, or ctx is done. It closes the connection, and returns why it
// has stopped.
func (l *Link) Run(ctx context.Context, ws Socket, to Receiver) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	ws.SetReadLimit(wire.HeaderSize + wire.MaxPayload)
	l.mu.Lock()
	l.state.Reconnect()
	l.mu.Unlock()
	var running sync.WaitGroup
	running.Go(func() { stop(l.read(ws, to, stop)) })
	running.Go(func() {
		if err := l.write(ctx, ws); err != nil {
			linger(ctx) // The reader may still find out why the other end has hung up.
			stop(err)
		}
	})
	select {
	case <-ctx.Done():
	case <-l.open.Done():
		linger(ctx)
		stop(l.Reason())
	}
	_ = ws.CloseNow() // The cause says why the connection has ended.
	running.Wait()
	return context.Cause(ctx)
}

// linger waits until ctx is done, for at most closeTimeout.
func linger(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-time.After(closeTimeout):
	}
}

// write sends acknowledgements and chunks. The first message on a connection is an acknowledgement.
func (l *Link) write(ctx context.Context, ws Socket) error {
	ping := time.NewTicker(pingInterval)
	defer ping.Stop()
	for due := true; ctx.Err() == nil; {
		closed := l.Reason()
		kind, message, err := l.next(due, closed)
		if due = false; err == nil && message != nil {
			err = ws.Write(context.WithoutCancel(ctx), kind, message) // Run interrupts it by closing the connection.
		}
		if err != nil || closed != nil {
			return err
		}
		if message != nil {
			continue
		}
		select {
		case <-l.wake:
		case <-ping.C:
			due = true
		case <-l.open.Done():
		case <-ctx.Done():
		}
	}
	return nil
}

// next returns the next message to send, or nil.
func (l *Link) next(ping bool, closed *ClosedError) (websocket.MessageType, []byte, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if ping {
		l.state.DropSpares()
	}
	if !ping && closed == nil && !l.state.AckDue() {
		return websocket.MessageBinary, l.state.Next(), nil
	}
	text, err := json.Marshal(ack{Received: l.state.Ack(), Closed: closed})
	return websocket.MessageText, text, err
}

// read handles messages until the connection fails. If it is silent for too long, read calls stop.
func (l *Link) read(ws Socket, to Receiver, stop func(error)) error {
	silence := time.AfterFunc(silenceMax, func() { stop(errSilent) })
	defer silence.Stop()
	message := make([]byte, 0, 4<<10)
	for {
		silence.Reset(silenceMax)
		kind, r, err := ws.Reader(context.Background())
		for message = message[:0]; err == nil; {
			message = slices.Grow(message, 1)
			var n int
			n, err = r.Read(message[len(message):cap(message)])
			message = message[:len(message)+n]
			silence.Reset(silenceMax)
		}
		if r == nil || !errors.Is(err, io.EOF) {
			return err
		}
		silence.Stop()
		if kind == websocket.MessageText {
			err = l.onAck(message)
		} else {
			err = l.onChunk(message, to)
		}
		if closed, ok := errors.AsType[*ClosedError](err); ok {
			l.Close(closed)
			return closed
		} else if err != nil {
			l.Close(Closed(mobulav1.ErrorKind_ERROR_KIND_INTERNAL, "",
				"the session with the gateway has failed: %v", err))
		}
	}
}

func (l *Link) onAck(text []byte) error {
	var a ack
	if err := json.Unmarshal(text, &a); err != nil {
		return fmt.Errorf("read an acknowledgement: %w", err)
	}
	if a.Closed != nil {
		return a.Closed
	}
	defer l.Flush()
	l.mu.Lock()
	defer l.mu.Unlock()
	close(l.acked)
	l.acked = make(chan struct{})
	return l.state.Acknowledge(a.Received)
}

func (l *Link) onChunk(chunk []byte, to Receiver) error {
	if l.Reason() != nil {
		return nil //nolint:nilerr // A closed link drops what still arrives.
	}
	err := eachFrame(chunk, to.Frame)
	to.Flush()
	l.mu.Lock()
	l.state.Receive(len(chunk))
	due := l.state.AckDue()
	l.mu.Unlock()
	if due {
		l.Flush()
	}
	return err
}
