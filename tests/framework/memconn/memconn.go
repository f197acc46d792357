// Package memconn is a pair of connected Unix sockets in memory, for tests that run in virtual time. A goroutine that
// waits for a real socket keeps the clock of testing/synctest from advancing, and one that waits for a Conn does not.
//
// Unlike net.Pipe, a Conn has a buffer and carries file descriptors.
package memconn

import (
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// BufferBytes is how many unread bytes make a writer wait. A Unix socket on Linux buffers about as much.
const BufferBytes = 208 << 10

// Conn is one end of a connection. Its methods may be called from any goroutine.
type Conn struct {
	peer *Conn

	// changed is broadcast after every change of either end. Its lock guards the fields below, in both ends.
	changed       *sync.Cond
	unread        []chunk // what the peer has written
	unreadBytes   int
	closed        bool
	writeClosed   bool
	readDeadline  deadline
	writeDeadline deadline
}

// chunk is what one write has added. The descriptors arrive with its first byte.
type chunk struct {
	data        []byte
	descriptors []int
}

// deadline is the time after which a read or a write fails.
type deadline struct {
	at    time.Time
	timer *time.Timer // wakes the goroutines that wait
}

// Pair returns the two ends of a new connection.
func Pair() (a, b *Conn) {
	changed := sync.NewCond(new(sync.Mutex))
	a = &Conn{changed: changed}
	b = &Conn{changed: changed, peer: a}
	a.peer = b
	return a, b
}

// lock takes the lock, and returns a function that releases it and wakes the goroutines that wait.
func (c *Conn) lock() (unlock func()) {
	c.changed.L.Lock()
	return func() {
		c.changed.Broadcast()
		c.changed.L.Unlock()
	}
}

// Read implements net.Conn. It closes the descriptors that arrive.
func (c *Conn) Read(b []byte) (int, error) {
	n, descriptors, err := c.read(b)
	closeAll(descriptors)
	return n, err
}

// ReadMsgUnix is the method of net.UnixConn.
func (c *Conn) ReadMsgUnix(b, oob []byte) (n, oobn, flags int, addr *net.UnixAddr, err error) {
	n, descriptors, err := c.read(b)
	if len(descriptors) > 0 {
		oobn = copy(oob, unix.UnixRights(descriptors...))
	}
	return n, oobn, 0, nil, err
}

// read reads all that has arrived and fits. Like a socket, it stops after a chunk that has descriptors.
func (c *Conn) read(b []byte) (n int, descriptors []int, err error) {
	defer c.lock()()
	for ; ; c.changed.Wait() {
		switch {
		case c.closed:
			return 0, nil, net.ErrClosed
		case c.readDeadline.passed():
			return 0, nil, os.ErrDeadlineExceeded
		case len(c.unread) > 0:
			n, descriptors = c.take(b)
			return n, descriptors, nil
		case c.peer.writeClosed:
			return 0, nil, io.EOF
		}
	}
}

func (c *Conn) take(b []byte) (n int, descriptors []int) {
	for len(c.unread) > 0 && n < len(b) && descriptors == nil {
		first := &c.unread[0]
		copied := copy(b[n:], first.data)
		n += copied
		descriptors = first.descriptors
		if *first = (chunk{data: first.data[copied:]}); len(first.data) == 0 {
			c.unread = c.unread[1:]
		}
	}
	c.unreadBytes -= n
	return n, descriptors
}

// Write implements net.Conn.
func (c *Conn) Write(b []byte) (int, error) { return c.write(b, nil, true) }

// TryWrite writes as much as the buffer takes, like a write to a socket that does not block.
func (c *Conn) TryWrite(b []byte) (int, error) { return c.write(b, nil, false) }

// WriteMsgUnix is the method of net.UnixConn. The peer gets duplicates of the descriptors in oob.
func (c *Conn) WriteMsgUnix(b, oob []byte, _ *net.UnixAddr) (n, oobn int, err error) {
	descriptors, err := duplicate(oob)
	if err != nil {
		return 0, 0, err
	}
	if n, err = c.write(b, descriptors, true); n == 0 {
		closeAll(descriptors)
		return 0, 0, err
	}
	return n, len(oob), err
}

func (c *Conn) write(b []byte, descriptors []int, wait bool) (n int, err error) {
	defer c.lock()()
	for ; ; c.changed.Wait() {
		switch {
		case c.closed:
			return n, net.ErrClosed
		case c.writeDeadline.passed():
			return n, os.ErrDeadlineExceeded
		case c.writeClosed || c.peer.closed:
			return n, syscall.EPIPE
		}
		if size := min(len(b)-n, BufferBytes-c.peer.unreadBytes); size > 0 {
			c.peer.unread = append(c.peer.unread, chunk{append([]byte(nil), b[n:n+size]...), descriptors})
			c.peer.unreadBytes += size
			n += size
			descriptors = nil
			c.changed.Broadcast()
		}
		if n == len(b) || !wait {
			return n, nil
		}
	}
}

// CloseWrite makes the peer read io.EOF after all that was written.
func (c *Conn) CloseWrite() error {
	defer c.lock()()
	c.writeClosed = true
	return nil
}

// Close implements net.Conn. The peer can still read all that was written.
func (c *Conn) Close() error {
	defer c.lock()()
	if c.closed {
		return net.ErrClosed
	}
	c.closed = true
	c.writeClosed = true
	for _, unread := range c.unread {
		closeAll(unread.descriptors)
	}
	c.unread = nil
	c.readDeadline.set(c, time.Time{})
	c.writeDeadline.set(c, time.Time{})
	return nil
}

// SetDeadline implements net.Conn.
func (c *Conn) SetDeadline(t time.Time) error {
	return c.setDeadlines(t, &c.readDeadline, &c.writeDeadline)
}

// SetReadDeadline implements net.Conn.
func (c *Conn) SetReadDeadline(t time.Time) error { return c.setDeadlines(t, &c.readDeadline) }

// SetWriteDeadline implements net.Conn.
func (c *Conn) SetWriteDeadline(t time.Time) error { return c.setDeadlines(t, &c.writeDeadline) }

func (c *Conn) setDeadlines(t time.Time, deadlines ...*deadline) error {
	defer c.lock()()
	if c.closed {
		return net.ErrClosed
	}
	for _, d := range deadlines {
		d.set(c, t)
	}
	return nil
}

// LocalAddr implements net.Conn.
func (*Conn) LocalAddr() net.Addr { return &net.UnixAddr{Net: "unix", Name: "memory"} }

// RemoteAddr implements net.Conn.
func (c *Conn) RemoteAddr() net.Addr { return c.LocalAddr() }

func (d *deadline) set(c *Conn, at time.Time) {
	if d.timer != nil {
		d.timer.Stop()
	}
	if *d = (deadline{at: at}); !at.IsZero() {
		d.timer = time.AfterFunc(time.Until(at), func() { c.lock()() })
	}
}

func (d *deadline) passed() bool { return !d.at.IsZero() && !time.Now().Before(d.at) }

// duplicate returns duplicates of the descriptors in a control message.
func duplicate(oob []byte) (duplicates []int, err error) {
	messages, err := unix.ParseSocketControlMessage(oob)
	if err != nil || len(messages) == 0 {
		return nil, err
	}
	originals, err := unix.ParseUnixRights(&messages[0])
	for _, original := range originals {
		fd, err := unix.FcntlInt(uintptr(original), unix.F_DUPFD_CLOEXEC, 0)
		if err != nil {
			closeAll(duplicates)
			return nil, err
		}
		duplicates = append(duplicates, fd)
	}
	return duplicates, err
}

func closeAll(descriptors []int) {
	for _, fd := range descriptors {
		_ = unix.Close(fd) // It is a duplicate, so no data can be lost.
	}
}
