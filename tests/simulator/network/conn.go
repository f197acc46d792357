package network

import (
	"encoding/binary"
	"io"
	"iter"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/mobula-dev/mobula/internal/wire"
)

// Signal lets goroutines wait for a condition. Its zero value is ready to use.
type Signal struct{ cond sync.Cond }

type noLock struct{}

func (noLock) Lock()   {}
func (noLock) Unlock() {}

// Wait blocks until the next Broadcast.
func (s *Signal) Wait() {
	s.cond.L = noLock{}
	s.cond.Wait()
}

// Broadcast wakes all goroutines that wait.
func (s *Signal) Broadcast() { s.cond.Broadcast() }

// Conn is one end of a connection. It implements net.Conn. A write never blocks, and always succeeds while this end is
// open.
type Conn struct {
	// Framed says that each write consists of whole frames of the session protocol. A fault can then fall between any
	// two frames.
	Framed bool
	// OnWrite, OnReceive and OnEnd may be nil. OnEnd is called once, when this end is closed or has noticed that the
	// connection is over.
	OnWrite, OnReceive func(data []byte)
	OnEnd              func(error)
	// Unread says that OnReceive consumes the data, and that nobody calls Read.
	Unread bool

	peer     *Conn
	out      *Queue
	last     *[]byte // the data of the last message in out, until it is delivered
	discards bool    // the messages in out are lost
	in       []byte
	err      error
	deadline time.Time
	timer    *time.Timer
	readable Signal
}

// Pipe returns the ends of a connection whose first end writes to one queue, and whose second end writes to the other.
func Pipe(forth, back *Queue) (a, b *Conn) {
	a, b = &Conn{out: forth}, &Conn{out: back}
	a.peer, b.peer = b, a
	return a, b
}

// Frames yields each frame of some data, with its header.
func Frames(data []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for len(data) > 0 {
			n := wire.HeaderSize + int(binary.LittleEndian.Uint32(data))
			if !yield(data[:n]) {
				return
			}
			data = data[n:]
		}
	}
}

// Write implements net.Conn.
func (c *Conn) Write(data []byte) (int, error) {
	if c.err != nil {
		return 0, syscall.EPIPE
	}
	if c.OnWrite != nil {
		c.OnWrite(data)
	}
	if !c.Framed {
		c.post(data)
		return len(data), nil
	}
	for frame := range Frames(data) {
		c.post(frame)
	}
	return len(data), nil
}

// post usually adds data to the last message, as a socket does with writes that follow each other closely.
func (c *Conn) post(data []byte) {
	if c.last != nil && c.out.rand.IntN(4) > 0 {
		*c.last = append(*c.last, data...)
		return
	}
	message := new(append([]byte(nil), data...))
	c.last = message
	c.out.Post(func() {
		if c.last == message {
			c.last = nil
		}
		if !c.discards {
			c.peer.receive(*message)
		}
	})
}

func (c *Conn) receive(data []byte) {
	if c.err != nil {
		return
	}
	if c.OnReceive != nil {
		c.OnReceive(data)
	}
	if !c.Unread {
		c.in = append(c.in, data...)
		c.readable.Broadcast()
	}
}

// Read implements net.Conn.
func (c *Conn) Read(b []byte) (int, error) {
	for len(c.in) == 0 {
		if c.err != nil {
			return 0, c.err
		}
		if !c.deadline.IsZero() && !time.Now().Before(c.deadline) {
			return 0, os.ErrDeadlineExceeded
		}
		c.readable.Wait()
	}
	n := copy(b, c.in)
	c.in = c.in[n:]
	return n, nil
}

// Close implements net.Conn. The other end first gets everything that was written.
func (c *Conn) Close() error {
	c.in = nil
	if c.end(net.ErrClosed) {
		c.out.Post(func() { c.peer.end(io.EOF) })
	}
	return nil
}

// Abort fails this end with an error, and loses the data that is on its way. The other end gets a reset.
func (c *Conn) Abort(err error) {
	c.in, c.discards = nil, true
	if c.end(err) {
		c.out.Post(func() { c.peer.end(syscall.ECONNRESET) })
	}
}

// end reports whether this end was still open.
func (c *Conn) end(err error) bool {
	if c.err != nil {
		return false
	}
	c.err = err
	if c.readable.Broadcast(); c.OnEnd != nil {
		c.OnEnd(err)
	}
	return true
}

// Open reports whether this end is open.
func (c *Conn) Open() bool { return c.err == nil }

// SetReadDeadline implements net.Conn.
func (c *Conn) SetReadDeadline(t time.Time) error {
	if c.deadline = t; c.timer != nil {
		c.timer.Stop()
	}
	if !t.IsZero() {
		c.timer = time.AfterFunc(time.Until(t), c.readable.Broadcast)
	}
	return nil
}

// SetDeadline implements net.Conn.
func (c *Conn) SetDeadline(t time.Time) error { return c.SetReadDeadline(t) }

// SetWriteDeadline implements net.Conn.
func (*Conn) SetWriteDeadline(time.Time) error { return nil }

// LocalAddr implements net.Conn.
func (*Conn) LocalAddr() net.Addr { return new(net.TCPAddr) }

// RemoteAddr implements net.Conn.
func (c *Conn) RemoteAddr() net.Addr { return c.LocalAddr() }
