package channel

import (
	"bytes"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
)

const (
	// window is how many bytes a sender may be ahead of the channel's reader. The last frame may exceed it.
	window = 2 << 20
	// windowStep is how many further bytes each window frame allows.
	windowStep = window / 4
	// idleBufferMax is the size of the largest buffer that a channel keeps while it is empty.
	idleBufferMax = 256 << 10
)

// Channel is one end of a channel. It implements net.Conn without deadlines, and is meant to be wrapped in a wire.Conn:
// each write must consist of whole frames. Its owner must close it.
//
// After the peer has closed the channel or the connection has failed, writes are discarded. The reader thus gets the
// peer's last frames before it gets the error.
type Channel struct {
	conn   *connection
	number uint16

	// The lock of the connection guards these fields.
	changed    sync.Cond
	in         bytes.Buffer
	consumed   int // the bytes that were read since the last window frame
	credit     int // the bytes that may still be written
	closed     bool
	peerClosed bool
}

// Peer returns the node at the other end.
func (ch *Channel) Peer() id.Node { return ch.conn.node }

// PeerEpoch returns the epoch of that node.
func (ch *Channel) PeerEpoch() uint64 { return ch.conn.peer.epoch }

// Ended returns why no more frames will arrive, or nil. Frames that have arrived may still be unread.
func (ch *Channel) Ended() error {
	ch.conn.mu.Lock()
	defer ch.conn.mu.Unlock()
	return ch.ended()
}

// ConnectionLost reports whether the whole connection has ended.
func (ch *Channel) ConnectionLost() bool { return !ch.conn.isOpen() }

func (ch *Channel) ended() error {
	switch {
	case ch.closed:
		return net.ErrClosed
	case ch.peerClosed:
		return io.EOF
	default:
		return ch.conn.err
	}
}

// Read implements net.Conn.
func (ch *Channel) Read(b []byte) (int, error) {
	ch.conn.mu.Lock()
	defer ch.conn.mu.Unlock()
	for ch.in.Len() == 0 {
		if err := ch.ended(); err != nil {
			return 0, err
		}
		ch.changed.Wait()
	}
	n, _ := ch.in.Read(b) // The buffer is not empty.
	if ch.in.Len() == 0 && ch.in.Cap() > idleBufferMax {
		ch.in = bytes.Buffer{}
	}
	for ch.consumed += n; ch.consumed >= windowStep; ch.consumed -= windowStep {
		ch.conn.signal(ch.number, mobulav1.FrameKind_FRAME_KIND_CHANNEL_WINDOW)
	}
	return n, nil
}

// Write implements net.Conn. It blocks while the peer's reader is a window behind.
func (ch *Channel) Write(frames []byte) (int, error) {
	for written := 0; ; {
		n, err := ch.TryWrite(frames[written:])
		if written += n; err != nil || written == len(frames) {
			return written, err
		}
		ch.conn.mu.Lock()
		for ch.credit <= 0 && ch.ended() == nil {
			ch.changed.Wait()
		}
		ch.conn.mu.Unlock()
	}
}

// TryWrite writes the frames that fit into the window, and never blocks.
func (ch *Channel) TryWrite(frames []byte) (int, error) {
	n, err := ch.queue(frames)
	if n > 0 {
		ch.conn.wire.TryFlush()
	}
	return n, err
}

// queue appends the frames that fit into the window to the connection's buffer.
func (ch *Channel) queue(frames []byte) (int, error) {
	ch.conn.mu.Lock()
	defer ch.conn.mu.Unlock()
	if ch.closed {
		return 0, net.ErrClosed
	}
	if ch.ended() != nil {
		return len(frames), nil
	}
	n := len(frames)
	if n > ch.credit {
		for n = 0; n < ch.credit; {
			n += len(wire.FirstFrame(frames[n:]))
		}
	}
	ch.credit -= n
	wire.SendOn(ch.conn.wire, ch.number, frames[:n])
	return n, nil
}

// Close implements net.Conn. It never blocks. The peer first gets all frames that were written.
func (ch *Channel) Close() error {
	ch.conn.mu.Lock()
	defer ch.conn.mu.Unlock()
	if !ch.closed {
		ch.closed, ch.in = true, bytes.Buffer{}
		ch.conn.signal(ch.number, mobulav1.FrameKind_FRAME_KIND_CHANNEL_CLOSE)
		ch.onChange()
	}
	return nil
}

// receive handles a frame from the peer. It needs the lock.
func (ch *Channel) receive(f wire.Frame) error {
	switch kind := f.Kind(); {
	case ch.peerClosed:
		return &wire.ProtocolError{Reason: "a frame follows the end of its channel"}
	case kind == mobulav1.FrameKind_FRAME_KIND_CHANNEL_CLOSE:
		ch.peerClosed = true
	case kind == mobulav1.FrameKind_FRAME_KIND_CHANNEL_WINDOW:
		ch.credit += windowStep
	case ch.in.Len() >= window:
		return &wire.ProtocolError{Reason: "a frame exceeds the window of its channel"}
	case !ch.closed:
		f.SetChannel(0)
		ch.in.Write(f)
	}
	ch.onChange()
	return nil
}

// onChange wakes the reader and the writer, and frees the channel's number once both ends have closed it. It needs the
// lock.
func (ch *Channel) onChange() {
	ch.changed.Broadcast()
	if ch.closed && ch.peerClosed {
		delete(ch.conn.channels, ch.number)
	}
}

// LocalAddr implements net.Conn.
func (ch *Channel) LocalAddr() net.Addr { return ch.conn.wire.NetConn().LocalAddr() }

// RemoteAddr implements net.Conn.
func (ch *Channel) RemoteAddr() net.Addr { return ch.conn.wire.NetConn().RemoteAddr() }

// SetDeadline implements net.Conn.
func (*Channel) SetDeadline(time.Time) error { return errors.ErrUnsupported }

// SetReadDeadline implements net.Conn.
func (*Channel) SetReadDeadline(time.Time) error { return errors.ErrUnsupported }

// SetWriteDeadline implements net.Conn.
func (*Channel) SetWriteDeadline(time.Time) error { return errors.ErrUnsupported }
