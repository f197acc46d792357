package wire

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/descriptor"
	"github.com/mobula-dev/mobula/internal/platform"
	"github.com/mobula-dev/mobula/internal/tlsbatch"
)

// Conn is one end of a session. Send and the flushing methods may be called from any goroutine. Only one goroutine, the
// reader, may call Fill, Next and TakeFile.
//
// Sending only appends to a buffer. The next call of Flush, TryFlush or Kick writes the buffer. With Flush, the caller
// writes all of it. With TryFlush, the caller writes as much as the socket accepts without blocking. With Kick, the
// connection's own goroutine writes it. All pending frames go out in one write.
type Conn struct {
	nc     net.Conn
	socket net.Conn        // the socket beneath nc if nc uses TLS, and otherwise nc
	sealed *tlsbatch.Queue // collects the TLS records of the writes to nc; nil without TLS
	raw    syscall.RawConn // the raw form of socket; nil if it has none
	try    tryWriter       // nc, if nc is a channel; if raw and try are nil, TryFlush calls Kick

	rawSyscalls bool // see UseRawSyscalls

	mu       sync.Mutex // guards the fields below; taken after writeMu
	out      []byte     // frames that wait
	outFiles []sendFile // descriptors to send with frames in out, by offset
	after    []func()   // called when out has been written
	err      error      // first fatal error
	outMax   int
	explains bool // see ExplainOverflow
	readsOn  bool // see ReadAfterHangUp

	writeMu sync.Mutex // held by the goroutine that is writing
	tail    []byte     // taken from out and not yet written; guarded by writeMu
	files   []sendFile // descriptors to send with frames in tail, by offset; guarded by writeMu
	written []func()   // called when tail has been written; guarded by writeMu
	spare   []byte     // buffer to swap in; guarded by writeMu
	cipher  []byte     // the spare buffer for sealed; guarded by writeMu

	kick   chan struct{}
	kicked atomic.Bool // set while a kick is pending, to avoid a channel operation
	done   chan struct{}
	ended  chan struct{}

	in       []byte // bytes read; the unread part is in[inAt:]
	inAt     int
	received []*os.File
	reader   fileReader
	atEnd    bool // see ReadToEnd
}

// sendFile is a descriptor that goes out with the byte at offset.
type sendFile struct {
	offset int
	file   *os.File
}

// DefaultOutMax is how many bytes may wait for a peer that does not read.
const DefaultOutMax = 256 << 20

// NewConn takes ownership of a connected stream socket, or of a TLS connection after its handshake. If more than outMax
// bytes wait to be written, the connection fails with ErrSlowPeer. An outMax of 0 means DefaultOutMax.
func NewConn(nc net.Conn, outMax int) *Conn {
	if outMax == 0 {
		outMax = DefaultOutMax
	}
	c := &Conn{
		nc: nc, socket: nc, sealed: tlsbatch.Of(nc), outMax: outMax,
		kick: make(chan struct{}, 1), done: make(chan struct{}), ended: make(chan struct{}),
	}
	if c.sealed != nil {
		c.sealed.Hold()
		c.socket = c.sealed.Conn
	}
	c.try, _ = nc.(tryWriter)
	if sc, ok := c.socket.(syscall.Conn); ok {
		if raw, err := sc.SyscallConn(); err == nil {
			c.raw = raw
		}
	}
	if _, local := nc.(*net.UnixConn); local && c.raw != nil && !platform.Linux {
		_ = c.raw.Control(platform.EnlargeBuffers) // The first read reports a closed socket.
	}
	go c.writeLoop()
	return c
}

// Send appends a frame. It fails when the frame is too large or the connection has failed.
func (c *Conn) Send(kind mobulav1.FrameKind, m Message) error { return c.send(kind, m, nil, nil) }

// SendFile appends a frame that carries a descriptor. It takes ownership of the file, even if it fails. The file is
// closed after it has been sent, or when the connection closes.
func (c *Conn) SendFile(kind mobulav1.FrameKind, m Message, f *os.File) error {
	err := c.send(kind, m, f, nil)
	if err != nil {
		closeFile(f)
	}
	return err
}

