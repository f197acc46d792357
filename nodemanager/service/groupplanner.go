package service

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/bundleplan"
	"github.com/mobula-dev/mobula/nodemanager/recorder"
)

// reserveTimeout is how long a node may take to reserve its bundles, unless they wait for running tasks.
const reserveTimeout = 3 * time.Second

// notReserved is the answer of a node whose bundles have waited for too long.
const notReserved = "the resources did not become free in time"

// groupPlanner finds nodes for the bundles of the groups that this node manages in a cluster (ADR 55). Package
// bundleplan decides, and the planner performs its effects. It asks another node to reserve or to free bundles by
// changing the hosts in the group's record. The node answers through the control plane, so no link is involved.
//
// Invariants:
//   - A group has at most one update on its way. The next one has all changes since then.
//   - Bundles on this node are reserved without waiting for the record.
type groupPlanner struct {
	*shared
	loop     *eventLoop
	recorder *recorder.Recorder
	jobs     *jobTable
	groups   *placementGroups
}

// groupPlan is the manager's state of a group.
type groupPlan struct {
	*bundleplan.Plan
	ready  []*mobulav1.GroupHost           // the bundles in which work may run
	asked  map[id.Node]*mobulav1.GroupHost // the requests of the current attempt
	reason string                          // why the group is pending
	// The control plane has answered that no set of the live nodes could hold the bundles.
	infeasible bool
	orphaned   bool
	sent       *mobulav1.GroupRecord // the latest update
	sending    bool                  // that update has no answer yet
}

// hosts returns the ready bundles and the requests.
func (s *groupPlan) hosts() []*mobulav1.GroupHost {
	hosts := slices.Clone(s.ready)
	for _, node := range sortedIDs(s.asked) {
		hosts = append(hosts, s.asked[node])
	}
	return hosts
}

func nodeOfHost(h *mobulav1.GroupHost) id.Node { return id.Node(h.GetNode().GetNodeId()) }

// start begins to place a new group. If this node has room for all bundles now, the control plane is not asked.
func (gp *groupPlanner) start(p *placementGroup) {
	plan, effects := bundleplan.New(len(p.info.GetBundles()))
	if gp.groups.fitsHere(p) {
		plan, effects = bundleplan.NewAt(gp.id, len(p.info.GetBundles()))
	}
	p.manage(&groupPlan{
		Plan:  plan,
		asked: make(map[id.Node]*mobulav1.GroupHost),
		sent:  &mobulav1.GroupRecord{GroupId: p.id[:], Manager: gp.nodeRef()},
	})
	gp.apply(p, effects, nil)
}

// adopt continues to place a group whose manager has died. The hosts keep their bundles.
func (gp *groupPlanner) adopt(p *placementGroup, record *mobulav1.GroupRecord) {
	plan, effects := bundleplan.Adopt(readyNodes(record.GetHosts(), len(p.info.GetBundles())))
	p.manage(&groupPlan{
		Plan:   plan,
		ready:  slices.Clone(record.GetHosts()),
		asked:  make(map[id.Node]*mobulav1.GroupHost),
		reason: record.GetReason(),
		sent:   record,
	})
	gp.apply(p, effects, nil)
}

