package service

import (
	"context"
	"maps"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

const (
	// selectTimeout bounds a request to the control plane for nodes with free capacity.
	selectTimeout = 2 * time.Second
	// selectPause is the delay between the requests for one template. It doubles up to selectPauseMax while no new node
	// is found.
	selectPause, selectPauseMax = 20 * time.Millisecond, 2 * time.Second
	// nodeBackoff is how long a job avoids a node that was unreachable or lost.
	nodeBackoff = time.Second
	// selectNodesMax is how many new nodes one request finds, unless the tasks need more.
	selectNodesMax = 8
	// findRoomMax is the most nodes for which a request may ask.
	findRoomMax = 100
	// selectionsMax limits the concurrent requests of a job. Further templates try again when they next have excess
	// tasks.
	selectionsMax = 8
	// stalledAfter is how long the tasks of a remote job wait without progress before the node connects to further
	// peers for them. Shorter waits are left to the job's existing links, so that not every node connects to every
	// other.
	stalledAfter = 500 * time.Millisecond
)

// nodeSelection is a job's search for nodes that can run the tasks that this node cannot run, or cannot run soon.
type nodeSelection struct {
	inFlight int // outstanding requests to the control plane
	// tasks that this node cannot run; the driver is warned if no node can
	unplaceable map[*scheduler.Class]*scheduler.Task
	// unreachable nodes, and the time until which they are avoided
	unavailableUntil map[id.Node]int64
	refusedJob       map[id.Node]*mobulav1.ErrorValue // nodes that cannot store the job's program, and why
}

// selectionBackoff paces the requests for one template. With a shared backoff, a template that no node can run would
// delay the others.
type selectionBackoff struct {
	inFlight bool
	next     int64 // when the control plane may be asked again
	misses   int   // consecutive searches that found no new node
	noneCan  bool  // the latest answer has named no node that could ever run the tasks

	candidates []id.Node // the peers that the latest answer has named
}

// selectNodes asks the control plane for nodes with free capacity for a template, and connects the job to those that it
// does not use yet.
func (sb *spillback) selectNodes(t *template, tasks int) {
	j := t.job
	if len(t.routing.targets) > 0 {
		sb.connectTargets(t)
		return
	}
	if j.spillback.selection.inFlight == selectionsMax || t.routing.selection.inFlight ||
		sb.loop.now() < t.routing.selection.next {
		return
	}
	j.spillback.selection.inFlight++
	t.routing.selection.inFlight = true
	r := demandOf(t, sb.shared)
	r.Tasks = uint32(min(tasks, 1<<20))
	// The job's peers and the nodes that have refused may be idle, and then come first in the answer.
	r.Nodes = uint32(min(max(selectNodesMax, tasks)+len(j.links)+t.refusingPeers(), findRoomMax))
	ids, infeasible := t.wantedNodeIDs(), t.class.Infeasible()
	sb.loop.goBackground(func() {
		ctx, cancel := context.WithTimeout(sb.ctx, selectTimeout)
		defer cancel()
		resp, err := sb.cfg.ControlPlane.FindRoom(ctx, r)
		unknown := ids != nil && infeasible && err == nil && len(resp.GetRooms()) == 0 &&
			lacksAllNodes(ctx, sb.shared, ids)
		sb.loop.locked(func() {
			j.spillback.selection.inFlight--
			t.routing.selection.inFlight = false
			if unknown && t.uses > 0 && !j.Ended() && !sb.loop.closing() {
				t.routing.noNode = t.unknownNodes(ids)
				sb.reclassify(t)
				return
			}
			if err != nil {
				sb.log.Debug("cannot ask the control plane for nodes with free capacity", "error", err)
			}
			sb.onNodesSelected(t, tasks, resp.GetRooms(), err == nil)
		})
	})
}

// onNodesSelected connects a job to the first selectNodesMax new nodes, and to as many more as its tasks can fill. If
// no node could ever run the template's tasks, it warns the driver.
func (sb *spillback) onNodesSelected(t *template, tasks int, rooms []*mobulav1.Room, answered bool) {
	j := t.job
	t.routing.selection.misses++
	defer func() {
		t.routing.selection.next = sb.loop.now() +
			int64(backoff.Delay(selectPause, selectPauseMax, t.routing.selection.misses))
	}()
	if j.Ended() || sb.loop.closing() {
		return
	}
	if answered {
		t.routing.selection.noneCan = len(rooms) == 0
	}
	var candidates []id.Node
	for _, r := range rooms {
		if node, err := id.FromBytes[id.Node](r.GetRef().GetNodeId()); err == nil && node != sb.id {
			candidates = append(candidates, node)
		}
	}
	if answered {
		t.routing.selection.candidates = candidates
	}
	if answered && len(t.routing.targets) == 0 && sb.failIfRefused(t, candidates) {
		return
	}
	connected, least := 0, selectNodesMax+len(j.spillback.selection.refusedJob)
	for _, r := range rooms {
		if connected >= least && (tasks <= 0 || r.GetTasks() == 0) {
			break
		}
		node, err := id.FromBytes[id.Node](r.GetRef().GetNodeId())
		if err != nil || node == sb.id || sb.loop.now() < j.spillback.selection.unavailableUntil[node] ||
			slices.ContainsFunc(j.links, func(l *link) bool { return l.node == node }) {
			continue
		}
		t.routing.selection.misses = 0
		connected, tasks = connected+1, tasks-int(r.GetTasks())
		sb.peers.connect(j, node, r.GetAddress(), r.GetTasks()).selectedFor = t
	}
	c := t.class
	switch task := j.spillback.selection.unplaceable[c]; {
	case task == nil:
	case task.State() == scheduler.Idle: // the task was forwarded or has finished
		j.spillback.selection.forgetUnplaceable(c)
	case answered && len(rooms) == 0:
		// otherwise the task stays listed, because the suitable nodes may be lost before they run it
		j.spillback.selection.forgetUnplaceable(c)
		sb.jobs.warnUnplaceable(task)
	}
}

// onUnplaceable handles a task that this node can never run. In a cluster, the driver is warned only after a search for
// other nodes.
func (sb *spillback) onUnplaceable(t *scheduler.Task) {
	w, ok := t.Record.(*task)
	if ok && w.tmpl.routing.undecided {
		return
	}
	// The owner finds another node, or lets the task wait.
	if ok && w.from.link != nil && len(w.tmpl.routing.targets) == 0 {
		sb.decline(w, sb.jobs.infeasibleReason(t))
		return
	}
	if !ok || sb.cfg.Network == nil || t.Class.Spec().LocalOnly {
		sb.jobs.warnUnplaceable(t)
		return
	}
	w.tmpl.job.spillback.selection.noteUnplaceable(t)
}

// forgetUnplaceable cancels the pending warning about a class.
func (s *nodeSelection) forgetUnplaceable(c *scheduler.Class) { delete(s.unplaceable, c) }

// noteUnplaceable keeps one waiting task of each class that this node cannot run, for a later warning.
func (s *nodeSelection) noteUnplaceable(t *scheduler.Task) {
	if s.unplaceable == nil {
		s.unplaceable = make(map[*scheduler.Class]*scheduler.Task)
	}
	if known := s.unplaceable[t.Class]; known == nil || known.State() == scheduler.Idle {
		s.unplaceable[t.Class] = t
	}
}

// demandOf returns the resources and labels that a node needs for the tasks of a template.
func demandOf(t *template, sh *shared) *mobulav1.FindRoomRequest {
	shape, l, o := t.class.Spec().Shape, sh.sched.Ledger(), t.options
	r := &mobulav1.FindRoomRequest{From: sh.nodeRef(), Nodes: selectNodesMax, Fallbacks: o.GetFallbackStrategy()}
	for i := range shape.Len() {
		c, amount := shape.At(i)
		r.Demand = append(r.Demand, &mobulav1.Quantity{Name: l.Name(c), Units: amount})
	}
	conditions := o.GetLabelSelector()
	switch k := o.GetSchedulingStrategy().GetKind().(type) {
	case *mobulav1.SchedulingStrategy_NodeAffinity_:
		if !k.NodeAffinity.GetSoft() {
			r.NodeId = k.NodeAffinity.GetNodeId()
		}
	case *mobulav1.SchedulingStrategy_NodeLabels_:
		conditions = k.NodeLabels.GetHard()
	}
	for _, label := range slices.Sorted(maps.Keys(conditions)) {
		r.Labels = append(r.Labels, &mobulav1.NodeLabel{Name: label, Value: conditions[label]})
	}
	return r
}
