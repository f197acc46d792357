package forward

import (
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/pure/standby"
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

	// The result of unrepeatableBeside at the latest request, and at the request for the latest report.
	othersAsked, othersAtRequest int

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

// silenceMax is for how long a peer's capacity is used after its latest result or report. Its machine may have failed
// since, and tasks would then wait there until it is declared dead.
const silenceMax = time.Second

// offeredCapacity is the other side of remoteCapacity. It has the peer's number for a template, the count of the peer's
// unfinished tasks on this node, and the last reported total and concurrency.
type offeredCapacity struct {
	number, taken, reported, concurrent uint32

	askedNs     int64 // what the next report repeats from the peer's request
	roundTripNs int64 // as the peer has measured it
}

// onRequested records that a request for a report is outstanding. others is the result of unrepeatableBeside.
func (p *remoteCapacity) onRequested(others int) { p.asked, p.othersAsked = true, others }

// pauseUntil delays the next request for a report.
func (p *remoteCapacity) pauseUntil(next int64) { p.next = next }

// onReport records the capacity that the peer has reported.
func (p *remoteCapacity) onReport(m *mobulav1.Vacancy, now int64) {
	p.asked, p.othersAtRequest = false, p.othersAsked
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
func (p *remoteCapacity) sendsDespiteDrain(l *kernel.Link, t *kernel.Template, now int64) bool {
	if t.Group == nil || wouldBlockDrain(l, t) || len(t.Routing.Targets) != 1 || p.taken > 0 {
		p.idleSince = 0
		return false
	}
	if p.idleSince == 0 {
		p.idleSince = now
	}
	// A peer that keeps trying to leave must not restart the wait each time.
	return now-p.idleSince >= int64(execution.DrainCallWindow) && !l.IsAboutToLeave()
}

// wouldBlockDrain reports whether a template creates actors that would keep a draining peer from leaving. An actor
// without restarts cannot move. But the driver's node stays until the driver exits, which stops the actor too.
func wouldBlockDrain(l *kernel.Link, t *kernel.Template) bool {
	if t.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION || t.Options.GetMaxRestarts() != 0 {
		return false
	}
	return t.Job.DriverNode.Node != l.Node || t.Options.GetLifetime() == mobulav1.Lifetime_LIFETIME_DETACHED
}

// inBatches adjusts the result of roomAt for a backlog that is divided among peers. A peer gets a batch only if the
// tasks can be recalled from it. Tasks that a peer has returned are not batched again: they are probably long, so the
// next peer would return them too.
func inBatches(room scheduler.Room, l *kernel.Link, t *kernel.Template) scheduler.Room {
	if p := forwardingOf(l).capacity[t]; room.Free > 0 && p.concurrent > 0 && isRecallable(t) &&
		searchOf(t).unbatched == 0 {
		return room.InBatches(int(p.taken))
	}
	return room
}

// takesAnyBundle reports whether the actors of a template have waited for so long that they may use the bundles which
// they would rather spare.
func takesAnyBundle(t *kernel.Template, now int64) bool {
	return t.Group != nil && t.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR && t.Class.Queued() > 0 &&
		now-kernel.TaskOf(t.Class.First()).Ready >= scheduler.SpareBundlesNs
}

// requestPause returns the delay in nanoseconds before a peer of a job is asked again.
func requestPause(j *kernel.Job) int64 {
	return int64(max(capacityRequestPause, capacityRequestSpacing*time.Duration(len(j.Links))))
}

// OnCapacityReport handles a peer's capacity report, or its request for a report.
func (sb *Spillback) OnCapacityReport(s *kernel.Session, m *mobulav1.Vacancy) error {
	l := s.Link
	fw := forwardingOf(l)
	if m.GetAsks() {
		t := s.Template(m.GetTemplate())
		if t == nil {
			return &wire.ProtocolError{Reason: fmt.Sprintf("unknown template %d", m.GetTemplate())}
		}
		if o := fw.offered[t]; o != nil && m.GetAskedNs() != 0 {
			o.onRequest(m)
		}
		if m.GetAnyBundle() && t.Class != nil {
			t.Class.UseAnyBundle(sb.Loop.Now())
		}
		if m.GetRecall() {
			sb.decliner.onRecall(s, t)
		} else {
			notePeerWaits(t, sb.Sched, sb.Loop.Now())
		}
		sb.ReportCapacity(s, t, true)
		return nil
	}
	if fw.onHeard(sb.Loop.Now()); m.GetAskedNs() != 0 {
		fw.roundTrip.Observe(sb.Loop.Now() - m.GetAskedNs())
	}
	for t, number := range fw.numbers {
		p := fw.capacity[t]
		if number != m.GetTemplate() || p == nil {
			continue
		}
		fw.notePeerKind(m.GetHasAccelerators())
		p.onReport(m, sb.Loop.Now())
		if p.noteOffer(m, t.Job, sb.Loop.Now()); runsAtMostOnce(t) {
			p.limitToStarts()
		}
		if e := m.GetRefusal(); e != nil {
			sb.onRefused(l, t, e)
			sb.forwardNext(t)
		} else if fw.freeFor(t) <= 0 {
			p.pauseUntil(sb.Loop.Now() + requestPause(t.Job))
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
func notePeerWaits(t *kernel.Template, sched *scheduler.Scheduler, now int64) {
	if t.Class == nil || t.Refused != nil || len(t.Routing.Targets) > 0 {
		return
	}
	t.Class.Want(sched, now)
	if t.Class.AtWorkerLimit(sched) {
		t.Job.Workers.NotePeerAtLimit()
	}
}

// ReportCapacity tells a peer how many tasks of a template it may have on this node. Without a request, it reports only
// if the peer uses at most half of the last total and the report has changed.
func (sb *Spillback) ReportCapacity(s *kernel.Session, t *kernel.Template, asked bool) {
	o := forwardingOf(s.Link).offered[t]
	if o == nil || !asked && 2*o.taken > o.reported {
		return
	}
	if kernel.Declines(t.Refused) {
		if asked {
			sb.Loop.Send(s, mobulav1.FrameKind_FRAME_KIND_VACANCY,
				&mobulav1.Vacancy{Template: o.number, Refusal: t.Refused})
		}
		return
	}
	if total, concurrent := o.capacityFor(t, sb.Sched, sb.Loop.Now()); asked || total != o.reported ||
		concurrent != o.concurrent {
		m := withStandby(t, o.report(total, concurrent), sb.Sched, sb.Loop.Now())
		m.HasAccelerators = sb.nodes.isAccelerated()
		sb.Loop.Send(s, mobulav1.FrameKind_FRAME_KIND_VACANCY, m)
	}
}

// capacityFor returns how many tasks of a template a peer may have on this node, and how many of them run at the same
// time.
func (o *offeredCapacity) capacityFor(
	t *kernel.Template, sched *scheduler.Scheduler, now int64,
) (total, concurrent uint32) {
	if t.Refused != nil { // The tasks are accepted so that they can fail.
		return max(o.taken, refusedTasksMax), 1
	}
	t.Class.SetRoundTrip(o.roundTripNs)
	open, openable := sched.Concurrency(t.Class, now)
	return o.taken + uint32(sched.Capacity(t.Class, now)), min(o.taken, uint32(open)) + uint32(openable)
}

// take counts a task that has arrived.
func (o *offeredCapacity) take() { o.taken++ }

// give reverses take.
func (o *offeredCapacity) give() { o.taken-- }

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

// OnTemplate registers or unregisters the template of a peer. It answers a new one with a first capacity report.
func (sb *Spillback) OnTemplate(s *kernel.Session, m *mobulav1.Template) error {
	fw, number := forwardingOf(s.Link), m.GetId()
	before := s.Template(number)
	if err := sb.templates.Register(s, m, func(t *kernel.Template) bool { return fw.offered[t] != nil }); err != nil {
		return err
	}
	switch t := s.Template(number); {
	case t == nil:
		fw.endOffer(before)
	case t.Kind != mobulav1.TemplateKind_TEMPLATE_KIND_METHOD:
		fw.beginOffer(t, number)
		sb.ReportCapacity(s, t, true)
	}
	return nil
}

// TemplateFreed forgets a template that is no longer used, and unregisters it at the peers that know it.
func (sb *Spillback) TemplateFreed(t *kernel.Template) {
	searchOf(t).refusals.stop()
	for _, c := range t.Routing.Classes {
		spillbackOf(t.Job).selection.forgetUnplaceable(c)
	}
	for _, l := range t.Job.Links {
		if number := forwardingOf(l).forgetTemplate(t); number != 0 {
			sb.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_TEMPLATE, &mobulav1.Template{Id: number})
		}
	}
}