// apply performs the effects of a group's plan. chosen has the nodes that the control plane has just named.
func (gp *groupPlanner) apply(p *placementGroup, effects []bundleplan.Effect, chosen map[id.Node]*mobulav1.NodeRef) {
	s, changed := p.plan, false
	var bundles map[id.Node][]uint32
	for _, e := range effects {
		changed = changed || e.Kind != bundleplan.Ask
		switch e.Kind {
		case bundleplan.Ask:
			// The jitter separates groups that have failed together.
			pause := backoff.Delay(time.Duration(e.Ns), time.Duration(e.Ns), 1)
			time.AfterFunc(pause, func() { gp.loop.locked(func() { gp.ask(p, e.Ticket) }) })
		case bundleplan.Reserve:
			if bundles == nil {
				bundles = s.unready()
			}
			h := &mobulav1.GroupHost{
				Node: chosen[e.Node], Bundles: bundles[e.Node], Since: s.sent.GetUpdate() + 1, WaitNs: e.Ns,
			}
			if e.Node == gp.id {
				h.Node = gp.nodeRef()
				gp.groups.reserveFor(p, h.GetBundles(), e.Ns, func(refusal string) { gp.onReserved(p, gp.id, refusal) })
			}
			s.asked[e.Node] = h
		case bundleplan.Release:
			if delete(s.asked, e.Node); e.Node == gp.id {
				gp.groups.unreserve(p)
			}
		case bundleplan.Changed:
			gp.onNodesChanged(p)
		default:
			panic(fmt.Sprintf("invariant: effect %d of a bundle plan", e.Kind))
		}
	}
	if changed || s.reason != s.sent.GetReason() {
		gp.publish(p)
	}
}

// unready returns the indexes of the bundles that are not ready, by their node.
func (s *groupPlan) unready() map[id.Node][]uint32 {
	at := make(map[id.Node][]uint32)
	for i, node := range s.Nodes() {
		if !s.Ready(i) {
			at[node] = append(at[node], uint32(i))
		}
	}
	return at
}

// onNodesChanged lets the work of a group start on the nodes whose bundles are ready.
func (gp *groupPlanner) onNodesChanged(p *placementGroup) {
	s := p.plan
	for _, node := range sortedIDs(s.asked) {
		if h := s.asked[node]; !s.Tentative(node) {
			s.ready = append(s.ready,
				&mobulav1.GroupHost{Node: h.GetNode(), Bundles: h.GetBundles(), Since: h.GetSince(), Ready: true})
			if delete(s.asked, node); node == gp.id {
				gp.groups.keepReservation(p)
			}
		}
	}
	if s.Complete() {
		s.reason = ""
	}
	gp.groups.setNodes(p, readyNodes(s.ready, len(s.Nodes())))
}

// publish updates the record of a group, unless it is up to date.
func (gp *groupPlanner) publish(p *placementGroup) {
	s := p.plan
	if s.sending || p.removed || gp.loop.closing() {
		return
	}
	update := &mobulav1.GroupRecord{
		GroupId: p.id[:], Manager: gp.nodeRef(), Update: s.sent.GetUpdate(), Reason: s.reason, Orphaned: s.orphaned,
		CreatedByActor: p.createdByActor,
	}
	update.Hosts = slices.DeleteFunc(s.hosts(), func(h *mobulav1.GroupHost) bool { return h == s.asked[gp.id] })
	if proto.Equal(update, s.sent) {
		return
	}
	update.Update++
	s.sent, s.sending = update, true
	gp.recorder.Record(&mobulav1.Command{
		Kind: &mobulav1.Command_UpdateGroup{UpdateGroup: proto.CloneOf(update)},
	}, func(*mobulav1.CommandResult, *mobulav1.ErrorValue) {
		s.sending = false // The command is refused only if the group is removed or this node is dead.
		gp.publish(p)
	})
}

// noteOrphaned records that the creator of a group has died, so that the next manager knows it too.
func (gp *groupPlanner) noteOrphaned(p *placementGroup) {
	p.plan.orphaned = true
	gp.publish(p)
}

