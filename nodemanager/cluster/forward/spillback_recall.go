package forward

import (
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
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

// ReportOverdue tells the peers that have tasks in a class that those tasks may have to wait.
func (sb *Spillback) ReportOverdue(c *scheduler.Class) {
	t := templateOf(c)
	if t == nil || t.Refused != nil {
		return
	}
	for _, l := range t.Job.Links {
		if o := forwardingOf(l).offered[t]; o != nil && o.taken > 0 {
			m := withStandby(t, o.report(o.capacityFor(t, sb.Sched, sb.Loop.Now())), sb.Sched, sb.Loop.Now())
			m.Overdue = true
			sb.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_VACANCY, m)
		}
	}
}

// isRecallable reports whether the tasks of a template may be recalled. Actors stay, and so do tasks that a scheduling
// strategy has placed. Standby tasks are an exception; see onOverdue.
func isRecallable(t *kernel.Template) bool {
	r := &t.Routing
	return t.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION && !r.Undecided && !r.Spread && len(r.Targets) == 0
}

// onOverdue recalls the tasks of a template that wait on a peer, if another node could start one now. They stay while
// this node has a backlog of its own for the idle nodes. Standby tasks of any kind are recalled, also for a much
// earlier turn on a busy node.
func (sb *Spillback) onOverdue(busy *kernel.Link, t *kernel.Template) {
	search, now := searchOf(t), sb.Loop.Now()
	fw := forwardingOf(busy)
	p := fw.capacity[t]
	if !isRecallable(t) && !p.contested || t.Routing.Undecided || t.Refused != nil || t.Job.Ended() ||
		now < search.nextIdleSearch || sb.Sched.Backlog(t.Class, now) > 0 {
		return
	}
	_, openable := sb.Sched.Concurrency(t.Class, now)
	if openable > t.Class.Queued() || sb.rooms.hasIdlePeer(t, busy) || hasEarlierTurn(t, busy, sb.Sched, now) {
		sb.Loop.Send(busy.Session, mobulav1.FrameKind_FRAME_KIND_VACANCY,
			&mobulav1.Vacancy{Template: fw.numbers[t], Asks: true, Recall: true})
		return
	}
	search.nextIdleSearch = now + int64(idleSearchPause)
	sb.findPeers(t, int(p.taken)-int(p.concurrent)) // The peer repeats its report, and a new peer may be idle by then.
}

// hasLargeLocalArgs reports whether this node has the primary copies of enough of a task's arguments for locality-aware
// scheduling to prefer it. Pulling them to an idle node may take longer than the wait.
func hasLargeLocalArgs(t *kernel.Task) bool {
	size := uint64(0)
	for _, o := range t.Refs[:t.Args] {
		if v := o.Value(); v != nil && v.Stored && !kernel.IsBorrowed(o) {
			size += v.Size
		}
	}
	return size >= localityMinBytes
}
