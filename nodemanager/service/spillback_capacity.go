package service

import (
	"fmt"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/standby"
)

// In a capacity report, a node tells a peer how many tasks of a template it accepts. A report reserves nothing. Further
// tasks wait on the node where they were submitted, and go to the first node that has room.

// remoteCapacity is what this node knows about a peer's capacity for one template.
type remoteCapacity struct {
	total, taken uint32
	concurrent   uint32 // how many of total run at the same time; 0 if the peer does not say
	asked        bool   // a request for a report is outstanding
	reported     bool   // the peer has sent a report
	reportedAt   int64  // when the latest report arrived
	declined     bool   // the peer cannot run tasks of this template
	next         int64  // the earliest time of the next request, after a report without free capacity

	idleSince int64 // since when tasks have waited for a draining peer that has none of them; 0 if they do not

	offer     standby.Offer
	ahead     string // the work that goes first on the peer, in words
	contested bool   // the template has had competitors on the peer, so its tasks there may be standby tasks

	refusal *mobulav1.ErrorValue // what the peer lacks, if that is why declined is set
}

// refusedTasksMax is how many tasks of a template a peer may send if they only fail on this node.
const refusedTasksMax = 64

// capacityRequestPause is the delay before a peer without free capacity is asked again. It is shorter than the interval
// at which the scheduler repeats its Spillback effect.
const capacityRequestPause = 40 * time.Millisecond

// capacityRequestSpacing lengthens that delay for a job with many peers, so that a template causes at most 1,000
// requests per second.
const capacityRequestSpacing = time.Millisecond

// offeredCapacity is the other side of remoteCapacity. It has the peer's number for a template, the count of the peer's
// unfinished tasks on this node, and the last reported total and concurrency.
type offeredCapacity struct {
	number, taken, reported, concurrent uint32

	askedNs     int64 // what the next report repeats from the peer's request
	roundTripNs int64 // as the peer has measured it
}

// onReport records the capacity that the peer has reported.
func (p *remoteCapacity) onReport(m *mobulav1.Vacancy, now int64) {
	p.total, p.concurrent, p.reported, p.reportedAt = m.GetTasks(), m.GetConcurrent(), true, now
}

// onFull records that the peer has declined a task because it lacks resources. That counts as a report of no capacity.
func (p *remoteCapacity) onFull() { p.total, p.reported, p.offer.Limit = 0, true, 0 }

// expire discards the reported capacity, so that the peer must report again before it gets a task.
func (p *remoteCapacity) expire() { p.total = 0 }

// occupy reduces the capacity after an actor was created on the peer. own says that the actor has this template, and
// holds says that the actor holds resources.
func (p *remoteCapacity) occupy(own, holds bool) {
	p.offer.Limit = 0
	switch {
	case own && p.total > 0:
		p.total--
	case holds:
		p.expire()
	}
}

// sendsDespiteDrain reports whether a draining peer gets tasks after all. The tasks of a placement group can run only
// in their bundle, which moves when the peer has left, and the drain may be waiting for those tasks. So they are sent
// if the peer has stayed for a while without any of them.
func (p *remoteCapacity) sendsDespiteDrain(l *link, t *template, now int64) bool {
	if t.group == nil || t.kind != mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION || len(t.routing.targets) != 1 ||
		p.taken > 0 || l.IsAboutToLeave() {
		p.idleSince = 0
		return false
	}
	if p.idleSince == 0 {
		p.idleSince = now
	}
	return now-p.idleSince >= int64(drainCallWindow)
}

// capacityAt returns how many more tasks of a template the peer of a link accepts. If there is no free capacity, it
// requests a new report.
func (sb *spillback) capacityAt(l *link, t *template) int {
	p := l.capacity[t]
	if p == nil {
		var assumed uint32
		if l.selectedFor == t {
			assumed, l.selectedFor = l.hint, nil
		}
		p = l.trackCapacity(t, assumed)
		sb.templateNumber(l, t)
	}
	switch free := int(p.total) - int(p.taken); {
	case p.declined || l.draining && !p.sendsDespiteDrain(l, t, sb.loop.now()):
		return 0
	case free > 0:
		return free
	default:
		sb.requestReport(l, t)
		return 0
	}
}

// roomAt is capacityAt with the number of tasks that the peer would start at once. A peer on which the tasks may not
// run has no room. Nor has a peer with accelerators while a plain node has room, or has not answered the template's
// first request.
func (sb *spillback) roomAt(l *link, t *template) scheduler.Room {
	if l.session == nil || len(t.routing.targets) > 0 && !slices.Contains(t.routing.targets, l.node) {
		return scheduler.Room{}
	}
	free := sb.capacityAt(l, t)
	if free > 0 && sb.nodes.accelerated[l.node] {
		if plain, unknown := sb.plainPeer(t, 0); plain != nil || unknown && t.routing.preference.isNew(sb.loop.now()) {
			return scheduler.Room{}
		}
	}
	p := l.capacity[t]
	return scheduler.Room{Free: free, Idle: min(free, max(0, int(max(1, p.concurrent))-int(p.taken)))}
}

// inBatches adjusts the result of roomAt for a backlog that is divided among peers. A peer gets a batch only if the
// tasks can be recalled from it. Tasks that a peer has returned are not batched again: they are probably long, so the
// next peer would return them too.
func inBatches(room scheduler.Room, l *link, t *template) scheduler.Room {
	if p := l.capacity[t]; room.Free > 0 && p.concurrent > 0 && t.recallable() && t.routing.unbatched == 0 {
		return room.InBatches(int(p.taken))
	}
	return room
}

