// Package pool manages the replicas of one deployment and assigns requests to them.
//
// A pool starts as many replicas as its Spec or its load asks for, replaces those that fail, and moves from one version
// to the next a few replicas at a time. Requests wait in one queue and go to the least busy replica. The pool does not
// know what a replica is or how it is called.
package pool

import (
	"container/list"
	"context"
	"errors"
	"sync"
	"time"
)

// Replica is one running copy of a deployment. Its methods are never called concurrently.
type Replica interface {
	// Watch returns when the replica is dead or unhealthy, or when ctx ends.
	Watch(ctx context.Context)
	// Stop stops the replica. It may first wait up to grace for the replica's own work.
	Stop(ctx context.Context, grace time.Duration)
}

// Place holds the parameters of a replica's start.
type Place struct {
	// ID names the replica in an assigned pool.
	ID string
	// Rank is the lowest number from 0 that no other replica of the version has.
	Rank int
	// Retry says that the previous start failed.
	Retry bool
	// Crowded is called when the replica is waiting for resources. The pool then stops a replica of an older version,
	// if it has one.
	Crowded func()
	// SetSilent says whether the replica has stopped answering. A silent replica gets no requests.
	SetSilent func(silent bool)
}

// Spec says what a pool runs.
type Spec[R Replica] struct {
	Config
	// Start creates a replica and returns when it can take requests. If it fails or ctx is done first, it leaves
	// nothing behind.
	Start func(ctx context.Context, at Place) (R, error)
}

// Config is the part of a Spec that is plain data.
type Config struct {
	// Version names the code. Replicas of any other version are replaced.
	Version string
	// Replicas is the number of replicas, or the initial number with Autoscale.
	Replicas int
	// Autoscale lets the load decide how many there are; nil for a fixed number.
	Autoscale *Autoscale
	// MaxOngoing is the maximum number of concurrent requests per replica, at least 1.
	MaxOngoing int
	// MaxQueued is how many requests may wait. More are refused with ErrFull.
	MaxQueued int
	// Drain is how long a stopping replica may take to finish its requests.
	Drain time.Duration
	// StartAttempts is how many consecutive starts must fail before the pool counts as failed, at least 1. The pool
	// keeps trying, with backoff.
	StartAttempts int

	// Assigned lists the replicas of an assigned pool, which only routes requests; see assigned.go. It is nil for a
	// pool that starts its own.
	Assigned []string
	// Near lists the assigned replicas on the pool's own node. They get the requests for which they have room.
	Near []string
	// Failure says why the owner of an assigned pool cannot start any replica. Requests are then refused instead of
	// queued.
	Failure string
	// Metered says that an assigned pool measures its load for TakeLoad.
	Metered bool
}

// Errors of requests that no replica has run.
var (
	ErrFull        = errors.New("too many requests are waiting for a replica")
	ErrClosed      = errors.New("the deployment was deleted")
	ErrUnavailable = errors.New("the deployment has no healthy replica")
)

// tick is how often a pool checks its load and its pending starts.
const tick = 100 * time.Millisecond

// Pool is the replicas of one deployment and the requests that wait for them. It is safe for concurrent use.
type Pool[R Replica] struct {
	ctx        context.Context
	cancel     context.CancelFunc
	memberRuns sync.WaitGroup // one goroutine for each member
	ticker     sync.WaitGroup

	mu       sync.Mutex // guards the fields below, and those of members
	spec     Spec[R]
	target   int
	members  []*member[R]
	running  []*member[R] // the members that take requests, oldest first
	near     []*member[R] // those of running that Config.Near names
	far      []*member[R] // the others, in an assigned pool
	turn     uint64       // counts the assigned requests, so that equally busy members take turns
	queue    list.List    // of *waiter[R]
	ongoing  int
	external float64 // load that does not pass through this pool
	scaler   scaler
	failures int // starts that failed in a row
	failure  error
	failedAt time.Time
	retryAt  time.Time
	lost     uint64
	closed   bool
	changed  chan struct{} // closed and replaced when the Status changes, except for its request counts
}