// SendThen is like Send, but also calls f after the frame has been written to the socket. f runs on the goroutine that
// wrote the frame, and is never called if the connection fails first. f must not block or call methods of the
// connection other than MayHaveUnread.
func (c *Conn) SendThen(kind mobulav1.FrameKind, m Message, f func()) error {
	return c.send(kind, m, nil, f)
}

// closeFile closes a descriptor that was only passed on. It ignores the error, because no data can be lost.
func closeFile(f *os.File) { _ = f.Close() }

func (c *Conn) send(kind mobulav1.FrameKind, m Message, f *os.File, after func()) error {
	size := m.SizeVT()
	if size > MaxPayload {
		return fmt.Errorf("send %v of %d bytes: %w", kind, size, ErrFrameTooLarge)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return c.err
	}
	if len(c.out)+size > c.outMax {
		c.overflowLocked()
		return ErrSlowPeer
	}
	at := len(c.out)
	out, err := appendFrame(c.out, kind, m, size)
	c.out = out
	if err != nil {
		return err
	}
	if f != nil {
		c.outFiles = append(c.outFiles, sendFile{offset: at, file: f})
	}
	if after != nil {
		c.after = append(c.after, after)
	}
	return nil
}

// Kick lets the connection's own goroutine write what is pending.
func (c *Conn) Kick() {
	if c.kicked.Load() || c.kicked.Swap(true) {
		return
	}
	select {
	case c.kick <- struct{}{}:
	default:
	}
}

// Flush writes everything that is pending before it returns.
func (c *Conn) Flush() error {
	for {
		c.writeMu.Lock()
		err := c.writeAll()
		c.writeMu.Unlock()
		if err != nil || !c.more() {
			return err
		}
	}
}

// TryFlush writes what the socket takes without blocking and leaves the rest to the connection's goroutine.
func (c *Conn) TryFlush() {
	if c.raw == nil && c.try == nil {
		c.Kick()
		return
	}
	for c.writeMu.TryLock() {
		full := c.writeSome()
		c.writeMu.Unlock()
		if full {
			c.Kick()
			return
		}
		// A goroutine that appended a frame meanwhile could not lock writeMu, so this call must write its frame.
		if !c.more() {
			return
		}
	}
}

// more reports whether bytes wait and the connection works.
func (c *Conn) more() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.out) > 0 && c.err == nil
}

func (c *Conn) writeLoop() {
	defer close(c.ended)
	for {
		select {
		case <-c.kick:
		case <-c.done:
			return
		}
		c.kicked.Store(false)
		if c.Flush() != nil {
			return
		}
	}
}

// take moves what is pending into tail if tail is empty. It needs writeMu.
func (c *Conn) take() bool {
	if len(c.tail) > 0 {
		return true
	}
	if c.sealed != nil {
		c.cipher = reuse(c.tail, c.cipher)
		return c.swap() && c.seal()
	}
	c.spare = reuse(c.tail, c.spare)
	return c.swap()
}

// reuse returns the written buffer, emptied for reuse. If that buffer is large or has no capacity, it returns other.
func reuse(written, other []byte) []byte {
	if cap(written) > 0 && cap(written) <= MaxPayload {
		return written[:0]
	}
	return other
}

// seal replaces the content of tail with its encrypted TLS records. It needs writeMu.
func (c *Conn) seal() bool {
	plain := c.tail
	_, err := c.nc.Write(plain)
	c.tail = c.sealed.Take(c.cipher)
	c.spare, c.cipher = reuse(plain, c.spare), nil
	if err != nil {
		c.Fail(err)
	}
	return err == nil
}

// swap moves what is pending into tail. It needs writeMu.
func (c *Conn) swap() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.out) == 0 || c.err != nil {
		return false
	}
	c.tail, c.out = c.out, c.spare
	c.files, c.outFiles = c.outFiles, nil
	c.written, c.after = c.after, nil
	c.spare = nil
	return true
}

