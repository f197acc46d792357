package forward

import (
	"maps"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// A peer usually gets more tasks than it runs at once, so that no worker waits for the network. It does not report the
// start of a task. It starts the tasks of a template in order, though, so the owner can tell which of them were still
// waiting when the peer was lost: those that were sent ahead of the peer's concurrency, and have not moved up since.
//
// Such a task uses no retry. That judgement is wrong if the results before it were lost in flight, and the task then
// runs once more than its retries allow. So a task that must not run twice is never sent ahead.

// runsAtMostOnce reports whether the tasks of a template are functions that must not be repeated.
func runsAtMostOnce(t *kernel.Template) bool {
	return t.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION && t.Lifecycle.Retries == 0
}

// starting returns how many of a template's tasks the peer has started, or starts at once, if it has that many.
func (p *remoteCapacity) starting() uint32 { return max(1, p.concurrent) }

// limitToStarts reduces a report to the tasks that the peer starts at once. One standby task remains, without which the
// template would never get another turn on a peer that other jobs use.
func (p *remoteCapacity) limitToStarts() {
	p.total, p.offer.Limit = min(p.total, p.starting()), min(p.offer.Limit, int(p.concurrent)+1)
}

// unrepeatableBeside returns how many tasks of other templates the peer has that must not be repeated.
func (fw *forwarding) unrepeatableBeside(p *remoteCapacity) int {
	return fw.unrepeatable - int(p.taken)
}

// freeFor returns how many more tasks of a template the peer may get. The peer reports the same free resources for each
// template. So tasks that must not be repeated share a report with those that were sent since it was requested.
func (fw *forwarding) freeFor(t *kernel.Template) int {
	p := fw.capacity[t]
	limit := int(p.total)
	if others := fw.unrepeatableBeside(p); runsAtMostOnce(t) && others > 0 {
		limit = min(limit, int(p.concurrent)-max(0, others-p.othersAtRequest))
	}
	return limit - int(p.taken)
}

// hasUnrepeatableStandby reports whether a task that must not be repeated may be waiting on the peer, and has another
// template than t.
func (fw *forwarding) hasUnrepeatableStandby(t *kernel.Template) bool {
	for other, p := range fw.capacity {
		if other != t && runsAtMostOnce(other) && p.taken > p.concurrent {
			return true
		}
	}
	return false
}

// isAhead reports whether a task that is sent now will wait on the peer behind earlier tasks of its template.
func (fw *forwarding) isAhead(t *kernel.Task) bool {
	p := fw.capacity[t.Template]
	return p != nil && t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION && p.taken > p.starting()
}

// noteStarted records that the peer has started the task.
func (e *forwardedTask) noteStarted() { e.ahead = false }

// unstarted returns the tasks that were sent ahead, and that still wait on the peer as far as this node knows.
func (fw *forwarding) unstarted() (tasks []*kernel.Task) {
	earlier := make(map[*kernel.Template]uint32)
	for _, sequence := range slices.Sorted(maps.Keys(fw.forwarded)) {
		e := fw.forwarded[sequence]
		if e.task == nil {
			continue
		}
		t := e.task.Template
		if p := fw.capacity[t]; e.ahead && p != nil && earlier[t] >= p.starting() {
			tasks = append(tasks, e.task)
		}
		earlier[t]++
	}
	return tasks
}