// Open creates a pool and begins to start its replicas. Canceling ctx stops them without draining. Close must be called
// in any case.
func Open[R Replica](ctx context.Context, spec Spec[R]) *Pool[R] {
	p := &Pool[R]{changed: make(chan struct{}), scaler: scaler{at: time.Now()}}
	p.ctx, p.cancel = context.WithCancel(ctx)
	p.Update(spec)
	p.ticker.Go(p.keep)
	return p
}

// Update changes what the pool runs. The pool keeps serving requests meanwhile.
func (p *Pool[R]) Update(spec Spec[R]) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if spec.Version != p.spec.Version {
		p.failures, p.failure, p.retryAt = 0, nil, time.Time{}
	}
	if spec.Autoscale == nil || p.spec.Autoscale == nil {
		p.target = spec.Replicas
	}
	if a := spec.Autoscale; a != nil {
		p.target = min(max(p.target, a.Min), a.Max)
	}
	p.spec = spec
	p.reconcile()
	p.loadChanged()
}

// SetExternalLoad tells the autoscaler about running and waiting requests that bypass this pool.
func (p *Pool[R]) SetExternalLoad(requests float64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.external = requests
	p.loadChanged()
}

// Close refuses new requests, and keeps serving the queued requests for up to Drain. It then drains and stops all
// replicas.
func (p *Pool[R]) Close() {
	p.mu.Lock()
	p.closed = true
	giveUp := time.AfterFunc(p.spec.Drain, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.refuseAll(ErrClosed)
		p.reconcile()
	})
	p.reconcile()
	p.mu.Unlock()
	p.memberRuns.Wait()
	giveUp.Stop()
	p.cancel()
	p.ticker.Wait()
}

// keep runs the pool's periodic work.
func (p *Pool[R]) keep() {
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	for {
		select {
		case <-p.ctx.Done():
			p.mu.Lock()
			p.closed = true
			p.reconcile()
			p.mu.Unlock()
			return
		case <-ticker.C:
		}
		p.mu.Lock()
		before := p.target
		if a := p.spec.Autoscale; a != nil {
			p.target = p.scaler.decide(a, time.Now(), p.target)
		}
		due := !p.retryAt.IsZero() && !time.Now().Before(p.retryAt)
		if due {
			p.retryAt = time.Time{}
		}
		if due || p.queue.Len() > 0 && p.refusal() != nil || p.closed || p.target != before {
			p.reconcile()
		}
		p.mu.Unlock()
	}
}

// Counts are the numbers of a pool at one moment.
type Counts struct {
	// Target is the desired number of replicas. Starting, Running and Stopping count the actual replicas.
	Target, Starting, Running, Stopping int
	// Ongoing counts the requests that replicas are running. Queued counts the requests that wait for a replica.
	Ongoing, Queued int
	// Lost counts the replicas that died or were unhealthy.
	Lost uint64
}

// Status is a pool at one moment.
type Status[R Replica] struct {
	Counts
	// Replicas are those that take requests, oldest first.
	Replicas []R
	// Settled says that Target replicas of the present version run, and no others.
	Settled bool
	// Failure is the error of the last start, once StartAttempts starts have failed.
	Failure error
	// Refusal is the error that a request would get at once: ErrClosed, ErrUnavailable, or nil.
	Refusal error
	// Changed is closed when anything but Ongoing and Queued may have changed.
	Changed <-chan struct{}
}

// Status returns the state of the pool.
func (p *Pool[R]) Status() Status[R] {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := Status[R]{
		Target: p.target, Ongoing: p.ongoing, Queued: p.queue.Len(), Lost: p.lost,
		Settled: len(p.members) == p.target, Failure: p.failure, Refusal: p.refusal(), Changed: p.changed,
	}
	for _, m := range p.members {
		s.Settled = s.Settled && m.phase == running && m.version == p.spec.Version
		switch m.phase {
		case starting:
			s.Starting++
		case running:
			s.Running++
			s.Replicas = append(s.Replicas, m.replica)
		case stopping:
			s.Stopping++
		}
	}
	return s
}

// Wait returns when the pool is settled, has failed or is closed.
func (p *Pool[R]) Wait(ctx context.Context) error {
	for {
		s := p.Status()
		switch {
		case errors.Is(s.Refusal, ErrClosed):
			return ErrClosed
		case s.Settled:
			return nil
		case s.Failure != nil:
			return s.Failure
		}
		select {
		case <-s.Changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
