package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"time"
)

// heartbeatsMax is how long a connection may carry nothing but heartbeats. A sound server answers much earlier.
const heartbeatsMax = 2 * notYetMax

// errIdle closes a connection that nobody needs.
var errIdle = errors.New("the connection was not used")

// brokenError is a connection failure after which a retry on another connection may succeed.
type brokenError struct {
	cause error
	// stale means that the connection had been idle, and has received nothing since. The remote node may have closed it
	// long ago.
	stale bool
}

func (e *brokenError) Error() string { return e.cause.Error() }
func (e *brokenError) Unwrap() error { return e.cause }

// call is a request that a fetch has given to a connection.
type call struct {
	request
	conn     *conn
	download *Download
	to       []byte       // the buffer of the whole download
	ended    chan<- *call // gets the call when it ends, unless it was cancelled; it has room

	// The connection's mutex guards these two fields.
	filling   chan struct{} // not nil while the connection reads a piece into the buffer, and closed afterwards
	cancelled bool

	// The connection's reader writes these fields. The fetch reads them after the call has ended.
	left  byteRange // the bytes that have not arrived
	found int64     // the total length, according to the remote node
	err   error
}

// conn is a connection of a Client, which many calls share. One goroutine opens it, and then reads the answers.
type conn struct {
	client *Client

	mu       sync.Mutex // guards the fields below
	nc       net.Conn   // nil until the connection is open
	calls    []*call    // the open calls, in the order of their numbers
	numbers  uint32     // the number of the latest call
	unsent   []byte     // requests
	flushing bool       // a goroutine writes the requests
	failed   error
	// quietSince is when bytes have last arrived, or when the connection has become busy or idle.
	quietSince time.Time
	answeredAt time.Time // is like quietSince, without the heartbeats
	used       bool      // bytes have arrived
	stale      bool      // see brokenError.stale
	// interrupted means that the read deadline is in the past, in order to get the reader out of a call's buffer.
	interrupted bool
}

// start sends a call's request as soon as possible. It returns false if the connection has failed.
func (c *conn) start(x *call) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failed != nil {
		return false
	}
	c.numbers++
	x.conn, x.number = c, c.numbers
	if c.calls = append(c.calls, x); len(c.calls) == 1 {
		c.quietSince, c.answeredAt, c.stale = time.Now(), time.Now(), c.used
		c.setDeadline()
	}
	c.send(x.request)
	return true
}

// load returns the number of open calls.
func (c *conn) load() int {
	if c == nil {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.calls)
}

// cancel withdraws a call. After it returns, nothing writes to the call's buffer.
func (c *conn) cancel(x *call) {
	c.mu.Lock()
	if c.remove(x) {
		c.send(request{op: cancelRequest, key: Key{Kind: x.key.Kind}, number: x.number})
	}
	x.cancelled = true
	if x.filling != nil { // The reader may be waiting for a node that has fallen silent.
		c.interrupted = true
		_ = c.nc.SetReadDeadline(time.Now()) // If it fails, so does the read.
	}
	filled := x.filling
	c.mu.Unlock()
	if filled != nil {
		<-filled
	}
}

// remove takes a call off the list, and reports whether it was open. The caller holds mu.
func (c *conn) remove(x *call) bool {
	i := slices.Index(c.calls, x)
	if i >= 0 {
		c.calls = slices.Delete(c.calls, i, i+1)
	}
	return i >= 0
}

// send queues a request. The caller holds mu.
func (c *conn) send(r request) {
	c.unsent = r.appendTo(c.unsent)
	c.startFlush()
}

// startFlush starts a goroutine that writes the queued requests, if there is need for one. The caller holds mu.
func (c *conn) startFlush() {
	if c.nc != nil && !c.flushing && len(c.unsent) > 0 {
		c.flushing = true
		go c.flush()
	}
}

// flush writes requests until none is queued. It ends at the latest with the connection.
func (c *conn) flush() {
	for {
		c.mu.Lock()
		requests := c.unsent
		c.unsent, c.flushing = nil, len(requests) > 0
		c.mu.Unlock()
		if len(requests) == 0 {
			return
		}
		err := c.nc.SetWriteDeadline(time.Now().Add(stallTimeout))
		if err == nil {
			err = writeAll(c.nc, requests)
		}
		if err != nil {
			c.fail(&brokenError{cause: err})
			return
		}
	}
}

// fail closes the connection. The reader then ends the open calls with the first such error.
func (c *conn) fail(err error) {
	c.mu.Lock()
	if c.failed == nil {
		if broken, ok := errors.AsType[*brokenError](err); ok {
			broken.stale = c.stale
		}
		c.failed = err
	}
	nc := c.nc
	c.mu.Unlock()
	if nc != nil {
		hangUp(nc)
	}
}

// run opens the connection, and reads answers until the connection fails or ctx is cancelled.
func (c *conn) run(ctx context.Context) {
	err := c.open(ctx)
	if err == nil {
		defer context.AfterFunc(ctx, func() { c.fail(context.Cause(ctx)) })()
	}
	for err == nil {
		err = c.receive()
	}
	c.fail(err)
	c.mu.Lock()
	calls := c.calls
	c.calls, err = nil, c.failed
	c.mu.Unlock()
	for _, x := range calls {
		x.err = err
		x.ended <- x
	}
}

