package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/resource"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// A multi-node group is created in two steps. First the control plane chooses a node for each bundle. Then each of those nodes reserves
// its bundles. If one node does not succeed in time, all nodes of that attempt free their bundles and the owner starts again, so two groups
// cannot deadlock. Each node has a record of the group with all bundles, in which the bundles of other nodes are empty. Work for the group
// waits until all bundles are reserved.

const (
	// reserveTimeout is how long a node may take to reserve its bundles.
	reserveTimeout = 3 * time.Second
	// planPause is the pause after the first failed attempt. It doubles with each failure, up to planPauseMax.
	planPause, planPauseMax = 5 * time.Millisecond, 2 * time.Second
)

// multiNodeGroup is the owner's record of where the bundles of a group are.
type multiNodeGroup struct {
	job         *job              // the job whose links hold the reservations; a detached group has its own
	round       int               // the number of the current attempt; replies to earlier attempts are ignored
	nodes       []id.Node         // the node of each bundle; zero if none is chosen yet, or if that node was lost
	reserving   []id.Node         // the nodes of the current attempt
	links       map[id.Node]*link // the links to the peers that have reserved their bundles
	missing     int               // the number of nodes in reserving that have not succeeded yet
	avoid       [][]byte          // the ids of the nodes that failed in the last attempt
	failures    int               // the number of failed attempts
	reason      string            // why the group is pending
	infeasible  bool              // the control plane has answered that no set of the live nodes could hold the bundles
	adopting    bool              // the current attempt takes over the bundles that a previous owner has reserved
	allReserved bool              // all bundles have been reserved at least once
}

// complete reports whether all bundles are reserved now.
func (s *multiNodeGroup) complete() bool {
	return s.allReserved && len(s.reserving) == 0 && !slices.Contains(s.nodes, id.Node{})
}

// needsManyNodes reports whether the control plane must place a group. That is not necessary if the strategy allows all bundles on one
// node, and this node matches their selectors and has room for them now.
func (pg *placementGroups) needsManyNodes(s *session, p *placementGroup, total *resource.Shape) bool {
	if pg.cfg.Network == nil || s.link != nil {
		return false
	}
	strategy, several := p.info.GetStrategy(), len(p.info.GetBundles()) > 1
	apart := strategy == mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_SPREAD || strategy == mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD
	return several && apart || unmetSelector(pg.labels, p.info.GetBundles()) != "" || !pg.sched.Ledger().Fits(total)
}

// placeAcrossNodes starts to place a group as a multi-node group.
func (pg *placementGroups) placeAcrossNodes(p *placementGroup) {
	p.multiNode = &multiNodeGroup{job: p.job, nodes: make([]id.Node, len(p.info.GetBundles())), links: make(map[id.Node]*link)}
	if p.detached {
		p.multiNode.job = pg.addGroupJob(p, p.id)
	}
	pg.plan(p)
}

// plan asks the control plane to choose nodes for the bundles that have none.
func (pg *placementGroups) plan(p *placementGroup) {
	s := p.multiNode
	s.round++
	round := s.round
	r := &mobulav1.PlaceBundlesRequest{From: pg.nodeRef(), Strategy: p.info.GetStrategy(), Avoid: slices.Clone(s.avoid)}
	for i, b := range p.info.GetBundles() {
		if node := s.nodes[i]; node != (id.Node{}) { // A node that has bundles of the group cannot get more.
			r.Taken, r.Avoid = append(r.Taken, node[:]), append(r.Avoid, node[:])
			continue
		}
		r.Bundles = append(r.Bundles, bundleDemand(b))
	}
	pg.loop.goBackground(func() {
		ctx, cancel := context.WithTimeout(pg.ctx, queryTimeout)
		defer cancel()
		resp, err := pg.cfg.ControlPlane.PlaceBundles(ctx, r)
		if err == nil && ignoredSelectors(r, resp) {
			resp = &mobulav1.PlaceBundlesResponse{Never: true, Reason: "its bundles choose their nodes, and the servers must be upgraded for that"}
		}
		pg.loop.locked(func() {
			if !p.removed && s.round == round {
				pg.onPlanned(p, resp, err)
			}
		})
	})
}

