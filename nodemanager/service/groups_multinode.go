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
	"github.com/mobula-dev/mobula/nodemanager/bundleplan"
	"github.com/mobula-dev/mobula/nodemanager/resource"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// Package bundleplan decides how the bundles of a multi-node group get their nodes, and this file performs its effects. Each node has a
// record of the group with all bundles, in which the bundles of other nodes are empty. Work for the group waits until all bundles are
// reserved.

// reserveTimeout is how long a node may take to reserve its bundles, unless they wait for running tasks.
const reserveTimeout = 3 * time.Second

// multiNodeGroup is the owner's record of where the bundles of a group are.
type multiNodeGroup struct {
	*bundleplan.Plan
	job        *job              // the job whose links hold the reservations; a detached group has its own
	links      map[id.Node]*link // the links to the peers that have been asked to reserve their bundles
	reason     string            // why the group is pending
	infeasible bool              // the control plane has answered that no set of the live nodes could hold the bundles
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
	plan, effects := bundleplan.New(len(p.info.GetBundles()))
	p.multiNode = &multiNodeGroup{Plan: plan, job: p.job, links: make(map[id.Node]*link)}
	if p.detached {
		p.multiNode.job = pg.addGroupJob(p, p.id)
	}
	pg.apply(p, effects)
}

// apply performs the effects of a group's plan.
func (pg *placementGroups) apply(p *placementGroup, effects []bundleplan.Effect) {
	for _, e := range effects {
		switch e.Kind {
		case bundleplan.Ask:
			pause := backoff.Delay(time.Duration(e.Ns), time.Duration(e.Ns), 1) // The jitter separates groups that have failed together.
			time.AfterFunc(pause, func() { pg.loop.locked(func() { pg.plan(p, e.Ticket) }) })
		case bundleplan.Reserve:
			if p.multiNode.Ticket(e.Node) == e.Ticket { // An earlier effect may have failed the attempt.
				pg.peering.reserveAt(pg, p, e)
			}
		case bundleplan.Release:
			if e.Node == pg.id {
				pg.unreserve(p)
			} else if l := p.multiNode.links[e.Node]; l != nil {
				pg.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_QUERY, p.removalQuery()) // The reply is ignored.
			}
			delete(p.multiNode.links, e.Node)
		case bundleplan.Changed:
			pg.onNodesChanged(p)
		default:
			panic(fmt.Sprintf("invariant: effect %d of a bundle plan", e.Kind))
		}
	}
}

// plan asks the control plane to choose nodes for the bundles that need one.
func (pg *placementGroups) plan(p *placementGroup, ticket int) {
	if !p.multiNode.Asks(ticket) || pg.loop.closing() {
		return
	}
	q := p.multiNode.Question(pg.loop.now())
	r := &mobulav1.PlaceBundlesRequest{
		From: pg.nodeRef(), Strategy: p.info.GetStrategy(), Taken: nodeBytes(q.Taken), Avoid: nodeBytes(q.Avoid),
		PlacementGroupId: p.id[:], JobId: p.job.id[:], Priority: p.job.budget.priority, MayWait: q.MayWait,
	}
	for _, i := range q.Bundles {
		r.Bundles = append(r.Bundles, bundleDemand(p.info.GetBundles()[i]))
	}
	pg.loop.goBackground(func() {
		ctx, cancel := context.WithTimeout(pg.ctx, queryTimeout)
		defer cancel()
		resp, err := pg.cfg.ControlPlane.PlaceBundles(ctx, r)
		if err != nil {
			resp = &mobulav1.PlaceBundlesResponse{Reason: fmt.Sprintf("the control plane could not place the bundles: %v", err)}
		}
		pg.loop.locked(func() { pg.onPlanned(p, ticket, resp) })
	})
}

// nodeBytes returns copies of the ids of nodes.
func nodeBytes(nodes []id.Node) (ids [][]byte) {
	for _, node := range nodes {
		ids = append(ids, node[:])
	}
	return ids
}