// requestReport asks a peer for a capacity report, unless a request is outstanding or it is too early for another.
func (sb *spillback) requestReport(l *link, t *template) {
	if p := l.capacity[t]; !p.asked && sb.loop.now() >= p.next {
		p.asked = true
		sb.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_VACANCY, &mobulav1.Vacancy{
			Template: sb.templateNumber(l, t), Asks: true, AskedNs: sb.loop.now(), RoundTripNs: l.roundTrip.Ns(),
			AnyBundle: t.takesAnyBundle(sb.loop.now()),
		})
	}
}

// takesAnyBundle reports whether the actors of a template have waited for so long that they may use the bundles which
// they would rather spare.
func (t *template) takesAnyBundle(now int64) bool {
	return t.group != nil && t.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR && t.class.Queued() > 0 &&
		now-taskOf(t.class.First()).Ready >= scheduler.SpareBundlesNs
}

// requestPause returns the delay in nanoseconds before a peer of a job is asked again.
func requestPause(j *job) int64 {
	return int64(max(capacityRequestPause, capacityRequestSpacing*time.Duration(len(j.links))))
}

// onCapacityReport handles a peer's capacity report, its request for a report, or its notice about a drain.
func (sb *spillback) onCapacityReport(s *session, m *mobulav1.Vacancy) error {
	l := s.link
	if m.GetDraining() != mobulav1.Draining_DRAINING_UNSPECIFIED {
		sb.drainer.onPeerDraining(l, m)
		return nil
	}
	if m.GetAsks() {
		t := s.template(m.GetTemplate())
		if t == nil {
			return &wire.ProtocolError{Reason: fmt.Sprintf("unknown template %d", m.GetTemplate())}
		}
		if o := l.offered[t]; o != nil && m.GetAskedNs() != 0 {
			o.onRequest(m)
		}
		if m.GetAnyBundle() && t.class != nil {
			t.class.UseAnyBundle(sb.loop.now())
		}
		if m.GetRecall() {
			sb.onRecall(s, t)
		} else {
			t.notePeerWaits(sb.sched, sb.loop.now())
		}
		sb.reportCapacity(s, t, true)
		return nil
	}
	if m.GetAskedNs() != 0 {
		l.roundTrip.Observe(sb.loop.now() - m.GetAskedNs())
	}
	for t, number := range l.numbers {
		p := l.capacity[t]
		if number != m.GetTemplate() || p == nil {
			continue
		}
		p.asked = false
		p.onReport(m, sb.loop.now())
		p.noteOffer(m, t.job, sb.loop.now())
		if e := m.GetRefusal(); e != nil {
			sb.onRefused(l, t, e)
			sb.forwardNext(t)
		} else if p.total <= p.taken {
			p.next = sb.loop.now() + requestPause(t.job)
			if p.offer.Limit > int(p.taken) {
				sb.refill(l, t)
			}
		} else {
			sb.refill(l, t)
		}
		sb.resumeDeferred(t, false)
		if m.GetOverdue() {
			sb.onOverdue(l, t)
		}
		break
	}
	return nil
}

// notePeerWaits records that a peer has asked for capacity. The peer repeats its request for as long as its tasks wait.
func (t *template) notePeerWaits(sched *scheduler.Scheduler, now int64) {
	if t.class == nil || t.refused != nil || len(t.routing.targets) > 0 {
		return
	}
	t.class.Want(sched, now)
	if t.class.AtWorkerLimit(sched) {
		t.job.workers.notePeerAtLimit()
	}
}

// reportCapacity tells a peer how many tasks of a template it may have on this node. Without a request, it reports only
// if the peer uses at most half of the last total and the report has changed.
func (sb *spillback) reportCapacity(s *session, t *template, asked bool) {
	o := s.link.offered[t]
	if o == nil || !asked && 2*o.taken > o.reported {
		return
	}
	if declines(t.refused) {
		if asked {
			sb.loop.send(s, mobulav1.FrameKind_FRAME_KIND_VACANCY,
				&mobulav1.Vacancy{Template: o.number, Refusal: t.refused})
		}
		return
	}
	if total, concurrent := o.capacityFor(t, sb.sched, sb.loop.now()); asked || total != o.reported ||
		concurrent != o.concurrent {
		sb.loop.send(s, mobulav1.FrameKind_FRAME_KIND_VACANCY,
			t.withStandby(o.report(total, concurrent), sb.sched, sb.loop.now()))
	}
}

// capacityFor returns how many tasks of a template a peer may have on this node, and how many of them run at the same
// time.
func (o *offeredCapacity) capacityFor(t *template, sched *scheduler.Scheduler, now int64) (total, concurrent uint32) {
	if t.refused != nil { // The tasks are accepted so that they can fail.
		return max(o.taken, refusedTasksMax), 0
	}
	t.class.SetRoundTrip(o.roundTripNs)
	open, openable := sched.Concurrency(t.class, now)
	return o.taken + uint32(sched.Capacity(t.class, now)), min(o.taken, uint32(open)) + uint32(openable)
}

// onRequest records the times in the peer's request for a report.
func (o *offeredCapacity) onRequest(m *mobulav1.Vacancy) {
	o.askedNs, o.roundTripNs = m.GetAskedNs(), m.GetRoundTripNs()
}

// report returns a capacity report, and records that it is the last one.
func (o *offeredCapacity) report(total, concurrent uint32) *mobulav1.Vacancy {
	m := &mobulav1.Vacancy{Template: o.number, Tasks: total, Concurrent: concurrent, AskedNs: o.askedNs}
	o.reported, o.concurrent, o.askedNs = total, concurrent, 0
	return m
}

// onRemoteTemplate answers a peer's new template with a first capacity report.
func (sb *spillback) onRemoteTemplate(s *session, t *template, number uint32) {
	s.link.beginOffer(t, number)
	sb.reportCapacity(s, t, true)
}