// ask asks the control plane to choose nodes for the bundles that need one.
func (gp *groupPlanner) ask(p *placementGroup, ticket int) {
	if p.removed || !p.plan.Asks(ticket) || gp.loop.closing() {
		return
	}
	q := p.plan.Question(gp.loop.now())
	r := &mobulav1.PlaceBundlesRequest{
		From: gp.nodeRef(), Strategy: p.info.GetStrategy(), Taken: nodeBytes(q.Taken), Avoid: nodeBytes(q.Avoid),
		PlacementGroupId: p.id[:], JobId: p.job.id[:], Priority: p.job.budget.priority, MayWait: q.MayWait,
	}
	for _, i := range q.Bundles {
		r.Bundles = append(r.Bundles, bundleDemand(p.info.GetBundles()[i]))
	}
	gp.loop.goBackground(func() {
		ctx, cancel := context.WithTimeout(gp.ctx, queryTimeout)
		defer cancel()
		resp, err := gp.cfg.ControlPlane.PlaceBundles(ctx, r)
		if err != nil {
			resp = &mobulav1.PlaceBundlesResponse{
				Reason: fmt.Sprintf("the control plane could not place the bundles: %v", err),
			}
		}
		gp.loop.locked(func() { gp.onPlanned(p, ticket, resp) })
	})
}

// nodeBytes returns copies of the ids of nodes.
func nodeBytes(nodes []id.Node) (ids [][]byte) {
	for _, node := range nodes {
		ids = append(ids, node[:])
	}
	return ids
}

// onPlanned handles the control plane's choice of nodes.
func (gp *groupPlanner) onPlanned(p *placementGroup, ticket int, r *mobulav1.PlaceBundlesResponse) {
	s := p.plan
	if p.removed || !s.Asks(ticket) {
		return
	}
	nodes, chosen := make([]id.Node, len(r.GetRooms())), make(map[id.Node]*mobulav1.NodeRef)
	for i, room := range r.GetRooms() {
		nodes[i] = id.Node(room.GetRef().GetNodeId())
		chosen[nodes[i]] = room.GetRef()
	}
	switch s.infeasible = false; {
	case r.GetWaits() || len(nodes) == 0 && s.Waits():
		s.reason = "its bundles wait for running tasks of other jobs to finish"
	case len(nodes) > 0:
		s.reason = "its nodes are reserving its bundles"
	default:
		s.reason, s.infeasible = r.GetReason(), r.GetNever()
		if j := gp.jobs.get(p.job.id); s.infeasible && j != nil {
			gp.jobs.warnNoNode(j, "a placement group", s.reason)
		}
	}
	gp.apply(p, s.Answered(ticket, nodes, r.GetWaits(), gp.loop.now()), chosen)
}

// onAnswer handles the answer of another node. It may arrive more than once.
func (gp *groupPlanner) onAnswer(m *mobulav1.GroupAnswer) {
	p, node := gp.groups.get([16]byte(m.GetGroupId())), id.Node(m.GetNode().GetNodeId())
	if p != nil && p.plan != nil && !p.removed && p.plan.asked[node].GetSince() == m.GetSince() {
		gp.onReserved(p, node, m.GetRefusal())
	}
}

// onReserved notes that a node has reserved its bundles, or has refused to.
func (gp *groupPlanner) onReserved(p *placementGroup, node id.Node, refusal string) {
	s := p.plan
	if refusal != "" && s.Ticket(node) != 0 {
		s.reason = fmt.Sprintf("node %v could not reserve its bundles: %v", node, refusal)
	}
	gp.apply(p, s.Reserved(node, s.Ticket(node), refusal == "", gp.loop.now()), nil)
}

// onRecord places again the bundles of the hosts that the control plane has taken out of a group's record, because they
// have died.
func (gp *groupPlanner) onRecord(p *placementGroup, record *mobulav1.GroupRecord) {
	type key struct {
		node  id.Node
		since uint64
	}
	s, listed := p.plan, make(map[key]bool)
	for _, h := range record.GetHosts() {
		listed[key{nodeOfHost(h), h.GetSince()}] = true
	}
	for _, h := range s.hosts() {
		node := nodeOfHost(h)
		if node == gp.id || h.GetSince() > record.GetUpdate() || listed[key{node, h.GetSince()}] {
			continue
		}
		if s.reason = "a node with some of its bundles was lost"; h.GetReady() {
			s.ready = without(s.ready, h)
			gp.apply(p, s.Lost(h.GetBundles()), nil)
		} else {
			gp.apply(p, s.Failed(node, gp.loop.now()), nil)
		}
	}
}
