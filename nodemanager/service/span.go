package service

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/resource"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// A placement group whose bundles lie at several nodes is made in two steps. The control plane says which node each bundle should go to; then each of these
// reserves its part, or does not in time, and all give theirs back: so two groups never wait for each other. Each node has the group with all its bundles,
// of which those that lie elsewhere are empty. Work for the group waits until all is reserved.

const (
	// reserveTimeout is how long a node may take to reserve its part.
	reserveTimeout = 3 * time.Second
	// planPause is the pause after a try that failed, doubled up to planPauseMax.
	planPause, planPauseMax = 5 * time.Millisecond, 2 * time.Second
)

// span is how the bundles of a group are spread over nodes.
type span struct {
	job     *job              // whose links hold the parts; a detached group has one of its own
	round   int               // counts the tries
	nodes   []id.Node         // of each bundle; none while it is not decided, or after that node was lost
	fresh   []id.Node         // that are reserving their parts
	links   map[id.Node]*link // to other nodes that have reserved their parts
	missing int               // of the fresh ones, how many have not
	avoid   [][]byte          // those that could not, lately
	pause   time.Duration
	reason  string // why the group waits
	settled bool   // all was reserved once
}

// spans reports whether the control plane is to say where the bundles of a group go: not when all can be here at once.
func (n *Node) spans(s *session, p *placement, whole *resource.Shape) bool {
	if n.cfg.Network == nil || s.link != nil {
		return false
	}
	strategy, several := p.info.GetStrategy(), len(p.info.GetBundles()) > 1
	apart := strategy == mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_SPREAD || strategy == mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD
	return several && apart || !n.sched.Ledger().Fits(whole)
}

// spread begins to place a group over nodes.
func (n *Node) spread(p *placement) {
	p.span = &span{job: p.job, nodes: make([]id.Node, len(p.info.GetBundles())), links: make(map[id.Node]*link)}
	if p.detached {
		p.span.job = &job{id: p.id, namespace: p.job.namespace, program: "a detached placement group", started: time.Now().UnixNano(), maxTasks: n.cfg.JobTasks}
		n.enterJob(p.span.job)
	}
	n.plan(p)
}

// plan asks where the bundles of a group should go.
func (n *Node) plan(p *placement) {
	s := p.span
	s.round++
	round := s.round
	r := &mobulav1.PlaceBundlesRequest{From: n.nodeRef(), Strategy: p.info.GetStrategy(), Avoid: slices.Clone(s.avoid)}
	for i, b := range p.info.GetBundles() {
		if node := s.nodes[i]; node != (id.Node{}) { // which cannot get more of the group
			r.Taken, r.Avoid = append(r.Taken, node[:]), append(r.Avoid, node[:])
			continue
		}
		demand := new(mobulav1.BundleDemand)
		for _, name := range slices.Sorted(maps.Keys(b.GetResources())) {
			demand.Demand = append(demand.Demand, &mobulav1.Quantity{Name: name, Units: b.GetResources()[name]})
		}
		r.Bundles = append(r.Bundles, demand)
	}
	n.aside(func() {
		ctx, cancel := context.WithTimeout(n.ctx, queryTimeout)
		defer cancel()
		resp, err := n.recorder.client.PlaceBundles(ctx, r)
		n.locked(func() {
			if !p.removed && s.round == round {
				n.planned(p, resp, err)
			}
		})
	})
}

