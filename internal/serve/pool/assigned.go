package pool

import (
	"errors"
	"slices"
	"time"
)

// An assigned pool only routes requests. Its owner starts and stops the replicas, and lists them in Config.Assigned.
// Spec.Start then only connects to the replica that Place.ID names. If a request finds a replica dead while it is still
// assigned, the pool connects to it again.

// followAssigned makes the members match the assigned replicas. The caller holds mu.
func (p *Pool[R]) followAssigned() {
	p.failure, p.failedAt = nil, time.Time{}
	if p.spec.Failure != "" {
		p.failure = errors.New(p.spec.Failure)
	}
	done := p.closed && p.queue.Len() == 0 || p.ctx.Err() != nil
	active, lost := make(map[string]*member[R], len(p.members)), map[string]bool{}
	for _, m := range p.members {
		switch {
		case m.phase == stopping:
			lost[m.id] = true
		case done || !slices.Contains(p.spec.Assigned, m.id):
			p.retire(m)
		default:
			active[m.id] = m
		}
	}
	p.running, p.near, p.far = nil, nil, nil
	for _, id := range p.spec.Assigned {
		switch m := active[id]; {
		case m != nil && m.phase == running:
			p.running = append(p.running, m)
			if slices.Contains(p.spec.Near, id) {
				p.near = append(p.near, m)
			} else {
				p.far = append(p.far, m)
			}
		case m == nil && !done && !p.closed:
			p.launch(Place{ID: id, Retry: lost[id]})
		}
	}
}

// Held returns the ids of the assigned replicas, and of formerly assigned replicas that still have requests.
func (p *Pool[R]) Held() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	ids := make([]string, len(p.members))
	for i, m := range p.members {
		ids[i] = m.id
	}
	return ids
}

// TakeLoad returns the mean number of running and waiting requests since its last call. It needs Config.Metered.
func (p *Pool[R]) TakeLoad() float64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.scaler.observe(time.Now(), p.scaler.load)
	taken := p.scaler.open
	p.scaler.open = period{}
	return taken.area / max(taken.length, 1).Seconds()
}
