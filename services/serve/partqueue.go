package serve

import (
	"errors"
	"sync"
	"sync/atomic"

	"github.com/mobula-dev/mobula/services/serve/link"
)

const (
	// unsentMax limits the memory that a proxy uses to free its replicas from slow clients.
	unsentMax = 1 << 30 // limits.md: serveUnsent
	// readAheadMax is the largest Content-Length of a response that is read faster than its client reads it. A longer
	// one would take the memory of many others.
	readAheadMax = 256 << 20 // limits.md: serveReadAhead
	// partOverhead is about what a queued part costs in addition to its bytes.
	partOverhead = 128
)

// budget counts bytes up to a limit. It is safe for concurrent use.
type budget struct {
	limit int64
	used  atomic.Int64
}

// take counts bytes if they fit.
func (b *budget) take(bytes int64) bool {
	for {
		used := b.used.Load()
		if used+bytes > b.limit {
			return false
		}
		if b.used.CompareAndSwap(used, used+bytes) {
			return true
		}
	}
}

// partQueue holds the parts of one response between its replica and its client. It is safe for concurrent use.
//
// The replica's window limits the parts of an unfinished response, and the replica's slots limit the number of such
// responses. Everything beyond that is counted in a budget. If the budget is spent, the response keeps its slot and
// follows its client.
type partQueue struct {
	budget  *budget
	release func()        // frees the slot of the replica; called at most once
	ready   chan struct{} // has an element if next may have a part

	mu         sync.Mutex // guards the fields below
	parts      []queuedPart
	writing    int64 // the cost of the part that next has returned last
	cost       int64 // of parts, and writing
	charged    int64 // the share of cost that the budget counts
	readsAhead bool
	complete   bool // the application has sent its last part, or has failed
	released   bool
	closed     bool
}

type queuedPart struct {
	link.Part
	credited bool // the replica may already send more in its place
}

func newPartQueue(b *budget, release func()) *partQueue {
	return &partQueue{budget: b, release: release, ready: make(chan struct{}, 1)}
}

func costOf(p link.Part) int64 { return int64(len(p.Data)) + partOverhead }

// Receive implements link.Receiver.
func (q *partQueue) Receive(p link.Part) (consumed bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return true
	}
	q.cost += costOf(p)
	q.complete = p.Last() || errors.Is(p.Err, link.ErrUnfinished)
	consumed = q.readsAhead && q.charge()
	q.parts = append(q.parts, queuedPart{p, consumed})
	q.releaseIfComplete()
	q.signal()
	return consumed
}

// next returns the oldest part, if there is one. The caller must have written the part before it.
func (q *partQueue) next() (p queuedPart, found bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.cost -= q.writing
	q.writing = 0
	q.refund()
	if len(q.parts) == 0 {
		return p, false
	}
	p, q.parts[0] = q.parts[0], queuedPart{}
	q.writing = costOf(p.Part)
	if len(q.parts) == 1 {
		q.parts = q.parts[:0] // The next part of a stream needs no allocation.
	} else {
		q.parts = q.parts[1:]
		q.signal()
	}
	q.releaseIfComplete()
	return p, true
}

// empty reports whether no part waits.
func (q *partQueue) empty() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.parts) == 0
}

// readAhead lets the replica send the rest of the response without waiting for the client. It returns the waiting parts
// for which the caller must give credit.
func (q *partQueue) readAhead() (due []link.Part) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.readsAhead = true; q.closed || !q.charge() {
		return nil
	}
	for i, p := range q.parts {
		if !p.credited {
			q.parts[i].credited = true
			due = append(due, p.Part)
		}
	}
	return due
}

// close drops all parts, including those that arrive later.
func (q *partQueue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed, q.parts, q.cost, q.writing = true, nil, 0, 0
	q.refund()
}

// charge makes the budget count the whole queue, if it fits. It needs mu, like the methods below.
func (q *partQueue) charge() bool {
	if !q.budget.take(q.cost - q.charged) {
		return false
	}
	q.charged = q.cost
	return true
}

func (q *partQueue) refund() {
	if q.charged > q.cost {
		q.budget.used.Add(q.cost - q.charged)
		q.charged = q.cost
	}
}

func (q *partQueue) releaseIfComplete() {
	if q.complete && !q.released && q.charge() {
		q.released = true
		q.release()
	}
}

func (q *partQueue) signal() {
	select {
	case q.ready <- struct{}{}:
	default:
	}
}