// planned has the nodes reserve their parts, or tries again later when there is no place.
func (n *Node) planned(p *placement, r *mobulav1.PlaceBundlesResponse, err error) {
	s := p.span
	open := 0
	for _, node := range s.nodes {
		if node == (id.Node{}) {
			open++
		}
	}
	if err != nil || len(r.GetRooms()) != open {
		if s.reason = r.GetReason(); err != nil {
			s.reason = fmt.Sprintf("the control plane does not say where there is room: %v", err)
		}
		if r.GetNever() {
			n.tellUnplaceable(p.job, "a placement group", s.reason)
		}
		n.planAgain(p, nil)
		return
	}
	s.reason = "its nodes are reserving its bundles"
	rooms := r.GetRooms()
	for i := range s.nodes {
		if s.nodes[i] == (id.Node{}) {
			s.nodes[i], rooms = id.Node(rooms[0].GetRef().GetNodeId()), rooms[1:]
			if !slices.Contains(s.fresh, s.nodes[i]) {
				s.fresh = append(s.fresh, s.nodes[i])
			}
		}
	}
	s.missing = len(s.fresh)
	for _, node := range slices.Clone(s.fresh) {
		n.reservePart(p, node)
	}
}

// part returns the bundles of a group as one of its nodes has them: those of others are empty.
func (p *placement) part(node id.Node) []*mobulav1.Bundle {
	bundles := slices.Clone(p.info.GetBundles())
	for i, at := range p.span.nodes {
		if at != node {
			bundles[i] = new(mobulav1.Bundle)
		}
	}
	return bundles
}

// reservePart has a node reserve its part of a group.
func (n *Node) reservePart(p *placement, node id.Node) {
	round, bundles := p.span.round, p.part(node)
	if node == n.id {
		if err := n.reserve(p, bundles); err != nil {
			n.partReserved(p, round, node, nil, err)
			return
		}
		time.AfterFunc(reserveTimeout, func() {
			n.locked(func() {
				if p.lane == nil {
					n.partReserved(p, round, node, nil, errNotReserved)
				}
			})
		})
		return
	}
	q := &mobulav1.Query{Kind: &mobulav1.Query_CreatePlacementGroup{CreatePlacementGroup: &mobulav1.CreatePlacementGroup{
		PlacementGroupId: p.id[:], Bundles: bundles, Strategy: mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_PACK,
	}}}
	n.aside(func() {
		ctx, cancel := context.WithTimeout(n.ctx, dialTimeout)
		defer cancel()
		l, err := n.linkTo(ctx, p.span.job, node)
		var r *mobulav1.Reply
		if err == nil {
			r, err = n.askNode(ctx, l, q)
		}
		if err == nil && r.GetError() != nil {
			err = errors.New(r.GetError().GetMessage())
		}
		n.locked(func() { n.partReserved(p, round, node, l, err) })
	})
}

var errNotReserved = errors.New("what it needs was not free in time")

// partReserved takes note that a node has reserved its part of a group, or why it has not.
func (n *Node) partReserved(p *placement, round int, node id.Node, l *link, err error) {
	s := p.span
	switch {
	case p.removed || s.round != round:
		if l != nil && err == nil {
			n.ungroup(l, p)
		}
	case err != nil:
		s.reason = fmt.Sprintf("node %v could not reserve its bundles: %v", node, err)
		n.planAgain(p, node[:])
	default:
		if l != nil {
			s.links[node] = l
		}
		if s.missing--; s.missing == 0 {
			n.settled(p)
		}
	}
}

// ungroup has another node give back its part of a group. Its answer says nothing new.
func (n *Node) ungroup(l *link, p *placement) {
	n.send(l.session, mobulav1.FrameKind_FRAME_KIND_QUERY, &mobulav1.Query{Kind: &mobulav1.Query_RemovePlacementGroup{
		RemovePlacementGroup: &mobulav1.RemovePlacementGroup{PlacementGroupId: p.id[:]},
	}})
}

// unreserveAt gives back what nodes have reserved of a group.
func (n *Node) unreserveAt(p *placement, nodes []id.Node) {
	for _, node := range nodes {
		if node == n.id {
			n.unreserve(p)
		} else if l := p.span.links[node]; l != nil {
			n.ungroup(l, p)
		}
		delete(p.span.links, node)
		for i := range p.span.nodes {
			if p.span.nodes[i] == node {
				p.span.nodes[i] = id.Node{}
			}
		}
	}
}

