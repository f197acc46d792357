package transfer

import (
	"context"
	"sync"
	"sync/atomic"
)

// Download is data that this node is receiving. It records which bytes have arrived, so that Client.Resume can continue
// from another node, and so that those bytes can be served to other nodes meanwhile. Its methods may be called from any
// goroutine.
type Download struct {
	size     int64
	received *atomic.Uint64

	mu      sync.RWMutex // guards the fields below
	to      []byte
	have    []int64       // for each range, the length of its prefix that has arrived
	changed chan struct{} // closed and replaced when bytes arrive, and when the download is closed
	closed  error
}

// NewDownload returns a download of size bytes. It adds the number of bytes that arrive to received.
func NewDownload(size int64, received *atomic.Uint64) *Download {
	return &Download{size: size, received: received, changed: make(chan struct{})}
}

// Into sets the buffer, which must have the download's size. It must be called once, before Client.Resume.
func (d *Download) Into(to []byte) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.to, d.have = to, make([]int64, (d.size+rangeBytes-1)/rangeBytes)
}

// Close makes the readers of Source fail with cause. After Close returns, they no longer use the buffer.
func (d *Download) Close(cause error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed == nil {
		d.closed = cause
		d.notify()
	}
}

// Bytes returns how many bytes have arrived.
func (d *Download) Bytes() (n int64) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	for _, have := range d.have {
		n += have
	}
	return n
}

// Source returns a source that serves each range as soon as it has arrived.
func (d *Download) Source() Source { return Source{File: d, Size: d.size, Await: d.await} }

// ReadAt implements io.ReaderAt, for bytes that have arrived.
func (d *Download) ReadAt(b []byte, offset int64) (int, error) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	if d.closed != nil {
		return 0, d.closed
	}
	return copy(b, d.to[offset:]), nil
}

// await waits until some bytes have arrived.
func (d *Download) await(ctx context.Context, offset, length int64) error {
	for {
		d.mu.RLock()
		ready, changed, closed := d.has(offset, offset+length), d.changed, d.closed
		d.mu.RUnlock()
		if ready || closed != nil {
			return closed
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// has reports whether the bytes from offset up to end have arrived. The caller holds mu.
func (d *Download) has(offset, end int64) bool {
	if d.to == nil {
		return false
	}
	for i := offset / rangeBytes; i*rangeBytes < end; i++ {
		if i*rangeBytes+d.have[i] < min(end, (i+1)*rangeBytes) {
			return false
		}
	}
	return true
}

// missing returns the buffer, and the parts of its ranges that have not arrived, in order.
func (d *Download) missing() (to []byte, parts []byteRange) {
	d.mu.RLock()
	defer d.mu.RUnlock()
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
	d.notify()
}

// notify wakes the callers of await. The caller holds mu.
func (d *Download) notify() {
	close(d.changed)
	d.changed = make(chan struct{})
}
