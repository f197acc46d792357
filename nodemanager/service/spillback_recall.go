package service

import (
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// A peer accepts more tasks than it can run at once, judging by the run times of earlier tasks. If the tasks take
// longer, they wait on the peer although other nodes may be idle. Their owner then recalls them:
//
//  1. The peer's scheduler emits Overdue, and the peer says so in a capacity report.
//  2. If the owner knows of an idle node, it asks for a new report, with a recall. Otherwise it looks for more peers.
//  3. The peer declines the tasks that are still queued and have never started. The owner queues them again, without
//     using a retry.
//
// Only the peer decides which tasks return, and the owner treats a task as forwarded until it is declined. So a recall
// cannot make a task run twice, whatever crosses it on the link.

const (
	// recallMax is how many tasks one recall returns. It bounds the time for which a recall holds the node's lock.
	recallMax = 1024
	// idleSearchPause is the delay after a search that has found no idle node. A search visits every link, and every
	// peer may cause one.
	idleSearchPause = 5 * time.Millisecond
	// localityWait is the longest expected wait behind other jobs for which a task stays on the node that has its large
	// arguments.
	localityWait = time.Second
)

// reportOverdue tells the peers that have tasks in a class that those tasks may have to wait.
func (sb *spillback) reportOverdue(c *scheduler.Class) {
	t := templateOf(c)
	if t == nil || t.refused != nil {
		return
	}
	for _, l := range t.job.links {
		if o := l.offered[t]; o != nil && o.taken > 0 {
			m := t.withStandby(o.report(o.capacityFor(t, sb.sched, sb.loop.now())), sb.sched, sb.loop.now())
			m.Overdue = true
			sb.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_VACANCY, m)
		}
	}
}

// recallable reports whether the tasks of a template may be recalled. Actors stay, and so do tasks that a scheduling
// strategy has placed. Standby tasks are an exception; see onOverdue.
func (t *template) recallable() bool {
	r := &t.routing
	return t.kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION && !r.undecided && !r.spread && len(r.targets) == 0
}

// onOverdue recalls the tasks of a template that wait on a peer, if another node could start one now. They stay while
// this node has a backlog of its own for the idle nodes. Standby tasks of any kind are recalled, also for a much
// earlier turn on a busy node.
func (sb *spillback) onOverdue(busy *link, t *template) {
	r, now := &t.routing, sb.loop.now()
	p := busy.capacity[t]
	if !t.recallable() && !p.contested || r.undecided || t.refused != nil || t.job.Ended() || now < r.nextIdleSearch ||
		sb.sched.Backlog(t.class, now) > 0 {
		return
	}
	if _, openable := sb.sched.Concurrency(t.class, now); openable > t.class.Queued() || sb.hasIdlePeer(t, busy) ||
		t.hasEarlierTurn(busy, sb.sched, now) {
		sb.loop.send(busy.session, mobulav1.FrameKind_FRAME_KIND_VACANCY,
			&mobulav1.Vacancy{Template: busy.numbers[t], Asks: true, Recall: true})
		return
	}
	r.nextIdleSearch = now + int64(idleSearchPause)
	sb.findPeers(t, int(p.taken)-int(p.concurrent)) // The peer repeats its report, and a new peer may be idle by then.
}

// hasIdlePeer reports whether a peer other than busy would start a task of a template at once. It asks the peers that
// would not for new reports, because a peer does not report that other work has left it.
func (sb *spillback) hasIdlePeer(t *template, busy *link) bool {
	for _, l := range t.job.links {
		if l == busy {
			continue
		}
		switch room := sb.roomAt(l, t); {
		case room.Idle > 0:
			return true
		case room.Free > 0 && sb.loop.now() >= l.capacity[t].next: // Without room, roomAt has asked.
			sb.requestReport(l, t)
			l.capacity[t].next = sb.loop.now() + requestPause(t.job)
		}
	}
	return false
}

// onRecall returns the tasks of a template that a peer has forwarded and that wait for resources. The newest goes
// first, because the owner puts each one at the front of its queue.
func (sb *spillback) onRecall(s *session, t *template) {
	if t.class == nil || !t.class.Spec().Forwarded {
		return
	}
	patient := t.class.Standby(sb.sched, sb.loop.now()).WaitNs < int64(localityWait)
	for _, queued := range t.class.Surplus(recallMax) {
		if w := taskOf(queued); queued.State() == scheduler.Queued && w.from == s && w.mayLeave(patient) {
			w.markReturned()
			sb.decline(w, "its owner has recalled it")
		}
	}
	// This sends the errors and frees the results. Otherwise a ref in the next frame could find an error as its value.
	sb.loop.flushEvent()
}

// mayLeave reports whether a recall returns a queued task. If patient is set, a task stays with its large arguments.
func (t *task) mayLeave(patient bool) bool {
	if !t.returnable() || patient && t.hasLargeLocalArgs() {
		return false
	}
	return t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR || t.heldOnlyByOwner()
}

// heldOnlyByOwner reports whether nothing on this node waits for the results of a forwarded task. Such a waiter would
// have to get them through the owner.
func (t *task) heldOnlyByOwner() bool {
	if len(t.extras().adopted) > 0 {
		return false
	}
	for o := range t.results {
		if !heldOnlyBy(t.from, o) {
			return false
		}
	}
	return true
}

// heldOnlyBy reports whether a pending result is held only by the session that has submitted its task, and by the task
// itself.
func heldOnlyBy(submitter *session, o *ownership.Object) bool {
	sessions, internal := o.Holders()
	return len(sessions) == 1 && o.HeldBy(submitter.id) == 1 && internal == 1
}

// hasLargeLocalArgs reports whether this node has the primary copies of enough of a task's arguments for locality-aware
// scheduling to prefer it. Pulling them to an idle node may take longer than the wait.
func (t *task) hasLargeLocalArgs() bool {
	size := uint64(0)
	for _, o := range t.refs[:t.Args] {
		if v := o.Value(); v != nil && v.Stored && !isBorrowed(o) {
			size += v.Size
		}
	}
	return size >= localityMinBytes
}