// writeAll writes until nothing is pending. It needs writeMu.
func (c *Conn) writeAll() error {
	for c.take() {
		for len(c.tail) > 0 {
			var n int
			var err error
			if len(c.files) > 0 {
				n, err = c.writeFiles()
			} else {
				n, err = c.socket.Write(c.tail)
			}
			c.advance(n)
			if err != nil {
				c.writeFailed(err)
				return err
			}
		}
	}
	return c.Err()
}

// writeSome writes without blocking and reports whether the socket is full. It needs writeMu.
func (c *Conn) writeSome() (full bool) {
	for c.take() {
		if len(c.files) > 0 {
			return true // Descriptors are rare, so the connection's goroutine sends them.
		}
		var n int
		var err, werr error
		if c.try != nil {
			n, err = c.try.TryWrite(c.tail)
		} else {
			err = c.raw.Write(func(fd uintptr) bool {
				n, werr = c.writeNow(fd, c.tail)
				return true
			})
		}
		if err != nil {
			c.Fail(err)
			return false
		}
		if werr != nil {
			if errors.Is(werr, syscall.EAGAIN) || errors.Is(werr, syscall.EINTR) {
				return true
			}
			c.writeFailed(werr)
			return false
		}
		c.advance(n)
		if len(c.tail) > 0 {
			return true
		}
	}
	return false
}

// writeFiles writes once, up to the next frame that carries a descriptor. If tail begins with such a frame, writeFiles
// sends that descriptor too, and stops before the following one.
func (c *Conn) writeFiles() (int, error) {
	first := c.files[0]
	if first.offset > 0 {
		return c.nc.Write(c.tail[:first.offset])
	}
	end := len(c.tail)
	if len(c.files) > 1 {
		end = c.files[1].offset
	}
	uc, ok := c.nc.(unixSocket)
	if !ok {
		return 0, errors.New("descriptors need a Unix socket")
	}
	n, err := descriptor.Get(first.file, func(fd int) (int, error) {
		return writeWithRights(uc, c.tail[:end], syscall.UnixRights(fd))
	})
	if n > 0 {
		closeFile(first.file)
		c.files = c.files[1:]
	}
	return n, err
}

// advance drops n written bytes from tail.
func (c *Conn) advance(n int) {
	if n == len(c.tail) {
		c.tail = c.tail[:0]
		for _, f := range c.written {
			f()
		}
		c.written = nil
		return
	}
	c.tail = c.tail[n:]
	for i := range c.files {
		c.files[i].offset -= n
	}
}

// Fail records the first fatal error and closes the socket; the reader and all senders see that error.
func (c *Conn) Fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failLocked(err)
}

func (c *Conn) failLocked(err error) {
	open := c.err == nil || c.readsOn
	c.stopWritingLocked(err)
	if open {
		c.readsOn = false
		_ = c.nc.Close() // The connection has already failed, and c.err has the reason.
	}
}

func (c *Conn) stopWritingLocked(err error) {
	if c.err == nil {
		c.err = err
		c.dropBacklogLocked()
		close(c.done)
	}
}

// ReadAfterHangUp keeps the socket open when a write finds that the peer has closed it, so that the reader still gets
// the peer's last frames.
func (c *Conn) ReadAfterHangUp() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readsOn = c.err == nil
}

// writeFailed handles the error of a write to the socket.
func (c *Conn) writeFailed(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.readsOn && HungUp(err) {
		c.stopWritingLocked(err)
		return
	}
	c.failLocked(err)
}

// HungUp reports whether the error of a read or a write says that the peer has closed the socket.
func HungUp(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET) ||
		!platform.Linux && errors.Is(err, syscall.ENOTCONN)
}

// Err returns the first fatal error, or nil.
func (c *Conn) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// Close closes the connection and waits for its goroutine. Pending frames are lost, so call Flush first.
func (c *Conn) Close() error {
	c.Fail(ErrClosed)
	<-c.ended
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	for _, f := range c.files {
		closeFile(f.file)
	}
	c.files = nil
	return nil
}

// NetConn returns the socket, for its addresses and credentials.
func (c *Conn) NetConn() net.Conn { return c.nc }
