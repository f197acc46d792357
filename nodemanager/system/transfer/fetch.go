package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// rangeBytes is the length of a range. A range takes much longer than a round trip, but a caller that waits for a
// connection still waits only milliseconds.
const rangeBytes = 4 << 20

// Fetch reads all of the data that key names into to, which must have exactly the data's length. Data longer than one
// range is read over several connections in parallel. After Fetch returns, with or without an error, nothing writes to
// the buffer.
func (c *Client) Fetch(ctx context.Context, key Key, to []byte) error {
	d := NewDownload(int64(len(to)), new(atomic.Uint64))
	d.Into(to)
	return c.Resume(ctx, key, d)
}

// Resume is like Fetch, but reads only the bytes that a download lacks. The caller must know that the remote node has
// the same data as the earlier sources of the download.
func (c *Client) Resume(ctx context.Context, key Key, d *Download) error {
	ctx, end := c.begin(ctx)
	defer end()
	f := newFetch(c, key, d)
	if f.workers == 1 {
		if err := f.work(ctx, ctx); err != nil {
			return fmt.Errorf("fetch %v: %w", key, err)
		}
		return nil
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	needed, whole := context.WithCancel(ctx)
	defer whole()
	f.complete = whole
	var wg sync.WaitGroup
	for range f.workers {
		wg.Go(func() {
			if err := f.work(ctx, needed); err != nil {
				cancel(err) // stop the other goroutines
			}
		})
	}
	wg.Wait()
	if err := context.Cause(ctx); err != nil {
		return fmt.Errorf("fetch %v: %w", key, err)
	}
	return nil
}

// fetch is the state of one call of Resume.
type fetch struct {
	client   *Client
	key      Key
	download *Download
	to       []byte
	workers  int
	// complete is called when all ranges have arrived. It is nil if there is only one worker.
	complete context.CancelFunc

	mu sync.Mutex // guards the fields below
	// wanted lists the ranges that are neither received nor in flight, in order. A node that is still receiving gets
	// them in that order too.
	wanted []byteRange
	// progress is when the fetch began, or when the latest range arrived.
	progress time.Time
	// missing is the number of ranges that have not arrived completely.
	missing int
}

func newFetch(c *Client, key Key, d *Download) *fetch {
	f := &fetch{client: c, key: key, download: d, progress: time.Now()}
	if f.to, f.wanted = d.missing(); len(f.wanted) == 0 { // empty data still needs one request, to check that it exists
		f.wanted = []byteRange{{}}
	}
	f.missing = len(f.wanted)
	f.workers = min(c.cfg.Connections, f.missing)
	return f
}

// work reads ranges until none is left to take. Each worker is responsible for the ranges that it has in flight, even
// if its connection breaks.
func (f *fetch) work(ctx, needed context.Context) error {
	for f.left() > 0 {
		if err := f.client.withConn(ctx, needed, f.read); err != nil {
			return err
		}
	}
	return nil
}

// read reads ranges over a connection until none is left, another caller waits for a connection, or the remote node
// does not have a range yet. In the last case it gives up the connection too, because the remote node may be waiting
// for another fetch of this client.
func (f *fetch) read(cn *conn) error {
	var asked []byteRange // the next range is requested while the current one arrives
	defer func() { f.requeue(asked) }()
	early := false
	for received := false; ; received = true {
		for len(asked) < 2 && !early && (!received || f.client.waiting.Load() == 0) {
			s, ok := f.take(len(asked) > 0)
			if !ok {
				break
			}
			asked = append(asked, s)
			if err := cn.ask(f.request(s)); err != nil {
				return err
			}
		}
		if len(asked) == 0 {
			return f.checkProgress(early)
		}
		s := asked[0]
		_, got, err := cn.receive(f.request(s), f.to[s.offset:s.offset+s.length])
		f.download.add(s.offset, got)
		switch {
		case err == nil:
			f.arrived()
		case errors.Is(err, ErrNotYet):
			early = true
			f.requeue(asked[:1])
		default:
			asked[0] = byteRange{offset: s.offset + int64(got), length: s.length - int64(got)}
			return err
		}
		asked = asked[1:]
	}
}

// checkProgress returns ErrNotYet if the remote node has just lacked a range, and has sent none for notYetMax.
func (f *fetch) checkProgress(early bool) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if early && time.Since(f.progress) > notYetMax {
		return ErrNotYet
	}
	return nil
}

func (f *fetch) request(s byteRange) request {
	return request{op: askRange, key: f.key, byteRange: s, size: int64(len(f.to))}
}

// left returns the number of ranges that are neither received nor in flight.
func (f *fetch) left() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.wanted)
}

// take returns the next range to request. With ahead, it returns one only if enough ranges remain for all workers.
func (f *fetch) take(ahead bool) (byteRange, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if left := len(f.wanted); left == 0 || ahead && left < f.workers {
		return byteRange{}, false
	}
	s := f.wanted[0]
	f.wanted = f.wanted[1:]
	return s, true
}

// requeue puts back ranges that did not arrive.
func (f *fetch) requeue(s []byteRange) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, r := range s {
		i, _ := slices.BinarySearchFunc(f.wanted, r, func(a, b byteRange) int {
			return cmp.Compare(a.offset, b.offset)
		})
		f.wanted = slices.Insert(f.wanted, i, r)
	}
}

// arrived counts a range that has arrived completely.
func (f *fetch) arrived() {
	f.mu.Lock()
	f.missing--
	f.progress = time.Now()
	whole := f.missing == 0 && f.complete != nil
	f.mu.Unlock()
	if whole {
		f.complete()
	}
}
