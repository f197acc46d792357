package forward

import (
	"context"
	"encoding/hex"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

const (
	// selectTimeout bounds a request to the control plane for nodes with free capacity.
	selectTimeout = 2 * time.Second
	// selectPause is the delay between the requests for one template. It doubles up to selectPauseMax while no new node
	// is found.
	selectPause, selectPauseMax = 20 * time.Millisecond, 2 * time.Second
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
func (sb *Spillback) selectNodes(t *kernel.Template, tasks int) {
	j := t.Job
	if len(t.Routing.Targets) > 0 {
		sb.connectTargets(t)
		return
	}
	ofJob, pace := &spillbackOf(j).selection, &searchOf(t).selection
	if ofJob.inFlight == selectionsMax || pace.inFlight || sb.Loop.Now() < pace.next {
		return
	}
	ofJob.inFlight++
	pace.inFlight = true
	r := execution.DemandOf(t, sb.Shared)
	r.Tasks = uint32(min(tasks, 1<<20))
	// The job's peers and the nodes that have refused may be idle, and then come first in the answer.
	r.Nodes = uint32(min(max(execution.SelectNodesMax, tasks)+len(j.Links)+refusingPeers(t), findRoomMax))
	ids, infeasible, asked := execution.WantedNodeIDs(t), t.Class.Infeasible(), sb.Loop.Now()
	sb.Loop.GoBackground(func() {
		ctx, cancel := context.WithTimeout(sb.Ctx, selectTimeout)
		defer cancel()
		resp, err := sb.Config.ControlPlane.FindRoom(ctx, r)
		unknown := ids != nil && infeasible && err == nil && len(resp.GetRooms()) == 0 &&
			lacksAllNodes(ctx, sb.Shared, ids)
		sb.Loop.Locked(func() {
			ofJob.inFlight--
			pace.inFlight = false
			if unknown && t.Uses > 0 && !j.Ended() && !sb.Loop.Closing() {
				sb.failQueued(t, execution.UnknownNodes(t, ids), asked)
				return
			}
			if err != nil {
				sb.Log.Debug("cannot ask the control plane for nodes with free capacity", "error", err)
			}
			sb.onNodesSelected(t, tasks, resp.GetRooms(), err == nil)
		})
	})
}

// lacksAllNodes reports whether the control plane has answered that it has a record of none of these nodes. It runs
// without the lock.
func lacksAllNodes(ctx context.Context, sh *kernel.Shared, ids []string) bool {
	r := new(mobulav1.GetRecordsRequest)
	for _, text := range ids {
		if node, err := hex.DecodeString(text); err == nil && len(node) == len(id.Node{}) {
			r.Keys = append(r.Keys, &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NODES, Id: node})
		}
	}
	if len(r.GetKeys()) == 0 {
		return true
	}
	resp, err := sh.Config.ControlPlane.GetRecords(ctx, r)
	return err == nil && !slices.ContainsFunc(resp.GetRecords(),
		func(r *mobulav1.Record) bool { return r.GetNode() != nil })
}

// onNodesSelected connects a job to the first execution.SelectNodesMax new nodes, and to as many more as its tasks can
// fill. If no node could ever run the template's tasks, it warns the driver.
func (sb *Spillback) onNodesSelected(t *kernel.Template, tasks int, rooms []*mobulav1.Room, answered bool) {
	j := t.Job
	ofJob, pace := &spillbackOf(j).selection, &searchOf(t).selection
	pace.misses++
	defer func() { pace.next = sb.Loop.Now() + int64(backoff.Delay(selectPause, selectPauseMax, pace.misses)) }()
	if j.Ended() || sb.Loop.Closing() {
		return
	}
	if answered {
		pace.noneCan = len(rooms) == 0
	}
	var candidates []id.Node
	for _, r := range rooms {
		if node, err := id.FromBytes[id.Node](r.GetRef().GetNodeId()); err == nil && node != sb.ID {
			candidates = append(candidates, node)
		}
	}
	if answered {
		pace.candidates = candidates
	}
	if answered && len(t.Routing.Targets) == 0 && sb.failIfRefused(t, candidates) {
		return
	}
	connected, least := 0, execution.SelectNodesMax+len(peers.RefusalsOf(j))
	for _, r := range rooms {
		if connected >= least && (tasks <= 0 || r.GetTasks() == 0) {
			break
		}
		node, err := id.FromBytes[id.Node](r.GetRef().GetNodeId())
		if err != nil || node == sb.ID || peers.Avoids(j, node, sb.Loop.Now()) ||
			slices.ContainsFunc(j.Links, func(l *kernel.Link) bool { return l.Node == node }) {
			continue
		}
		pace.misses = 0
		connected, tasks = connected+1, tasks-int(r.GetTasks())
		forwardingOf(sb.peers.Connect(j, node, r.GetAddress())).selectFor(t, r.GetTasks())
	}
	c := t.Class
	switch task := ofJob.unplaceable[c]; {
	case task == nil:
	case task.State() == scheduler.Idle: // the task was forwarded or has finished
		ofJob.forgetUnplaceable(c)
	case answered && len(rooms) == 0:
		// otherwise the task stays listed, because the suitable nodes may be lost before they run it
		ofJob.forgetUnplaceable(c)
		sb.jobs.WarnUnplaceable(task)
	}
}

// Candidates describes the peers that could run the tasks of a template.
func (sb *Spillback) Candidates(t *kernel.Template) kernel.Candidates {
	selection := &searchOf(t).selection
	c := kernel.Candidates{Nodes: selection.candidates, NoneCan: selection.noneCan}
	for _, l := range t.Job.Links {
		if p := forwardingOf(l).capacity[t]; p != nil && p.ahead != "" && sb.Loop.Now() < p.offer.Expires {
			c.WorkAhead = "on " + l.Name() + ", " + p.ahead
			break
		}
	}
	return c
}

// OnUnplaceable deals with a task that this node can never run, and reports whether another node may run it.
func (sb *Spillback) OnUnplaceable(t *scheduler.Task) (handled bool) {
	switch w, ok := t.Record.(*kernel.Task); {
	case ok && w.Template.Routing.Undecided:
	case ok && w.ForwardedHere() && len(w.Template.Routing.Targets) == 0:
		sb.decliner.decline(w, sb.jobs.InfeasibleReason(t)) // The owner finds another node, or lets the task wait.
	case !ok || sb.Config.Network == nil || t.Class.Spec().LocalOnly:
		return false
	default:
		spillbackOf(w.Template.Job).selection.noteUnplaceable(t)
	}
	return true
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
