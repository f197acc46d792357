package wire

import (
	"errors"
	"fmt"
	"io"
	"os"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

const (
	readBuffer = 64 << 10
	// maxUnclaimed is how many received descriptors may wait for the frame that they belong to.
	maxUnclaimed = 16
)

// Fill reads from the socket once, blocking until there is something. Slices that Next returned before are invalid
// afterwards.
func (c *Conn) Fill() error {
	c.makeRoom()
	n, files, err := c.reader.read(c, c.in[len(c.in):cap(c.in)])
	c.in = c.in[:len(c.in)+n]
	c.received = append(c.received, files...)
	if len(c.received) > maxUnclaimed {
		return c.readError(&ProtocolError{Reason: "descriptors beside frames that take none"})
	}
	if err == nil && n == 0 {
		err = io.EOF
	}
	if err != nil {
		c.atEnd = HungUp(err)
		return c.readError(err)
	}
	return nil
}

// ReadToEnd reports whether Fill has failed because the peer has closed the connection. On a Unix socket, everything
// that the peer wrote has then been read. Only the goroutine that reads may call it.
func (c *Conn) ReadToEnd() bool { return c.atEnd }

// readError fails the connection and returns its first error, which may be an earlier error of the writing side.
func (c *Conn) readError(err error) error {
	if errors.Is(err, io.EOF) && len(c.in) > c.inAt {
		err = &ProtocolError{Reason: fmt.Sprintf("connection ended inside a frame, %d bytes into it", len(c.in)-c.inAt)}
	}
	c.Fail(err)
	return c.Err()
}

// makeRoom moves the unread bytes to the front of the buffer, and ensures that the incomplete frame will fit.
func (c *Conn) makeRoom() {
	unread := c.in[c.inAt:]
	need := readBuffer
	if len(unread) >= HeaderSize {
		if h, err := parseHeader(unread); err == nil {
			need = max(need, HeaderSize+h.size)
		}
	}
	switch {
	case cap(c.in) < need:
		bigger := make([]byte, len(unread), need)
		copy(bigger, unread)
		c.in = bigger
	case len(unread) == 0 && cap(c.in) > 4*readBuffer:
		c.in = make([]byte, 0, readBuffer) // The large frame has been handled, so release its buffer.
	default:
		copy(c.in[:cap(c.in)], unread)
		c.in = c.in[:len(unread)]
	}
	c.inAt = 0
}

// Next returns the next complete frame that Fill has read; ok is false when there is none. The payload is valid until
// Fill.
func (c *Conn) Next() (kind mobulav1.FrameKind, payload []byte, ok bool, err error) {
	unread := c.in[c.inAt:]
	if len(unread) < HeaderSize {
		return 0, nil, false, nil
	}
	h, err := parseHeader(unread)
	if channel := Frame(unread).Channel(); err == nil && channel != 0 {
		err = &ProtocolError{Reason: fmt.Sprintf("reserved header field is %d", channel)}
	}
	if err != nil {
		return 0, nil, false, c.readError(err)
	}
	end := HeaderSize + h.size
	if len(unread) < end {
		return 0, nil, false, nil
	}
	c.inAt += end
	return h.kind, unread[HeaderSize:end:end], true, nil
}

// ReadFrame blocks until one whole frame is there; handshakes use it. The payload is valid until the next read.
func (c *Conn) ReadFrame() (mobulav1.FrameKind, []byte, error) {
	for {
		kind, payload, ok, err := c.Next()
		if err != nil || ok {
			return kind, payload, err
		}
		if err := c.Fill(); err != nil {
			return 0, nil, err
		}
	}
}

// TakeFile returns the oldest received descriptor that was not taken; the caller closes it.
func (c *Conn) TakeFile() (*os.File, error) {
	if len(c.received) == 0 {
		return nil, &ProtocolError{Reason: "frame without the descriptor that belongs to it"}
	}
	f := c.received[0]
	c.received = c.received[1:]
	return f, nil
}

// DropFiles closes the received descriptors that were not taken. The reading goroutine calls it before it exits.
func (c *Conn) DropFiles() {
	for _, f := range c.received {
		_ = f.Close() // The descriptor was never used.
	}
	c.received = nil
}

// DropBuffers frees the buffers and the TLS state of a closed connection. Only the goroutine that reads may call it,
// and it must not read again.
func (c *Conn) DropBuffers() {
	c.in, c.inAt = nil, 0
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.out, c.tail, c.spare, c.cipher = nil, nil, nil, nil
	c.nc, c.sealed = c.socket, nil
}
