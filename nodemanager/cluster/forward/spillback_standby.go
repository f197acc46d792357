package forward

import (
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/pure/standby"
)

// A node on which several jobs or priorities compete accepts standby tasks beyond its free capacity. They wait in its
// queues, so that its scheduler shares the node as it would among local jobs. Package standby chooses the nodes, and
// spillback_recall.go moves a standby task if another node can start it sooner.

// offerLifetime is how long an offer stays valid after the next request for a report is due.
const offerLifetime = 500 * time.Millisecond

// withStandby adds this node's offer for the standby tasks of a template to a capacity report.
func withStandby(t *kernel.Template, m *mobulav1.Vacancy, sched *scheduler.Scheduler, now int64) *mobulav1.Vacancy {
	if t.Refused == nil && len(t.Routing.Targets) == 0 {
		st := t.Class.Standby(sched, now)
		m.StandbyLimit, m.StandbyWaitNs = uint32(st.Limit), st.WaitNs
		m.Ahead = execution.DescribeAhead(t.Class, st.Ahead)
	}
	return m
}

// noteOffer records the offer in a peer's capacity report for a job.
func (p *remoteCapacity) noteOffer(m *mobulav1.Vacancy, j *kernel.Job, now int64) {
	p.offer = standby.Offer{
		Limit:   int(m.GetStandbyLimit()),
		WaitNs:  m.GetStandbyWaitNs(),
		Expires: now + requestPause(j) + int64(offerLifetime),
	}
	p.ahead, p.contested = m.GetAhead(), p.contested || m.GetStandbyWaitNs() > 0 || m.GetStandbyLimit() > 0
}

// standbyFor returns the room that the peer of a link has for standby tasks of a template.
func standbyFor(l *kernel.Link, t *kernel.Template, now int64) standby.Node {
	p := forwardingOf(l).capacity[t]
	if p == nil || p.declined || l.Draining || l.Session == nil ||
		len(t.Routing.Targets) > 0 && !slices.Contains(t.Routing.Targets, l.Node) {
		return standby.Node{}
	}
	node := p.offer.Node(int(p.taken), now)
	if node.Room > 0 && runsAtMostOnce(t) && forwardingOf(l).hasUnrepeatableStandby(t) {
		return standby.Node{}
	}
	return node
}

// standbyHere returns how many queued tasks of a template this node needs for its own turns.
func standbyHere(t *kernel.Template, sched *scheduler.Scheduler, now int64) standby.Node {
	st := t.Class.Standby(sched, now)
	return standby.Node{Room: st.Queue, WaitNs: st.WaitNs}
}

// assignStandby returns the peers that get standby tasks from a backlog, and how many each gets.
func assignStandby(t *kernel.Template, backlog int, sched *scheduler.Scheduler, now int64) ([]*kernel.Link, []int) {
	if backlog <= 0 {
		return nil, nil
	}
	var links []*kernel.Link
	var nodes []standby.Node
	for _, l := range usableLinks(t) {
		if peer := standbyFor(l, t, now); peer.Room > 0 {
			links, nodes = append(links, l), append(nodes, peer)
		}
	}
	if len(nodes) == 0 {
		return nil, nil
	}
	return links, standby.Assign(backlog, standbyHere(t, sched, now), nodes)
}

// hasEarlierTurn reports whether the standby tasks on a busy peer would start much sooner on another busy node.
func hasEarlierTurn(t *kernel.Template, busy *kernel.Link, sched *scheduler.Scheduler, now int64) bool {
	wait := forwardingOf(busy).capacity[t].offer.WaitNs
	return wait > 0 && (t.Class.Queued() == 0 && standbyHere(t, sched, now).Beats(wait) ||
		slices.ContainsFunc(usableLinks(t), func(l *kernel.Link) bool { return standbyFor(l, t, now).Beats(wait) }))
}