// onPlanned asks the chosen nodes to reserve their bundles. If the control plane has found no nodes, it schedules another attempt.
func (pg *placementGroups) onPlanned(p *placementGroup, r *mobulav1.PlaceBundlesResponse, err error) {
	s := p.multiNode
	unplaced := 0
	for _, node := range s.nodes {
		if node == (id.Node{}) {
			unplaced++
		}
	}
	s.infeasible = r.GetNever()
	if err != nil || len(r.GetRooms()) != unplaced {
		if s.reason = r.GetReason(); err != nil {
			s.reason = fmt.Sprintf("the control plane could not place the bundles: %v", err)
		}
		if r.GetNever() {
			pg.jobs.warnNoNode(p.job, "a placement group", s.reason)
		}
		pg.planAgain(p, nil)
		return
	}
	s.reason = "its nodes are reserving its bundles"
	rooms := r.GetRooms()
	for i := range s.nodes {
		if s.nodes[i] == (id.Node{}) {
			s.nodes[i], rooms = id.Node(rooms[0].GetRef().GetNodeId()), rooms[1:]
			if !slices.Contains(s.reserving, s.nodes[i]) {
				s.reserving = append(s.reserving, s.nodes[i])
			}
		}
	}
	s.missing = len(s.reserving)
	for _, node := range slices.Clone(s.reserving) {
		pg.reserveAt(p, node)
	}
}

// bundlesAt returns the bundles of a group as one of its nodes sees them: the bundles of other nodes are empty.
func (p *placementGroup) bundlesAt(node id.Node) []*mobulav1.Bundle {
	bundles := slices.Clone(p.info.GetBundles())
	for i, at := range p.multiNode.nodes {
		if at != node {
			bundles[i] = new(mobulav1.Bundle)
		}
	}
	return bundles
}

// reserveAt asks a node to reserve its bundles of a group.
func (pg *placementGroups) reserveAt(p *placementGroup, node id.Node) {
	round, bundles := p.multiNode.round, p.bundlesAt(node)
	if node == pg.id {
		if err := pg.reserve(p, bundles); err != nil {
			pg.onReservedAt(p, round, node, nil, err)
			return
		}
		time.AfterFunc(pg.limits.reserve, func() {
			pg.loop.locked(func() {
				if p.lane == nil {
					pg.onReservedAt(p, round, node, nil, errNotReserved)
				}
			})
		})
		return
	}
	q := &mobulav1.Query{Kind: &mobulav1.Query_CreatePlacementGroup{CreatePlacementGroup: &mobulav1.CreatePlacementGroup{
		PlacementGroupId: p.id[:], Bundles: bundles, Strategy: mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_PACK,
	}}}
	pg.loop.goBackground(func() {
		ctx, cancel := context.WithTimeout(pg.ctx, dialTimeout)
		defer cancel()
		l, err := pg.peers.linkTo(ctx, p.multiNode.job, node)
		var r *mobulav1.Reply
		if err == nil {
			q.GetCreatePlacementGroup().Detached = p.detached && l.fenceable // A node of an earlier version would never free such bundles.
			r, err = pg.peers.ask(ctx, l, q)
		}
		if err == nil && r.GetError() != nil {
			err = errors.New(r.GetError().GetMessage())
		}
		pg.loop.locked(func() {
			if err == nil {
				l.labels = r.GetNodeLabels()
			}
			pg.onReservedAt(p, round, node, l, err)
		})
	})
}

var errNotReserved = errors.New("the resources did not become free in time")