func (c *conn) open(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stallTimeout)
	defer cancel()
	began := time.Now()
	nc, err := c.client.dial(ctx)
	if err != nil {
		return &brokenError{cause: fmt.Errorf("open a connection: %w", err)}
	}
	_, near := nc.RemoteAddr().(*net.UnixAddr)
	c.client.near.Store(near)
	c.client.answered.Store(true)
	c.client.speed.opened(time.Since(began))
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nc, c.quietSince = nc, time.Now()
	c.setDeadline()
	c.startFlush()
	return nil
}

// receive reads one answer.
func (c *conn) receive() error {
	var header [answerBytes]byte
	if err := c.fill(header[:]); err != nil {
		return err
	}
	a, err := decodeAnswer(&header)
	if err != nil {
		return err
	}
	x, err := c.callOf(a)
	switch {
	case err != nil:
		return err
	case x == nil:
		return c.skip(a.length)
	case a.status == statusOK:
		if complete, err := c.receivePiece(x, a.length); !complete {
			return err
		}
	default:
		reason := make([]byte, a.length)
		if err := c.fill(reason); err != nil {
			return err
		}
		a.reason = string(reason)
	}
	c.mu.Lock()
	open := c.remove(x)
	c.mu.Unlock()
	if open {
		x.found, x.err = a.size, a.err(x.size)
		x.ended <- x
	}
	return nil
}

// callOf returns the call that an answer belongs to. It returns nil for a heartbeat and for a cancelled call.
func (c *conn) callOf(a answer) (*call, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if a.status == statusHeartbeat {
		if c.quietSince.Sub(c.answeredAt) > heartbeatsMax {
			return nil, fmt.Errorf("%w but heartbeats for %v", ErrStalled, heartbeatsMax)
		}
		return nil, nil
	}
	c.answeredAt = c.quietSince
	i, found := slices.BinarySearchFunc(c.calls, a.number, func(x *call, number uint32) int {
		return int(int32(x.number - number)) // The numbers wrap around.
	})
	if !found {
		return nil, nil
	}
	return c.calls[i], nil
}

// receivePiece reads the next n bytes of a call's range, and reports whether they were its last.
func (c *conn) receivePiece(x *call, n int) (complete bool, err error) {
	if int64(n) > x.left.length {
		return false, fmt.Errorf("%w answer: %d bytes, where %d are missing", errMalformed, n, x.left.length)
	}
	c.client.speed.arrived(n)
	filled := make(chan struct{})
	wanted := c.setFilling(x, filled)
	for n > 0 && wanted && err == nil {
		var got int
		got, err = c.read(x.to[x.left.offset:][:n])
		x.download.add(x.left.offset, got)
		x.left, n = byteRange{offset: x.left.offset + int64(got), length: x.left.length - int64(got)}, n-got
		if got == 0 {
			wanted = c.setFilling(x, filled)
		} else {
			c.client.pieceAt.Store(c.client.heardAt.Load())
		}
	}
	c.setFilling(x, nil)
	close(filled)
	if err == nil && n > 0 {
		err = c.skip(n)
	}
	return x.left.length == 0, err
}

// setFilling sets the field filling of a call, and reports whether the call is still wanted.
func (c *conn) setFilling(x *call, filling chan struct{}) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	x.filling = filling
	return !x.cancelled
}

// skip discards n bytes, which are at most a piece.
func (c *conn) skip(n int) error {
	p, _ := pieces.Get().(*piece)
	defer pieces.Put(p)
	return c.fill(p[:n])
}

// fill reads until b is full.
func (c *conn) fill(b []byte) error {
	for len(b) > 0 {
		n, err := c.read(b)
		if err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}

// read reads once, and may return no bytes. It extends the deadline only when that has passed, not for every TLS
// record.
func (c *conn) read(b []byte) (int, error) {
	n, err := c.nc.Read(b)
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case n > 0: // The next read repeats an error.
		c.quietSince, c.used, c.stale = now, true, false
		c.client.heardAt.Store(int64(now.Sub(c.client.created)))
		return n, nil
	case err == nil:
		return 0, nil
	case errors.Is(err, io.EOF):
		return 0, &brokenError{cause: io.ErrUnexpectedEOF}
	case !errors.Is(err, os.ErrDeadlineExceeded):
		return 0, &brokenError{cause: err}
	case now.Before(c.deadline()):
		c.interrupted = false
		c.setDeadline()
		return 0, nil
	case len(c.calls) == 0:
		c.failed = errIdle // No call can start from now on.
		return 0, errIdle
	default:
		return 0, fmt.Errorf("%w for %v", ErrStalled, stallTimeout)
	}
}

// deadline returns when the connection ends unless bytes arrive. The caller holds mu.
func (c *conn) deadline() time.Time {
	if len(c.calls) == 0 {
		return c.quietSince.Add(c.client.cfg.IdleAfter)
	}
	return c.quietSince.Add(stallTimeout)
}

// setDeadline makes the reader wake up at the deadline. The caller holds mu.
func (c *conn) setDeadline() {
	if c.nc != nil && !c.interrupted {
		_ = c.nc.SetReadDeadline(c.deadline()) // If it fails, so does the read.
	}
}
