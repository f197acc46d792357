package pool

import (
	"cmp"
	"context"
	"hash/crc32"
	"slices"
	"strconv"
	"time"

	"github.com/mobula-dev/mobula/internal/backoff"
)

type phase uint8

const (
	starting phase = iota
	running
	stopping
)

// After a failed start, the pool backs off exponentially between these delays.
const firstPause, longestPause = 25 * time.Millisecond, 10 * time.Second

// surgeShare is the divisor for the number of replicas that an update replaces at a time, so it replaces a fifth.
const surgeShare = 5

// member is a replica from the decision to start it until it has stopped.
type member[R Replica] struct {
	id      string // set only in an assigned pool
	hash    uint32 // the hash of id, or of rank if id is empty
	version string
	rank    int
	cancel  context.CancelFunc // cancels its start or its health watch
	idle    chan struct{}      // closed when it is stopping and has no request

	replica R
	phase   phase
	ongoing int
	silent  bool
}

// reconcile starts and retires members to bring the pool closer to its spec. The caller holds mu.
func (p *Pool[R]) reconcile() {
	if p.spec.Assigned != nil {
		p.followAssigned()
	} else {
		p.followTarget()
	}
	if err := p.refusal(); err != nil && len(p.running) == 0 {
		p.refuseAll(err)
	}
	p.dispatch()
	close(p.changed)
	p.changed = make(chan struct{})
}

// followTarget starts and retires the members of a pool that is not assigned. The caller holds mu.
func (p *Pool[R]) followTarget() {
	var current, old []*member[R]
	for _, m := range p.members {
		switch {
		case m.phase == stopping:
		case p.closed && p.queue.Len() == 0:
			p.retire(m)
		case m.version == p.spec.Version:
			current = append(current, m)
		case m.phase == starting:
			p.retire(m)
		default:
			old = append(old, m)
		}
	}
	slices.SortFunc(current, func(a, b *member[R]) int { return a.rank - b.rank })
	current = p.keepFirst(current, p.target)
	ready := 0
	for _, m := range current {
		if m.phase == running {
			ready++
		}
	}
	old = p.keepFirst(old, p.target-ready)
	wanted := p.target
	if len(old) > 0 {
		wanted = min(wanted, ready+max(1, p.target/surgeShare))
	}
	for rank := 0; len(current) < wanted && p.retryAt.IsZero() && !p.closed && p.ctx.Err() == nil; rank++ {
		if rank == len(current) || current[rank].rank != rank {
			current = slices.Insert(current, rank,
				p.launch(Place{Rank: rank, Retry: p.failures > 0, Crowded: p.makeRoom}))
		}
	}
	p.running = slices.DeleteFunc(slices.Clone(p.members), func(m *member[R]) bool { return m.phase != running })
}

// keepFirst retires all members except the first n, and returns the members that it keeps.
func (p *Pool[R]) keepFirst(members []*member[R], n int) []*member[R] {
	n = min(n, len(members))
	for _, m := range members[n:] {
		p.retire(m)
	}
	return members[:n]
}

// retire starts draining and stopping a member. The caller holds mu, and must call reconcile afterwards.
func (p *Pool[R]) retire(m *member[R]) {
	m.phase = stopping
	m.cancel()
	if m.ongoing == 0 {
		close(m.idle)
	}
}

// lose replaces a member that has failed.
func (p *Pool[R]) lose(m *member[R]) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if m.phase == running {
		p.lost++
		p.retire(m)
		p.reconcile()
	}
}

// makeRoom retires one member of an older version, unless another member is about to release its resources.
func (p *Pool[R]) makeRoom() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if slices.ContainsFunc(p.members, func(m *member[R]) bool { return m.phase == stopping }) {
		return
	}
	if i := slices.IndexFunc(p.running, func(m *member[R]) bool { return m.version != p.spec.Version }); i >= 0 {
		p.retire(p.running[i])
		p.reconcile()
	}
}

// launch adds a member, and starts the goroutine that manages its lifecycle. The caller holds mu.
func (p *Pool[R]) launch(at Place) *member[R] {
	ctx, cancel := context.WithCancel(p.ctx)
	m := &member[R]{id: at.ID, version: p.spec.Version, rank: at.Rank, cancel: cancel, idle: make(chan struct{})}
	m.hash = crc32.ChecksumIEEE([]byte(cmp.Or(at.ID, strconv.Itoa(at.Rank))))
	at.SetSilent = func(silent bool) {
		p.mu.Lock()
		defer p.mu.Unlock()
		m.silent = silent
		p.dispatch()
	}
	p.members = append(p.members, m)
	start := p.spec.Start
	p.memberRuns.Go(func() {
		defer cancel()
		replica, err := start(ctx, at)
		if err == nil {
			p.started(m, replica)
			replica.Watch(ctx)
			p.lose(m)
			replica.Stop(p.ctx, p.drain(m))
		}
		p.ended(m, err)
	})
	return m
}

func (p *Pool[R]) started(m *member[R], replica R) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if m.phase == starting {
		m.replica, m.phase = replica, running
		p.failures, p.failure = 0, nil
		p.reconcile()
	}
}

// drain waits for the requests of a retired member, and returns the remaining drain time.
func (p *Pool[R]) drain(m *member[R]) time.Duration {
	p.mu.Lock()
	deadline := time.Now().Add(p.spec.Drain)
	p.mu.Unlock()
	select {
	case <-m.idle:
	case <-time.After(time.Until(deadline)):
	case <-p.ctx.Done():
	}
	return max(0, time.Until(deadline))
}

// ended forgets a member. If the member failed to start, err is the reason.
func (p *Pool[R]) ended(m *member[R], err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.members = slices.DeleteFunc(p.members, func(other *member[R]) bool { return other == m })
	if m.phase == starting {
		p.retryAt = time.Now().Add(backoff.Delay(firstPause, longestPause, p.failures+1))
		if p.failure == nil {
			p.failedAt = time.Now()
		}
		if p.failures++; p.failures >= p.spec.StartAttempts {
			p.failure = err
		}
	}
	p.reconcile()
}