// onReservedAt records that a node has reserved its bundles, or has failed with err. l is nil for this node.
func (pg *placementGroups) onReservedAt(p *placementGroup, round int, node id.Node, l *link, err error) {
	s := p.multiNode
	switch {
	case p.removed || s.round != round:
		if l != nil && err == nil {
			pg.releaseAt(l, p)
		}
	case err != nil && !s.adopting:
		s.reason = fmt.Sprintf("node %v could not reserve its bundles: %v", node, err)
		pg.planAgain(p, node[:])
	default:
		if err != nil {
			pg.unreserveAt(p, []id.Node{node})
		} else if l != nil {
			s.links[node] = l
		}
		if s.missing--; s.missing > 0 {
			return
		}
		if s.adopting = false; slices.Contains(s.nodes, id.Node{}) {
			s.reserving, s.allReserved = nil, slices.ContainsFunc(s.nodes, func(node id.Node) bool { return node != id.Node{} })
			pg.detached.save(p)
			pg.locateAgain(p)
			pg.plan(p)
			return
		}
		pg.onAllReserved(p)
	}
}

// releaseAt tells a peer to free its bundles of a group. The reply is ignored.
func (pg *placementGroups) releaseAt(l *link, p *placementGroup) {
	pg.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_QUERY, &mobulav1.Query{Kind: &mobulav1.Query_RemovePlacementGroup{
		RemovePlacementGroup: &mobulav1.RemovePlacementGroup{PlacementGroupId: p.id[:]},
	}})
}

// unreserveAt frees the bundles of a group on the given nodes.
func (pg *placementGroups) unreserveAt(p *placementGroup, nodes []id.Node) {
	for _, node := range nodes {
		if node == pg.id {
			pg.unreserve(p)
		} else if l := p.multiNode.links[node]; l != nil {
			pg.releaseAt(l, p)
		}
		delete(p.multiNode.links, node)
		for i := range p.multiNode.nodes {
			if p.multiNode.nodes[i] == node {
				p.multiNode.nodes[i] = id.Node{}
			}
		}
	}
}

// nodeLost places again the bundles that were on the peer of a closed link.
func (pg *placementGroups) nodeLost(l *link) {
	for _, p := range pg.byID {
		if p.multiNode == nil || p.multiNode.links[l.node] != l {
			continue
		}
		if !p.multiNode.allReserved {
			pg.planAgain(p, l.node[:])
			continue
		}
		delete(p.multiNode.links, l.node)
		for i, node := range p.multiNode.nodes {
			if node == l.node {
				p.multiNode.nodes[i] = id.Node{}
			}
		}
		if !p.removed && !p.multiNode.job.Ended() {
			p.info.State, p.multiNode.reason = mobulav1.PlacementGroupInfo_STATE_PENDING, "a node with some of its bundles was lost"
			pg.detached.save(p)
			pg.locateAgain(p)
			pg.plan(p)
		}
	}
}

// planAgain frees the bundles of the current attempt, and starts another attempt after a pause. That attempt avoids the node failed,
// unless failed is nil.
func (pg *placementGroups) planAgain(p *placementGroup, failed []byte) {
	s := p.multiNode
	pg.unreserveAt(p, s.reserving)
	s.reserving, s.adopting = nil, false
	s.round++ // Replies to this attempt are ignored from now on.
	if s.avoid = nil; failed != nil {
		s.avoid = [][]byte{failed}
	}
	s.failures++
	round := s.round
	time.AfterFunc(backoff.Delay(planPause, planPauseMax, s.failures), func() {
		pg.loop.locked(func() {
			if !p.removed && !pg.loop.closing() && s.round == round {
				pg.plan(p)
			}
		})
	})
}

// answerReserved replies to the owner of a group when its bundles are reserved on this node, or when reserveTimeout has passed.
func (pg *placementGroups) answerReserved(s *session, p *placementGroup, r *mobulav1.Reply) {
	p.reserved = func(e *mobulav1.ErrorValue) {
		p.reserved = nil
		r.Error, r.NodeLabels = e, pg.labels
		pg.loop.send(s, mobulav1.FrameKind_FRAME_KIND_REPLY, r)
	}
	if p.lane != nil {
		p.reserved(nil)
		return
	}
	time.AfterFunc(pg.limits.reserve, func() {
		pg.loop.locked(func() {
			if p.reserved != nil && pg.byID[p.id] == p {
				pg.remove(p)
				delete(pg.byID, p.id)
				p.reserved(&mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, Message: errNotReserved.Error(), Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED})
			}
		})
	})
}