// partsLost has the bundles of groups placed again that were at a node that is lost.
func (n *Node) partsLost(l *link) {
	for _, p := range n.placements {
		if p.span == nil || p.span.links[l.node] != l {
			continue
		}
		if !p.span.settled {
			n.planAgain(p, l.node[:])
			continue
		}
		delete(p.span.links, l.node)
		for i, node := range p.span.nodes {
			if node == l.node {
				p.span.nodes[i] = id.Node{}
			}
		}
		if !p.removed && !p.span.job.Ended() {
			p.info.State, p.span.reason = mobulav1.PlacementGroupInfo_STATE_PENDING, "a node with some of its bundles was lost"
			n.locateAgain(p)
			n.plan(p)
		}
	}
}

// planAgain gives back what is reserved of a group, and tries again after a pause; without a node, if that is given.
func (n *Node) planAgain(p *placement, without []byte) {
	s := p.span
	n.unreserveAt(p, s.fresh)
	s.fresh = nil
	s.round++ // what is still on its way comes too late
	if s.avoid = nil; without != nil {
		s.avoid = [][]byte{without}
	}
	s.pause = min(max(planPause, 2*s.pause), planPauseMax)
	round := s.round
	time.AfterFunc(s.pause, func() {
		n.locked(func() {
			if !p.removed && !n.closed && s.round == round {
				n.plan(p)
			}
		})
	})
}

// answerReserved answers another node when its part of a group is reserved here, or was not in time.
func (n *Node) answerReserved(s *session, p *placement, r *mobulav1.Reply) {
	p.reserved = func(e *mobulav1.ErrorValue) {
		p.reserved = nil
		r.Error = e
		n.send(s, mobulav1.FrameKind_FRAME_KIND_REPLY, r)
	}
	if p.lane != nil {
		p.reserved(nil)
		return
	}
	time.AfterFunc(reserveTimeout, func() {
		n.locked(func() {
			if p.reserved != nil && n.placements[p.id] == p {
				n.removePlacement(p)
				delete(n.placements, p.id)
				p.reserved(&mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, Message: errNotReserved.Error(), Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED})
			}
		})
	})
}

// settled lets the work of a group begin of which all is reserved.
func (n *Node) settled(p *placement) {
	p.span.settled, p.span.reason, p.span.fresh = true, "", nil
	p.info.State = mobulav1.PlacementGroupInfo_STATE_CREATED
	p.info.BundleNodes = nil
	for _, node := range p.span.nodes {
		p.info.BundleNodes = append(p.info.BundleNodes, node[:])
	}
	n.locateAgain(p)
}

// locateAgain has the work of a group go where its bundles are by now.
func (n *Node) locateAgain(p *placement) {
	for _, j := range n.jobs {
		for _, t := range j.sortedTemplates() {
			if t.group == p {
				n.reclassify(t)
			}
		}
	}
}

// locateInSpan sets where the tasks of a template run in a group that lies at several nodes.
func (n *Node) locateInSpan(t *template, spec *scheduler.Spec, p *placement, bundle int) {
	s := p.span
	if !s.settled {
		t.undecided, spec.Unmet = true, "its placement group waits for resources"
		return
	}
	here := false
	for i, node := range s.nodes {
		switch {
		case bundle != -1 && i != bundle || node == (id.Node{}):
		case node == n.id:
			here = here || slices.ContainsFunc(p.pool.Bundle(i), func(l *resource.Ledger) bool { _, never := l.Infeasible(spec.Shape); return !never })
		case !slices.Contains(t.targets, node):
			t.targets = append(t.targets, node)
		}
	}
	if here {
		spec.Pool, spec.Bundle = p.pool, bundle
		return
	}
	spec.Unmet = "its bundle of the placement group is at another node"
	t.undecided = len(t.targets) == 0 // its node is lost, and it has no new one yet
}
