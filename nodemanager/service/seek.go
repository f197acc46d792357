package service

import (
	"context"
	"maps"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

const (
	// seekTimeout bounds the answer of the control plane on who has room.
	seekTimeout = 2 * time.Second
	// seekPause is how long a template waits before it asks again, doubled up to seekPauseMax while nothing new is found.
	seekPause, seekPauseMax = 20 * time.Millisecond, 2 * time.Second
	// shunFor is how long a job leaves a node alone that it could not reach, or has lost.
	shunFor = time.Second
	// seekNodes is how many nodes are asked for at a time.
	seekNodes = 8
	// seeksMax is how many questions of a job are under way at a time; further templates ask at their next surplus.
	seeksMax = 8
)

// seeking is a job's search for nodes that can run what this one cannot, or not soon.
type seeking struct {
	underWay int                                  // questions to the control plane
	nowhere  map[*scheduler.Class]*scheduler.Task // tasks that this node cannot run, of which the driver is told when no other can either
	shunned  map[id.Node]int64                    // nodes that could not be reached, and until when they are left alone
}

// roomSearch paces the questions for one template. Each has its own, or one that no node can run would keep the others from asking.
type roomSearch struct {
	underWay bool
	next     int64 // when the control plane may be asked again
	pause    time.Duration
}

// seek asks the control plane who has room for tasks of a template, and connects the job to nodes that it does not use yet.
func (n *Node) seek(t *template, tasks int) {
	j := t.job
	if len(t.targets) > 0 {
		n.reach(t)
		return
	}
	if j.seeking.underWay == seeksMax || t.search.underWay || n.now < t.search.next {
		return
	}
	j.seeking.underWay++
	t.search.underWay = true
	r := n.demandOf(t)
	r.Tasks = uint32(min(tasks, 1<<20))
	n.aside(func() {
		ctx, cancel := context.WithTimeout(n.ctx, seekTimeout)
		defer cancel()
		resp, err := n.recorder.client.FindRoom(ctx, r)
		n.locked(func() {
			j.seeking.underWay--
			t.search.underWay = false
			if err != nil {
				n.log.Debug("the control plane does not say who has room", "error", err)
			}
			n.found(t, resp.GetRooms(), err == nil)
		})
	})
}

// found connects a job to nodes with room, or tells its driver that there are none that could ever run its work.
func (n *Node) found(t *template, rooms []*mobulav1.Room, answered bool) {
	j := t.job
	t.search.pause = min(max(2*t.search.pause, seekPause), seekPauseMax)
	defer func() { t.search.next = n.now + int64(t.search.pause) }()
	if j.Ended() || n.closed {
		return
	}
	for _, r := range rooms {
		node, err := id.FromBytes[id.Node](r.GetRef().GetNodeId())
		if err != nil || node == n.id || n.now < j.seeking.shunned[node] || slices.ContainsFunc(j.links, func(l *link) bool { return l.node == node }) {
			continue
		}
		t.search.pause = 0
		n.connect(j, node, r.GetAddress(), r.GetTasks()).sought = t
	}
	c := t.classes.plain
	switch task := j.seeking.nowhere[c]; {
	case task == nil:
	case task.State() == scheduler.Idle: // it has gone elsewhere, or has ended
		delete(j.seeking.nowhere, c)
	case answered && len(rooms) == 0: // else the nodes that could may be lost before they do
		delete(j.seeking.nowhere, c)
		n.unplaceable(task)
	}
}

// shun has a job leave a node alone for a while.
func (n *Node) shun(j *job, node id.Node) {
	if j.seeking.shunned == nil {
		j.seeking.shunned = make(map[id.Node]int64)
	}
	maps.DeleteFunc(j.seeking.shunned, func(_ id.Node, until int64) bool { return until < n.now })
	j.seeking.shunned[node] = n.now + int64(shunFor)
}

// placeless takes note of a task that this node cannot run: others are asked first.
func (n *Node) placeless(t *scheduler.Task) {
	w, ok := t.Record.(*task)
	if ok && w.tmpl.undecided {
		return
	}
	if ok && w.from.link != nil && len(w.tmpl.targets) == 0 { // the node that has sent it finds another one, or lets it wait
		n.decline(w, n.reason(t))
		return
	}
	if !ok || n.cfg.Network == nil || t.Class.Spec().Home {
		n.unplaceable(t)
		return
	}
	s := &w.tmpl.job.seeking
	if s.nowhere == nil {
		s.nowhere = make(map[*scheduler.Class]*scheduler.Task)
	}
	if known := s.nowhere[t.Class]; known == nil || known.State() == scheduler.Idle {
		s.nowhere[t.Class] = t
	}
}

// demandOf says what a node must have for the tasks of a template.
func (n *Node) demandOf(t *template) *mobulav1.FindRoomRequest {
	shape, l, o := t.classes.plain.Spec().Shape, n.sched.Ledger(), t.options
	r := &mobulav1.FindRoomRequest{From: n.nodeRef(), Nodes: seekNodes, Fallbacks: o.GetFallbackStrategy()}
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

// endLinks ends what other nodes have of a job that has ended.
func (n *Node) endLinks(j *job) {
	for _, l := range j.links {
		n.life.EndAway(&j.Job, l.tasks(), n.now)
		n.carry()
		if l.session != nil && l != j.home {
			n.send(l.session, mobulav1.FrameKind_FRAME_KIND_GOODBYE, &mobulav1.Goodbye{Reason: "the job has ended"})
		}
	}
}