// onAllReserved marks a group as created, and lets its work start.
func (pg *placementGroups) onAllReserved(p *placementGroup) {
	p.multiNode.allReserved, p.multiNode.reason, p.multiNode.reserving = true, "", nil
	p.info.State = mobulav1.PlacementGroupInfo_STATE_CREATED
	p.info.BundleNodes = nil
	for _, node := range p.multiNode.nodes {
		p.info.BundleNodes = append(p.info.BundleNodes, node[:])
	}
	pg.detached.save(p)
	pg.locateAgain(p)
}

// locateAgain routes the work of a group to the current nodes of its bundles.
func (pg *placementGroups) locateAgain(p *placementGroup) {
	for _, j := range pg.jobs.all() {
		for _, t := range j.sortedTemplates() {
			if t.group == p {
				pg.spillback.reclassify(t)
			}
		}
	}
}

// locateInMultiNode sets where the tasks of a template run in a multi-node group.
func (pg *placementGroups) locateInMultiNode(t *template, spec *scheduler.Spec, p *placementGroup, bundle int) {
	s := p.multiNode
	if !s.allReserved {
		t.routing.undecided, spec.UnmetConstraint = true, "its placement group waits for resources"
		return
	}
	usable, err := pg.poolOf(p.usableBundles(bundle))
	here := false
	for i, node := range s.nodes {
		switch {
		case bundle != -1 && i != bundle || node == (id.Node{}):
		case slices.Contains(s.reserving, node): // It replaces a lost node. Until it has the bundle, it would report the group as removed.
		case node == pg.id:
			here = here || fitsBundle(p.pool, i, spec.Shape) && t.selects(pg.labels)
		case s.links[node] != nil && !t.selects(s.links[node].labels):
		case err == nil && !fitsBundle(usable, i-max(bundle, 0), spec.Shape):
		case !slices.Contains(t.routing.targets, node):
			t.routing.targets = append(t.routing.targets, node)
		}
	}
	if here {
		spec.Pool, spec.Bundle = p.pool, bundle
		return
	}
	spec.UnmetConstraint = "its placement group bundle is on another node"
	t.routing.undecided = len(t.routing.targets) == 0 // The bundle's node is lost, and no new node is chosen yet.
}

// usableBundles returns the bundle with that index, or all bundles for -1.
func (p *placementGroup) usableBundles(index int) []*mobulav1.Bundle {
	if index == -1 {
		return p.info.GetBundles()
	}
	return p.info.GetBundles()[index : index+1]
}

// fitsBundle reports whether a shape fits into a bundle of a pool when the bundle is unused. The bundle -1 stands for any.
func fitsBundle(pool *resource.Pool, bundle int, shape *resource.Shape) bool {
	return slices.ContainsFunc(pool.Bundle(bundle), func(l *resource.Ledger) bool { _, never := l.Infeasible(shape); return !never })
}

// checkFit returns an error if a template's tasks fit into none of the bundles that they may use. For a group on one node, the scheduler
// finds that. A peer would only decline such a task, and the task would wait forever.
func (pg *placementGroups) checkFit(t *template, shape *resource.Shape, p *placementGroup, bundle int) *mobulav1.ErrorValue {
	pool, err := pg.poolOf(p.usableBundles(bundle))
	if err != nil {
		return badRequest(err.Error())
	}
	var shortage resource.Shortage
	for _, l := range pool.Bundle(-1) {
		var never bool
		if shortage, never = l.Infeasible(shape); !never {
			return nil
		}
	}
	return t.fitsNoBundle(shortage.String())
}