// onPlanned handles the control plane's answer.
func (pg *placementGroups) onPlanned(p *placementGroup, ticket int, r *mobulav1.PlaceBundlesResponse) {
	s := p.multiNode
	if !s.Asks(ticket) {
		return
	}
	chosen := make([]id.Node, len(r.GetRooms()))
	for i, room := range r.GetRooms() {
		chosen[i] = id.Node(room.GetRef().GetNodeId())
	}
	switch s.infeasible = false; {
	case r.GetWaits() || len(chosen) == 0 && s.Waits():
		s.reason = "its bundles wait for running tasks of other jobs to finish"
	case len(chosen) > 0:
		s.reason = "its nodes are reserving its bundles"
	default:
		if s.reason, s.infeasible = r.GetReason(), r.GetNever(); s.infeasible {
			pg.jobs.warnNoNode(p.job, "a placement group", s.reason)
		}
	}
	pg.apply(p, s.Answered(ticket, chosen, r.GetWaits(), pg.loop.now()))
}

// bundlesAt returns the bundles of a group as one of its nodes sees them: the bundles of other nodes are empty.
func (p *placementGroup) bundlesAt(node id.Node) []*mobulav1.Bundle {
	bundles := slices.Clone(p.info.GetBundles())
	for i, at := range p.multiNode.Nodes() {
		if at != node {
			bundles[i] = new(mobulav1.Bundle)
		}
	}
	return bundles
}

// reserveAt performs the effect Reserve.
func (pg *placementGroups) reserveAt(p *placementGroup, e bundleplan.Effect) {
	s, bundles := p.multiNode, p.bundlesAt(e.Node)
	awaited := func() bool { return s.Ticket(e.Node) == e.Ticket }
	if e.Node == pg.id {
		if err := pg.reserve(p, bundles); err != nil {
			pg.onReservedAt(p, e.Node, e.Ticket, err)
			return
		}
		pg.limitWait(p, pg.loop.now()+e.Ns, awaited, func() { pg.onReservedAt(p, e.Node, e.Ticket, errNotReserved) })
		return
	}
	q := &mobulav1.CreatePlacementGroup{
		PlacementGroupId: p.id[:], Bundles: bundles, Strategy: mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_PACK, WaitNs: e.Ns,
		Detached: p.detached,
	}
	pg.loop.goBackground(func() {
		ctx, cancel := context.WithTimeout(pg.ctx, dialTimeout+time.Duration(e.Ns))
		defer cancel()
		l, err := pg.peers.linkTo(ctx, s.job, e.Node)
		var r *mobulav1.Reply
		if err == nil {
			r, err = pg.peers.askIf(ctx, l, &mobulav1.Query{Kind: &mobulav1.Query_CreatePlacementGroup{CreatePlacementGroup: q}}, func() bool {
				if awaited() {
					s.links[e.Node] = l // A later release follows the request on this link.
				}
				return awaited()
			})
		}
		if err == nil && r.GetError() != nil {
			err = errors.New(r.GetError().GetMessage())
		}
		pg.loop.locked(func() {
			if err == nil {
				l.labels = r.GetNodeLabels()
			} else if r != nil && awaited() {
				delete(s.links, e.Node) // The peer has refused, so it has nothing to release.
			}
			pg.onReservedAt(p, e.Node, e.Ticket, err)
		})
	})
}

// limitWait calls fail if the bundles on this node are still pending after reserveTimeout. Until the deadline, it allows more time while
// running tasks will make room for them.
func (pg *placementGroups) limitWait(p *placementGroup, deadline int64, pending func() bool, fail func()) {
	time.AfterFunc(pg.limits.reserve, func() {
		pg.loop.locked(func() {
			switch {
			case !pending():
			case pg.loop.now() < deadline && !pg.loop.closing() && p.task.Class.HasTurn(pg.sched):
				pg.limitWait(p, deadline, pending, fail)
			default:
				fail()
			}
		})
	})
}

var errNotReserved = errors.New("the resources did not become free in time")

