package service

import (
	"fmt"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/standby"
)

// A node on which several jobs or priorities compete accepts standby tasks beyond its free capacity. They wait in its
// queues, so that its scheduler shares the node as it would among local jobs. Package standby chooses the nodes, and
// spillback_recall.go moves a standby task if another node can start it sooner.

// offerLifetime is how long an offer stays valid after the next request for a report is due.
const offerLifetime = 500 * time.Millisecond

// withStandby adds this node's offer for the standby tasks of a template to a capacity report.
func (t *template) withStandby(m *mobulav1.Vacancy, sched *scheduler.Scheduler, now int64) *mobulav1.Vacancy {
	if t.refused == nil && len(t.routing.targets) == 0 {
		st := t.class.Standby(sched, now)
		m.StandbyLimit, m.StandbyWaitNs, m.Ahead = uint32(st.Limit), st.WaitNs, describeAhead(t.class, st.Ahead)
	}
	return m
}

// noteOffer records the offer in a peer's capacity report for a job.
func (p *remoteCapacity) noteOffer(m *mobulav1.Vacancy, j *job, now int64) {
	p.offer = standby.Offer{
		Limit:   int(m.GetStandbyLimit()),
		WaitNs:  m.GetStandbyWaitNs(),
		Expires: now + requestPause(j) + int64(offerLifetime),
	}
	p.ahead, p.contested = m.GetAhead(), p.contested || m.GetStandbyWaitNs() > 0 || m.GetStandbyLimit() > 0
}

// standbyFor returns the room that the peer of a link has for standby tasks of a template.
func (l *link) standbyFor(t *template, now int64) standby.Node {
	p := l.capacity[t]
	if p == nil || p.declined || l.draining || l.session == nil ||
		len(t.routing.targets) > 0 && !slices.Contains(t.routing.targets, l.node) {
		return standby.Node{}
	}
	return p.offer.Node(int(p.taken), now)
}

// standbyHere returns how many queued tasks of a template this node needs for its own turns.
func (t *template) standbyHere(sched *scheduler.Scheduler, now int64) standby.Node {
	st := t.class.Standby(sched, now)
	return standby.Node{Room: st.Queue, WaitNs: st.WaitNs}
}

// assignStandby returns the peers that get standby tasks from a backlog, and how many each gets.
func (t *template) assignStandby(backlog int, sched *scheduler.Scheduler, now int64) ([]*link, []int) {
	if backlog <= 0 {
		return nil, nil
	}
	var links []*link
	var peers []standby.Node
	for _, l := range t.job.links {
		if peer := l.standbyFor(t, now); peer.Room > 0 {
			links, peers = append(links, l), append(peers, peer)
		}
	}
	if len(peers) == 0 {
		return nil, nil
	}
	return links, standby.Assign(backlog, t.standbyHere(sched, now), peers)
}

// hasEarlierTurn reports whether the standby tasks on a busy peer would start much sooner on another busy node.
func (t *template) hasEarlierTurn(busy *link, sched *scheduler.Scheduler, now int64) bool {
	wait := busy.capacity[t].offer.WaitNs
	return wait > 0 && (t.class.Queued() == 0 && t.standbyHere(sched, now).Beats(wait) ||
		slices.ContainsFunc(t.job.links, func(l *link) bool { return l.standbyFor(t, now).Beats(wait) }))
}

// workAhead says which work starts before the queued tasks of a template, on this node or else on a peer. It returns ""
// if there is none.
func (t *template) workAhead(sched *scheduler.Scheduler, now int64) string {
	if text := describeAhead(t.class, t.class.Standby(sched, now).Ahead); text != "" {
		return text
	}
	for _, l := range t.job.links {
		if p := l.capacity[t]; p != nil && p.ahead != "" && now < p.offer.Expires {
			return "on " + l.name() + ", " + p.ahead
		}
	}
	return ""
}

// describeAhead says why a class is served before c. It returns "" if ahead is nil.
func describeAhead(c, ahead *scheduler.Class) string {
	if ahead == nil {
		return ""
	}
	who := "a placement group"
	if j, ok := ahead.Job().Record.(*job); ok {
		who = "job " + j.String()
	}
	switch {
	case ahead.Job() == c.Job():
		return fmt.Sprintf("work of the same job is ahead with priority %d: %s",
			ahead.Spec().Priority, className(ahead))
	case ahead.Job().Priority() > c.Job().Priority():
		return fmt.Sprintf("%s is ahead with priority %d", who, ahead.Job().Priority())
	default:
		return who + " is ahead because it has had a smaller share"
	}
}
