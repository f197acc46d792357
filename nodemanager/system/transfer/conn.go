package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"
)

// brokenError is a connection failure after which a retry on another connection may succeed.
type brokenError struct{ cause error }

func (e *brokenError) Error() string { return e.cause.Error() }
func (e *brokenError) Unwrap() error { return e.cause }

// conn is a connection of a Client. One goroutine uses it at a time.
type conn struct {
	nc net.Conn
	// unanswered counts the requests whose answers have not been read completely. A connection with such requests
	// cannot be reused.
	unanswered int
	// reused means that the connection was idle and has received nothing since. The remote node may have closed it long
	// ago.
	reused bool
	// deadlineSetAt is when the read deadline was last set.
	deadlineSetAt time.Time
	// idle closes the connection when it has been unused for too long.
	idle *time.Timer
}

// begin arranges for the connection to be closed when ctx is cancelled, even during a read or write. The returned
// function undoes this, and reports whether the connection is still open.
func (c *conn) begin(ctx context.Context) (end func() bool) {
	return context.AfterFunc(ctx, func() { hangUp(c.nc) })
}

// ask sends a request. It does not wait for the answer, which receive reads.
func (c *conn) ask(r request) error {
	var b [requestBytes]byte
	r.encode(&b)
	c.unanswered++
	if err := c.nc.SetWriteDeadline(time.Now().Add(stallTimeout)); err != nil {
		return &brokenError{err}
	}
	if _, err := c.nc.Write(b[:]); err != nil {
		return &brokenError{err}
	}
	return nil
}

// receive reads the answer to the oldest request, and reads the bytes of a range into to. It returns the size from the
// answer and, even after an error, the number of bytes received.
func (c *conn) receive(r request, to []byte) (size int64, got int, err error) {
	var b [answerBytes]byte
	if _, err := c.fill(b[:]); err != nil {
		return 0, 0, err
	}
	a, n, err := decodeAnswer(&b)
	if err != nil {
		return 0, 0, err
	}
	if a.status != statusOK {
		reason := make([]byte, n)
		if _, err := c.fill(reason); err != nil {
			return 0, 0, err
		}
		a.reason = string(reason)
	} else if got, err = c.fill(to); err != nil {
		return 0, got, err
	}
	c.unanswered--
	return a.size, got, a.err(r.size)
}

// fill reads until b is full. It fails if nothing arrives for stallTimeout. It extends the deadline periodically, not
// for every TLS record.
func (c *conn) fill(b []byte) (got int, err error) {
	for got < len(b) {
		if now := time.Now(); now.Sub(c.deadlineSetAt) > stallTimeout/20 {
			c.deadlineSetAt = now
			if err := c.nc.SetReadDeadline(now.Add(stallTimeout)); err != nil {
				return got, &brokenError{err}
			}
		}
		n, err := c.nc.Read(b[got:])
		got += n
		if n > 0 {
			c.reused = false
		}
		switch {
		case err == nil || got == len(b):
		case errors.Is(err, os.ErrDeadlineExceeded):
			return got, fmt.Errorf("%w for %v", ErrStalled, stallTimeout)
		case errors.Is(err, io.EOF):
			return got, &brokenError{io.ErrUnexpectedEOF}
		default:
			return got, &brokenError{err}
		}
	}
	return got, nil
}
