package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/mobula-dev/mobula/internal/backoff"
)

const (
	// rangeBytes is the length of a range. The ranges of one value can use different connections.
	rangeBytes = 4 << 20
	// failuresMax is how often a connection may break before it has delivered a range.
	failuresMax = 4
	// The first retry is immediate. The second waits for pauseFirst, and the delay then doubles up to pauseMax.
	pauseFirst, pauseMax = 100 * time.Millisecond, 200 * time.Millisecond
)

// fetch is the state of one call of Size or Resume. Only the caller's goroutine uses it.
type fetch struct {
	client   *Client
	template request // a request without its range and its number
	download *Download
	to       []byte
	patience time.Duration // see Client.resume
	// wanted lists the ranges that are neither received nor requested, in order. A node that is still receiving gets
	// them in that order too.
	wanted []byteRange
	found  int64 // the total length, according to the remote node

	calls    []openCall
	ended    chan *call
	failures []failures // by the index of the connection
	silent   outage
}

// openCall is a call, with the index of its connection.
type openCall struct {
	*call
	index int
}

// failures counts how often the connections at one index have broken.
type failures struct {
	count  int
	latest *conn
}

// run requests the wanted ranges, and waits for them.
func (f *fetch) run(ctx context.Context) error {
	c, began := f.client, time.Now() // The wait for a slot counts towards the patience.
	if f.patience > 0 && c.isUnreachable() {
		return ErrNotYet
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(c.root, func() { cancel(context.Cause(c.root)) })()
	if err := context.Cause(c.root); err != nil {
		return err
	}
	select {
	case c.slots <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if len(c.slots) == 1 {
		c.speed.restart()
	}
	defer func() {
		for _, x := range f.calls {
			x.conn.cancel(x.call)
		}
		<-c.slots
	}()
	f.template.fetch = c.fetches.Add(1)
	f.ended, f.failures = make(chan *call, rangesAhead*len(c.conns)), make([]failures, len(c.conns))
	for len(f.wanted)+len(f.calls) > 0 {
		if err := f.request(); err != nil {
			return err
		}
		x, err := f.next(ctx, began)
		if err == nil {
			err = f.handle(ctx, x)
		}
		if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
	}
	return nil
}

// request starts as many calls as the connections take.
func (f *fetch) request() error {
	open := make([]int, len(f.failures))
	for _, x := range f.calls {
		open[x.index]++
	}
	for len(f.wanted) > 0 {
		x := &call{request: f.template, download: f.download, to: f.to, ended: f.ended, left: f.wanted[0]}
		if x.byteRange = x.left; x.length > 0 {
			if err := f.download.prepare(uint64(x.offset + x.length)); err != nil {
				return fmt.Errorf("%w: %w", ErrNoBuffer, err)
			}
		}
		i := f.client.start(x, open)
		if i < 0 {
			break
		}
		open[i]++
		f.calls, f.wanted = append(f.calls, openCall{x, i}), f.wanted[1:]
	}
	return nil
}

// next waits for a call to end.
func (f *fetch) next(ctx context.Context, began time.Time) (openCall, error) {
	for {
		var check <-chan time.Time
		if f.patience > 0 {
			silence := min(time.Since(began), time.Since(f.client.heard()))
			if silence >= f.patience {
				f.client.gaveUp()
				return openCall{}, ErrNotYet
			}
			check = time.After(f.patience - silence)
		}
		select {
		case ended := <-f.ended:
			i := slices.IndexFunc(f.calls, func(x openCall) bool { return x.call == ended })
			x := f.calls[i]
			f.calls = slices.Delete(f.calls, i, i+1)
			return x, nil
		case <-ctx.Done():
			return openCall{}, context.Cause(ctx)
		case <-check:
		}
	}
}

// handle handles the end of a call. It returns an error if the fetch must fail.
func (f *fetch) handle(ctx context.Context, x openCall) error {
	failed := &f.failures[x.index]
	if x.err == nil {
		f.found, failed.count, f.silent = x.found, 0, outage{}
		return nil
	}
	i, _ := slices.BinarySearchFunc(f.wanted, x.left, func(a, b byteRange) int {
		return cmp.Compare(a.offset, b.offset)
	})
	f.wanted = slices.Insert(f.wanted, i, x.left)
	if failed.latest == x.conn { // Another call has already reported the end of that connection.
		return nil
	}
	failed.latest = x.conn
	broken, ok := errors.AsType[*brokenError](x.err)
	switch {
	case f.silent.tolerates(x.err, f.client.cfg.Outage):
		return pause(ctx, pauseMax)
	case !ok:
		return x.err
	case broken.stale: // It is not counted, because the next connection is a new one.
		return nil
	}
	switch failed.count++; failed.count {
	case 1:
		return nil
	case failuresMax:
		return fmt.Errorf("%w, %d times: %w", ErrDisconnected, failuresMax, broken.cause)
	default:
		return pause(ctx, backoff.Delay(pauseFirst, pauseMax, failed.count-1))
	}
}

// outage is the period since a request first got no answer.
type outage struct{ since time.Time }

// tolerates reports whether an error may be due to an outage that has lasted for less than limit.
func (o *outage) tolerates(err error, limit time.Duration) bool {
	for _, silent := range []error{
		ErrStalled, context.DeadlineExceeded, os.ErrDeadlineExceeded, syscall.ETIMEDOUT, syscall.EHOSTUNREACH,
		syscall.ENETUNREACH,
	} {
		if !errors.Is(err, silent) {
			continue
		}
		if o.since.IsZero() {
			o.since = time.Now()
		}
		return time.Since(o.since) < limit
	}
	return false
}

// pause sleeps for about d, unless ctx is cancelled first.
func pause(ctx context.Context, d time.Duration) error {
	sleep(ctx, d/2+rand.N(d)) //nolint:gosec // it only keeps nodes from trying at the same time
	return context.Cause(ctx)
}
