package forward

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/bundleplan"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

// GroupPlanner finds nodes for the bundles of the groups that this node manages in a cluster (ADR 55). Package
// bundleplan decides, and the planner performs its effects. It asks another node to reserve or to free bundles by
// changing the hosts in the group's record. The node answers through the control plane, so no link is involved.
//
// Invariants:
//   - A group has at most one update on its way. The next one has all changes since then.
//   - Bundles on this node are reserved without waiting for the record.
type GroupPlanner struct {
	*kernel.Shared
	recorder  *recorder.Recorder
	jobs      *kernel.JobTable
	groups    *execution.GroupTable
	spillback *Spillback
	yielder   *groupYielder

	unanswered map[hostRequest]bool // the requests whose time limits run
}

// hostRequest is a request to a node to reserve bundles.
type hostRequest struct {
	group  [16]byte
	node   id.Node
	ticket int
}

// Plan is the manager's state of a group.
type Plan struct {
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

// PlanOf returns the plan of a group, or nil unless this node manages the group in a cluster.
func PlanOf(p *kernel.Group) *Plan {
	plan, _ := p.Plan.(*Plan)
	return plan
}

// Pending implements kernel.GroupPlan.
func (s *Plan) Pending() (reason string, infeasible bool) { return s.reason, s.infeasible }

// SettledNode implements kernel.GroupPlan.
func (s *Plan) SettledNode(bundle int) (node id.Node, settled bool) {
	if !s.Settled(bundle) {
		return node, false
	}
	return s.Nodes()[bundle], true
}

// Hosts returns the ready bundles and the requests.
func (s *Plan) Hosts() []*mobulav1.GroupHost {
	hosts := slices.Clone(s.ready)
	for _, node := range kernel.SortedIDs(s.asked) {
		hosts = append(hosts, s.asked[node])
	}
	return hosts
}

// unready returns the indexes of the bundles that are not ready, by their node.
func (s *Plan) unready() map[id.Node][]uint32 {
	at := make(map[id.Node][]uint32)
	for i, node := range s.Nodes() {
		if !s.Ready(i) {
			at[node] = append(at[node], uint32(i))
		}
	}
	return at
}

// NodeOfHost returns the node of an entry in the hosts of a group.
func NodeOfHost(h *mobulav1.GroupHost) id.Node { return id.Node(h.GetNode().GetNodeId()) }

// start begins to place a new group. If this node has room for all bundles now, the control plane is not asked, unless
// a damaged group may need that room.
func (gp *GroupPlanner) start(p *kernel.Group, othersAreDamaged bool) {
	plan, effects := bundleplan.New(len(p.Info.GetBundles()))
	if gp.groups.FitsHere(p) && (!othersAreDamaged || !gp.recorder.Available()) {
		plan, effects = bundleplan.NewAt(gp.ID, len(p.Info.GetBundles()))
	}
	p.Manage(&Plan{
		Plan:  plan,
		asked: make(map[id.Node]*mobulav1.GroupHost),
		sent:  &mobulav1.GroupRecord{GroupId: p.ID[:], Manager: gp.NodeRef()},
	})
	gp.apply(p, effects, nil)
}

// adopt continues to place a group whose manager has died. The hosts keep their bundles.
func (gp *GroupPlanner) adopt(p *kernel.Group, record *mobulav1.GroupRecord) {
	hosts := gp.yielder.remainingHosts(p, record)
	plan, effects := bundleplan.Adopt(readyNodes(hosts, len(p.Info.GetBundles())), record.GetWasComplete())
	p.Manage(&Plan{
		Plan:   plan,
		ready:  hosts,
		asked:  make(map[id.Node]*mobulav1.GroupHost),
		reason: record.GetReason(),
		sent:   record,
	})
	gp.apply(p, effects, nil)
}

// apply performs the effects of a group's plan. chosen has the nodes that the control plane has just named.
func (gp *GroupPlanner) apply(p *kernel.Group, effects []bundleplan.Effect, chosen map[id.Node]*mobulav1.NodeRef) {
	s, changed := PlanOf(p), false
	var bundles map[id.Node][]uint32
	for _, e := range effects {
		changed = changed || e.Kind != bundleplan.Ask
		switch e.Kind {
		case bundleplan.Ask:
			// The jitter separates groups that have failed together.
			pause := backoff.Delay(time.Duration(e.Ns), time.Duration(e.Ns), 1)
			time.AfterFunc(pause, func() { gp.Loop.Locked(func() { gp.ask(p, e.Ticket) }) })
		case bundleplan.Reserve:
			if bundles == nil {
				bundles = s.unready()
			}
			h := &mobulav1.GroupHost{
				Node: chosen[e.Node], Bundles: bundles[e.Node], Since: s.sent.GetUpdate() + 1, WaitNs: e.Ns,
			}
			if e.Node == gp.ID {
				h.Node = gp.NodeRef()
				gp.groups.ReserveFor(p, h.GetBundles(), min(e.Ns, bundleplan.WaitMaxNs),
					func(refusal string) { gp.onReserved(p, gp.ID, refusal) })
			}
			s.asked[e.Node] = h
		case bundleplan.Release:
			if delete(s.asked, e.Node); e.Node == gp.ID {
				gp.groups.Unreserve(p)
			}
		case bundleplan.Changed:
			gp.onNodesChanged(p)
		default:
			panic(fmt.Sprintf("invariant: effect %d of a bundle plan", e.Kind))
		}
	}
	if changed || s.reason != s.sent.GetReason() || s.Yields() != s.sent.GetYields() {
		gp.publish(p)
	}
}

// onNodesChanged lets the work of a group start on the nodes whose bundles are ready.
func (gp *GroupPlanner) onNodesChanged(p *kernel.Group) {
	s := PlanOf(p)
	for _, node := range kernel.SortedIDs(s.asked) {
		if h := s.asked[node]; !s.Tentative(node) {
			s.ready = append(s.ready,
				&mobulav1.GroupHost{Node: h.GetNode(), Bundles: h.GetBundles(), Since: h.GetSince(), Ready: true})
			if delete(s.asked, node); node == gp.ID {
				gp.groups.KeepReservation(p)
			}
		}
	}
	if s.Complete() {
		s.reason = ""
	}
	gp.setNodes(p, readyNodes(s.ready, len(s.Nodes())))
}

// publish updates the record of a group, unless it is up to date.
func (gp *GroupPlanner) publish(p *kernel.Group) {
	s := PlanOf(p)
	if s.sending || p.Removed || gp.Loop.Closing() {
		return
	}
	update := &mobulav1.GroupRecord{
		GroupId: p.ID[:], Manager: gp.NodeRef(), Update: s.sent.GetUpdate(), Reason: s.reason, Orphaned: s.orphaned,
		CreatedByActor: p.CreatedByActor, Yields: s.Yields(), WasComplete: s.Complete() || s.Damaged(),
	}
	update.Hosts = slices.DeleteFunc(s.Hosts(), func(h *mobulav1.GroupHost) bool { return h == s.asked[gp.ID] })
	if proto.Equal(update, s.sent) {
		return
	}
	update.Update++
	s.sent, s.sending = update, true
	gp.recorder.Record(&mobulav1.Command{
		Kind: &mobulav1.Command_UpdateGroup{UpdateGroup: proto.CloneOf(update)},
	}, func(*mobulav1.CommandResult, *mobulav1.ErrorValue) {
		s.sending = false // The command is refused only if the group is removed or this node is dead.
		gp.limitAnswers(p, update.GetUpdate())
		gp.publish(p)
	})
}

// limitAnswers starts the time limits of the requests that an update has recorded. Those that wait for running tasks
// get none, because the plan keeps looking for other nodes meanwhile.
func (gp *GroupPlanner) limitAnswers(p *kernel.Group, update uint64) {
	s := PlanOf(p)
	var requests []hostRequest
	for _, node := range kernel.SortedIDs(s.asked) {
		h, r := s.asked[node], hostRequest{p.ID, node, s.Ticket(node)}
		if node != gp.ID && r.ticket != 0 && h.GetSince() == update && h.GetWaitNs() == 0 {
			requests, gp.unanswered[r] = append(requests, r), true
		}
	}
	for _, r := range requests {
		time.AfterFunc(time.Duration(s.AnswerNs(len(gp.unanswered))), func() {
			gp.Loop.Locked(func() {
				if delete(gp.unanswered, r); !p.Removed && !gp.Loop.Closing() && s.Ticket(r.node) == r.ticket {
					s.reason = fmt.Sprintf("node %v has not reserved its bundles in time", r.node)
					gp.apply(p, s.Unanswered(r.node, r.ticket, gp.Loop.Now()), nil)
				}
			})
		})
	}
}

// OnCreatorEnded records that the creator of a group has exited, or has died and left the group as an orphan.
func (gp *GroupPlanner) OnCreatorEnded(p *kernel.Group, orphaned bool) {
	if orphaned {
		PlanOf(p).orphaned = true
	}
	gp.publish(p)
}

// ask asks the control plane to choose nodes for the bundles that need one.
func (gp *GroupPlanner) ask(p *kernel.Group, ticket int) {
	if p.Removed || !PlanOf(p).Asks(ticket) || gp.Loop.Closing() {
		return
	}
	q := PlanOf(p).Question(gp.Loop.Now())
	r := &mobulav1.PlaceBundlesRequest{
		From:             gp.NodeRef(),
		Strategy:         p.Info.GetStrategy(),
		Taken:            execution.NodeBytes(q.Taken),
		Avoid:            execution.NodeBytes(q.Avoid),
		PlacementGroupId: p.ID[:],
		JobId:            p.Job.ID[:],
		Priority:         p.Job.Budget.Priority,
		MayWait:          q.MayWait,
		Damaged:          PlanOf(p).Damaged(),
	}
	for _, i := range q.Bundles {
		r.Bundles, r.Indexes = append(r.Bundles, bundleDemand(p.Info.GetBundles()[i])), append(r.Indexes, uint32(i))
	}
	for _, i := range q.Kept {
		if r.GetDamaged() {
			r.Kept = append(r.Kept, bundleDemand(p.Info.GetBundles()[i]))
		}
	}
	gp.Loop.GoBackground(func() {
		ctx, cancel := context.WithTimeout(gp.Ctx, kernel.QueryTimeout)
		defer cancel()
		resp, err := gp.Config.ControlPlane.PlaceBundles(ctx, r)
		if err != nil {
			resp = &mobulav1.PlaceBundlesResponse{
				Reason: fmt.Sprintf("the control plane could not place the bundles: %v", err),
			}
		}
		gp.Loop.Locked(func() {
			if err != nil && len(q.Taken) == 0 && gp.groups.FitsHere(p) { // Such a group needs no majority.
				resp.Rooms = slices.Repeat([]*mobulav1.Room{{Ref: gp.NodeRef()}}, len(q.Bundles))
			}
			gp.onPlanned(p, ticket, resp)
		})
	})
}

// bundleDemand converts a bundle for the control plane.
func bundleDemand(b *mobulav1.Bundle) *mobulav1.BundleDemand {
	d := new(mobulav1.BundleDemand)
	for _, name := range slices.Sorted(maps.Keys(b.GetResources())) {
		d.Demand = append(d.Demand, &mobulav1.Quantity{Name: name, Units: b.GetResources()[name]})
	}
	for _, label := range slices.Sorted(maps.Keys(b.GetLabelSelector())) {
		d.Labels = append(d.Labels, &mobulav1.NodeLabel{Name: label, Value: b.GetLabelSelector()[label]})
	}
	return d
}

// onPlanned handles the control plane's choice of nodes.
func (gp *GroupPlanner) onPlanned(p *kernel.Group, ticket int, r *mobulav1.PlaceBundlesResponse) {
	s := PlanOf(p)
	if p.Removed || !s.Asks(ticket) {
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
		if j := gp.jobs.Get(p.Job.ID); s.infeasible && j != nil {
			gp.jobs.WarnNoNode(j, "a placement group", s.reason)
		}
	}
	s.Ranked(int(r.GetYieldRank()), gp.Loop.Now())
	gp.apply(p, s.Answered(ticket, nodes, r.GetWaits(), gp.Loop.Now()), chosen)
	if !s.Yields() {
		return
	}
	if gp.yielder.warn(p); gp.groups.GiveUpIfUnused(p) {
		gp.onGivenUp(p, func(h *mobulav1.GroupHost) bool { return NodeOfHost(h) == gp.ID })
	}
}

// onGivenUp places again the ready bundles that their hosts have given up.
func (gp *GroupPlanner) onGivenUp(p *kernel.Group, givenUp func(*mobulav1.GroupHost) bool) {
	s := PlanOf(p)
	var bundles []uint32
	for _, h := range s.ready {
		if givenUp(h) {
			bundles = append(bundles, h.GetBundles()...)
		}
	}
	if len(bundles) > 0 {
		s.ready = slices.DeleteFunc(slices.Clone(s.ready), givenUp)
		s.reason = "it has given up bundles that another damaged placement group needs"
		gp.apply(p, s.Lost(bundles), nil)
	}
}

// OnAnswer handles the answer of another node. It may arrive more than once.
func (gp *GroupPlanner) OnAnswer(m *mobulav1.GroupAnswer) {
	p, node := gp.groups.Get([16]byte(m.GetGroupId())), id.Node(m.GetNode().GetNodeId())
	switch {
	case p == nil || p.Plan == nil || p.Removed:
	case m.GetGivenUp():
		gp.onGivenUp(
			p,
			func(h *mobulav1.GroupHost) bool { return NodeOfHost(h) == node && h.GetSince() == m.GetSince() },
		)
	case PlanOf(p).asked[node].GetSince() == m.GetSince():
		gp.onReserved(p, node, m.GetRefusal())
	}
}

// onReserved notes that a node has reserved its bundles, or has refused to.
func (gp *GroupPlanner) onReserved(p *kernel.Group, node id.Node, refusal string) {
	s := PlanOf(p)
	delete(gp.unanswered, hostRequest{p.ID, node, s.Ticket(node)})
	if refusal != "" && s.Ticket(node) != 0 {
		s.reason = fmt.Sprintf("node %v could not reserve its bundles: %v", node, refusal)
	}
	gp.apply(p, s.Reserved(node, s.Ticket(node), refusal == "", gp.Loop.Now()), nil)
}

// onRecord places again the bundles of the hosts that the control plane has taken out of a group's record, because they
// have died.
func (gp *GroupPlanner) onRecord(p *kernel.Group, record *mobulav1.GroupRecord) {
	type key struct {
		node  id.Node
		since uint64
	}
	s, listed := PlanOf(p), make(map[key]bool)
	for _, h := range record.GetHosts() {
		listed[key{NodeOfHost(h), h.GetSince()}] = true
	}
	for _, h := range s.Hosts() {
		node := NodeOfHost(h)
		if node == gp.ID || h.GetSince() > record.GetUpdate() || listed[key{node, h.GetSince()}] {
			continue
		}
		if s.reason = "a node with some of its bundles was lost"; h.GetReady() {
			s.ready = kernel.Without(s.ready, h)
			gp.apply(p, s.Lost(h.GetBundles()), nil)
		} else {
			gp.apply(p, s.Failed(node, gp.Loop.Now()), nil)
		}
	}
}

// setNodes sets the node of each bundle in which work may run, and routes the group's work to these nodes.
func (gp *GroupPlanner) setNodes(p *kernel.Group, nodes []id.Node) {
	if gp.groups.SetNodes(p, nodes) {
		gp.reroute(p)
	}
}

// reroute decides again where the work of a group runs.
func (gp *GroupPlanner) reroute(p *kernel.Group) {
	for _, j := range gp.jobs.All() {
		for _, t := range j.Templates.OfGroup(p.ID) {
			if t.Group == p {
				gp.spillback.reroute(t)
			}
		}
	}
}
