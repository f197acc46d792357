package transfer

import (
	"slices"
	"sync"
	"sync/atomic"
)

// Download is data that this node is receiving. It records which bytes have arrived, so that Client.Resume can continue
// from another node, and so that those bytes can be served to other nodes meanwhile. Its methods may be called from any
// goroutine.
type Download struct {
	size     int64
	received *atomic.Uint64

	// copying is held for reading while bytes are copied out of the buffer. Close holds it too when it sets closed.
	copying sync.RWMutex

	mu      sync.Mutex // guards the fields below
	to      []byte
	prepare func(n uint64) error // see IntoUnbacked
	have    []int64              // for each range, the length of its prefix that has arrived
	waiters []*waiter
	closed  error
}

// waiter is a request that waits for the bytes of one range, up to an offset.
type waiter struct {
	end   int64
	ready chan struct{} // closed when those bytes have arrived, or the download is closed
}

// NewDownload returns a download of size bytes. It adds the number of bytes that arrive to received.
func NewDownload(size int64, received *atomic.Uint64) *Download {
	return &Download{size: size, received: received, have: make([]int64, (size+rangeBytes-1)/rangeBytes)}
}

// Into sets the buffer, which must have the download's size. It must be called once, before Client.Resume.
func (d *Download) Into(to []byte) { d.IntoUnbacked(to, func(uint64) error { return nil }) }

// IntoUnbacked is Into for a buffer that has no memory yet. Client.Resume calls prepare before it requests any of the
// first n bytes. If that fails, it returns an error that wraps ErrNoBuffer.
func (d *Download) IntoUnbacked(to []byte, prepare func(n uint64) error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.to, d.prepare = to, prepare
}

// Close makes the readers of Source fail with cause. After Close returns, they no longer use the buffer.
func (d *Download) Close(cause error) {
	d.copying.Lock()
	defer d.copying.Unlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed == nil {
		d.closed = cause
		d.wake()
	}
}

// Bytes returns how many bytes have arrived.
func (d *Download) Bytes() (n int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, have := range d.have {
		n += have
	}
	return n
}

// Source returns a source that serves the bytes as they arrive.
func (d *Download) Source() Source { return Source{File: d, Size: d.size, download: d} }

// ReadAt implements io.ReaderAt, for bytes that have arrived.
func (d *Download) ReadAt(b []byte, offset int64) (int, error) {
	d.copying.RLock()
	defer d.copying.RUnlock()
	if d.closed != nil {
		return 0, d.closed
	}
	return copy(b, d.to[offset:]), nil
}

// available returns how many bytes of a part can be read, counted from its start. If they are too few to be worth
// sending, it returns a waiter instead, which the caller passes to forget afterwards.
func (d *Download) available(part byteRange) (int64, *waiter, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed != nil || part.length == 0 {
		return 0, nil, d.closed
	}
	i := part.offset / rangeBytes
	end := min(part.offset+part.length, (i+1)*rangeBytes)
	if least := min(end, part.offset+relayBytes); !d.has(least) {
		w := &waiter{end: least, ready: make(chan struct{})}
		d.waiters = append(d.waiters, w)
		return 0, w, nil
	}
	return min(end, i*rangeBytes+d.have[i]) - part.offset, nil, nil
}

// forget removes a waiter.
func (d *Download) forget(w *waiter) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.waiters = slices.DeleteFunc(d.waiters, func(other *waiter) bool { return other == w })
}

// has reports whether the range with the byte before end has arrived up to end. The caller holds mu.
func (d *Download) has(end int64) bool {
	i := (end - 1) / rangeBytes
	return i*rangeBytes+d.have[i] >= end
}

// missing returns the buffer, and the parts of its ranges that have not arrived, in order.
func (d *Download) missing() (to []byte, parts []byteRange) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for i, have := range d.have {
		start := int64(i) * rangeBytes
		if length := min(rangeBytes, d.size-start) - have; length > 0 {
			parts = append(parts, byteRange{offset: start + have, length: length})
		}
	}
	return d.to, parts
}

// add records that n more bytes of a range have arrived, starting at offset.
func (d *Download) add(offset int64, n int) {
	if n == 0 {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.received.Add(uint64(n))
	d.have[offset/rangeBytes] += int64(n)
	d.wake()
}

// wake ends the waits that are over. The caller holds mu.
func (d *Download) wake() {
	d.waiters = slices.DeleteFunc(d.waiters, func(w *waiter) bool {
		over := d.closed != nil || d.has(w.end)
		if over {
			close(w.ready)
		}
		return over
	})
}