// onReservedAt records that a node has reserved its bundles, or has failed with err.
func (pg *placementGroups) onReservedAt(p *placementGroup, node id.Node, ticket int, err error) {
	s := p.multiNode
	if err != nil && s.Ticket(node) == ticket {
		s.reason = fmt.Sprintf("node %v could not reserve its bundles: %v", node, err)
	}
	pg.apply(p, s.Reserved(node, ticket, err == nil, pg.loop.now()))
}

// removalQuery returns the query with which a peer frees its bundles of a group.
func (p *placementGroup) removalQuery() *mobulav1.Query {
	return &mobulav1.Query{Kind: &mobulav1.Query_RemovePlacementGroup{RemovePlacementGroup: &mobulav1.RemovePlacementGroup{PlacementGroupId: p.id[:]}}}
}

// nodeLost places again the bundles that were on the peer of a closed link.
func (pg *placementGroups) nodeLost(l *link) {
	for _, p := range pg.byID {
		if s := p.multiNode; s != nil && s.links[l.node] == l {
			if delete(s.links, l.node); !s.job.Ended() {
				s.reason = "a node with some of its bundles was lost"
				pg.apply(p, s.Lost(l.node, pg.loop.now()))
			}
		}
	}
}

// answerReserved replies to the owner of a group when its bundles are reserved on this node, or when they have waited for too long.
func (pg *placementGroups) answerReserved(s *session, q *mobulav1.CreatePlacementGroup, r *mobulav1.Reply) {
	p := pg.byID[[16]byte(q.GetPlacementGroupId())]
	p.reserved = func(e *mobulav1.ErrorValue) {
		p.reserved = nil
		r.Error, r.NodeLabels = e, pg.labels
		pg.loop.send(s, mobulav1.FrameKind_FRAME_KIND_REPLY, r)
	}
	if p.lane != nil {
		p.reserved(nil)
		return
	}
	deadline := pg.loop.now() + min(q.GetWaitNs(), bundleplan.WaitMaxNs)
	pg.limitWait(p, deadline, func() bool { return p.reserved != nil && pg.byID[p.id] == p }, func() { pg.dropBundles(p) })
}

// dropBundles frees and forgets the bundles of a peer's group, so that its owner may reserve bundles here again. A request that still
// waits for them fails.
func (pg *placementGroups) dropBundles(p *placementGroup) {
	if pg.discard(p); p.reserved != nil {
		p.reserved(&mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, Message: errNotReserved.Error(), Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED})
	}
}

// onNodesChanged records the state of a group, and lets its work start on the nodes that have their bundles.
func (pg *placementGroups) onNodesChanged(p *placementGroup) {
	p.info.State = mobulav1.PlacementGroupInfo_STATE_PENDING
	if s := p.multiNode; s.Complete() {
		p.info.State, p.info.BundleNodes, s.reason = mobulav1.PlacementGroupInfo_STATE_CREATED, nodeBytes(s.Nodes()), ""
	}
	pg.detached.save(p)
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
	if !s.Usable() {
		t.routing.postpone(spec, "its placement group waits for resources")
		return
	}
	usable, err := pg.poolOf(p.usableBundles(bundle))
	here := false
	for i, node := range s.Nodes() {
		switch {
		case bundle != -1 && i != bundle || node == (id.Node{}):
		case s.Tentative(node): // It replaces a lost node. Until it has the bundle, it would report the group as removed.
		case node == pg.id:
			here = here || fitsBundle(p.pool, i, spec.Shape) && t.selects(pg.labels)
		case s.links[node] != nil && !t.selects(s.links[node].labels):
		case err == nil && !fitsBundle(usable, i-max(bundle, 0), spec.Shape):
		default:
			t.routing.addTarget(node)
		}
	}
	if here {
		spec.Pool, spec.Bundle = p.pool, bundle
		return
	}
	spec.UnmetConstraint = "its placement group bundle is on another node"
	if len(t.routing.targets) == 0 { // The bundle's node is lost, and no new node is chosen yet.
		t.routing.postpone(spec, spec.UnmetConstraint)
	}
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
