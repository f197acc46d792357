package pool

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/mobula-dev/mobula/internal/telemetry"
)

// Outcome is what a request has shown about the health of its replica.
type Outcome uint8

const (
	// Alive: nothing is wrong with the replica, whether or not the request succeeded.
	Alive Outcome = iota
	// Died: the replica died, and may have begun the request.
	Died
	// Missed: the replica was gone before the request reached it. Another replica gets the request.
	Missed
	// Skipped: the request was not sent, because the replica is silent. The request waits for a replica again.
	Skipped
)

// missesMax limits how often one request is retried after it was not sent. It is large because all replicas of a
// machine die together.
const missesMax = 100

// failureGrace is how long requests still wait at a failed pool, so that its owner can roll back to a working version.
const failureGrace = 5 * time.Second

// waiter is a request in the queue.
type waiter[R Replica] struct {
	affinity string
	done     chan struct{} // closed when member or err is set
	member   *member[R]
	err      error
}

// Do waits for a replica with a free slot, holds the slot while call runs, and returns the error of call. Requests with
// the same non-empty affinity go to the same replica whenever it has a free slot.
func (p *Pool[R]) Do(ctx context.Context, affinity string, call func(R) (Outcome, error)) error {
	return p.DoAndRelease(ctx, affinity, func(r R, _ func()) (Outcome, error) { return call(r) })
}

// DoAndRelease is like Do for a call that may go on after its replica has finished. The call may then free the slot
// with release, from any goroutine.
func (p *Pool[R]) DoAndRelease(
	ctx context.Context, affinity string, call func(replica R, release func()) (Outcome, error),
) error {
	for misses := 0; ; misses++ {
		m, err := p.acquire(ctx, affinity, misses > 0)
		if err != nil {
			return err
		}
		if outcome, err := p.use(m, call); outcome != Missed && outcome != Skipped || misses == missesMax {
			return err
		}
	}
}

func (p *Pool[R]) use(m *member[R], call func(R, func()) (Outcome, error)) (Outcome, error) {
	var released atomic.Bool
	release := func() {
		if !released.Swap(true) {
			p.release(m)
		}
	}
	defer release()
	outcome, err := call(m.replica, release)
	if outcome == Died || outcome == Missed {
		p.lose(m)
	}
	return outcome, err
}

// acquire takes a slot on a member. A retried request was already admitted, and goes to the front of the queue.
func (p *Pool[R]) acquire(ctx context.Context, affinity string, again bool) (*member[R], error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.refusal(); err != nil {
		return nil, err
	}
	if m := p.take(affinity); m != nil { // The queue is empty whenever a slot can be taken.
		p.loadChanged()
		return m, nil
	}
	if p.queue.Len() >= p.spec.MaxQueued && p.queue.Len()-p.spec.MaxQueued >= p.silentSlots() && !again {
		return nil, ErrFull
	}
	w := &waiter[R]{affinity: affinity, done: make(chan struct{})}
	place := p.queue.PushBack(w)
	if again {
		p.queue.MoveToFront(place)
	}
	p.loadChanged()
	p.mu.Unlock()
	span := telemetry.StartWait(ctx)
	select {
	case <-w.done:
	case <-ctx.Done():
	}
	span.End(nil)
	p.mu.Lock()
	if w.member == nil && w.err == nil {
		p.queue.Remove(place)
		w.err = context.Cause(ctx)
	}
	p.loadChanged()
	return w.member, w.err
}

func (p *Pool[R]) release(m *member[R]) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ongoing--
	if m.ongoing--; m.ongoing == 0 && m.phase == stopping {
		close(m.idle)
	}
	p.dispatch()
	p.loadChanged()
}

// silentSlots counts the free slots of silent members. The queue holds that many more requests. The caller holds
// mu, as it does for all methods below.
func (p *Pool[R]) silentSlots() (slots int) {
	for _, m := range p.running {
		if m.silent {
			slots += max(0, p.spec.MaxOngoing-m.ongoing)
		}
	}
	return slots
}

// dispatch assigns free slots to waiting requests.
func (p *Pool[R]) dispatch() {
	for first := p.queue.Front(); first != nil; first = p.queue.Front() {
		w, _ := first.Value.(*waiter[R])
		if w.member = p.take(w.affinity); w.member == nil {
			return
		}
		p.queue.Remove(first)
		close(w.done)
	}
}

// refusal returns an error if waiting is pointless.
func (p *Pool[R]) refusal() error {
	switch {
	case p.closed:
		return ErrClosed
	case p.failure != nil && len(p.running) == 0 && (p.target > 0 || p.spec.Assigned != nil) &&
		time.Since(p.failedAt) >= failureGrace:
		return fmt.Errorf("%w: %w", ErrUnavailable, p.failure)
	default:
		return nil
	}
}

func (p *Pool[R]) refuseAll(err error) {
	for p.queue.Len() > 0 {
		w, _ := p.queue.Remove(p.queue.Front()).(*waiter[R])
		w.err = err
		close(w.done)
	}
}

// loadChanged reports the load to the autoscaler. If the pool has no replica, it starts the first one without the
// autoscaler's delay.
func (p *Pool[R]) loadChanged() {
	if p.spec.Autoscale == nil && !p.spec.Metered {
		p.scaler.load = 0
		return
	}
	load := float64(p.ongoing+p.queue.Len()) + p.external
	p.scaler.observe(time.Now(), load)
	if p.spec.Autoscale != nil && p.target == 0 && load > 0 {
		p.target, p.failures, p.failure = 1, 0, nil
		p.reconcile()
	}
}
