package service

import (
	"context"
	"errors"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// Where a template's tasks run may be decided, or change, after they were submitted: when a placement group has its resources, when the job is connected to
// the nodes over which they are spread, when the node that they were to run at is gone. Until then they wait in a class that nothing serves.

// reclassify has the tasks of a template, those that wait too, scheduled as its options ask for by now.
func (n *Node) reclassify(t *template) {
	if t.kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD || t.refused != nil {
		return
	}
	old := t.classes.plain
	t.targets = nil
	if e := n.classify(t, t.job); e != nil {
		t.refused = e
		for _, w := range t.job.unfinished(func(c *scheduler.Class) bool { return c == old }) {
			if w.Executor() == nil {
				n.fail(w, e)
			}
		}
		return
	}
	t.life.Queue = t.classes.plain
	if old == nil || old == t.classes.plain {
		return
	}
	for _, s := range t.job.sched.Tasks(func(c *scheduler.Class) bool { return c == old }) {
		if n.sched.Cancel(s, n.now) {
			n.schedule(taskOf(s))
		}
	}
}

// reach connects a job to the nodes at which alone tasks of a template can run.
func (n *Node) reach(t *template) {
	j := t.job
	for _, node := range t.targets {
		if n.now < j.seeking.shunned[node] || slices.ContainsFunc(j.links, func(l *link) bool { return l.node == node && !l.draining }) {
			continue
		}
		n.shun(j, node) // until it is known whether it can be reached
		n.aside(func() {
			ctx, cancel := context.WithTimeout(n.ctx, dialTimeout)
			defer cancel()
			record, err := n.livingNode(ctx, node)
			if record.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DRAINING {
				err = &noNodeError{node: node, drained: true}
			} else if err == nil {
				_, err = n.linkTo(ctx, j, node)
			}
			if gone, ok := errors.AsType[*noNodeError](err); ok {
				n.locked(func() { n.targetGone(t, gone) })
			}
		})
	}
}

// targetGone deals with tasks that were to run at a node that does not live, or is drained.
func (n *Node) targetGone(t *template, gone *noNodeError) {
	affinity := t.options.GetSchedulingStrategy().GetNodeAffinity()
	switch {
	case t.job.Ended() || t.group != nil || affinity == nil && t.options.GetSchedulingStrategy().GetPlacementGroup() == nil:
	case affinity.GetSoft():
		t.anywhere = true
		n.reclassify(t)
	default:
		t.noNode = gone.refusal(t)
		n.reclassify(t)
	}
}

// SPREAD: the tasks go to this node and to those that the job is connected to in turn. The first ones wait until it is connected to all.

const (
	// spreadNodes is over how many nodes a job's tasks are spread.
	spreadNodes = 64
	// spreadAgain is how often a job looks for nodes that have joined.
	spreadAgain = 2 * time.Second
	// spreadWait is how long the first tasks wait for the connections.
	spreadWait = time.Second
	// spreadAhead is how many tasks a node gets before it has said how many it takes.
	spreadAhead = 4
)

// spreading is what a job knows of the nodes over which its tasks are spread.
type spreading struct {
	ready    bool // it has looked for them once
	underWay bool
	next     int64 // when it looks again
}

// gather connects a job to all nodes.
func (n *Node) gather(j *job) {
	if j.spreading.underWay || n.now < j.spreading.next {
		return
	}
	j.spreading.underWay = true
	looked := n.aside(func() {
		ctx, cancel := context.WithTimeout(n.ctx, spreadWait)
		defer cancel()
		n.connectAll(ctx, j)
		n.locked(func() { n.gathered(j) })
	})
	if !looked {
		j.spreading.underWay = false
	}
}

// connectAll opens links to all nodes that live, and waits for them.
func (n *Node) connectAll(ctx context.Context, j *job) {
	resp, err := n.recorder.client.ListRecords(ctx, &mobulav1.ListRecordsRequest{Prefix: &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NODES}})
	if err != nil {
		n.log.Debug("the control plane does not say which nodes there are", "error", err)
		return
	}
	var opening []*link
	n.locked(func() {
		for _, r := range resp.GetRecords() {
			node, err := id.FromBytes[id.Node](r.GetNode().GetRef().GetNodeId())
			if err != nil || node == n.id || r.GetNode().GetStatus() != mobulav1.NodeStatus_NODE_STATUS_ALIVE || j.Ended() || len(j.links) >= spreadNodes ||
				slices.ContainsFunc(j.links, func(l *link) bool { return l.node == node }) {
				continue
			}
			opening = append(opening, n.connect(j, node, r.GetNode().GetAddress(), 0))
		}
	})
	for _, l := range opening {
		select {
		case <-l.opened:
		case <-ctx.Done():
			return
		}
	}
}

// gathered lets the first tasks go that are to be spread.
func (n *Node) gathered(j *job) {
	first := !j.spreading.ready
	j.spreading = spreading{ready: true, next: n.now + int64(spreadAgain)}
	if j.Ended() || !first {
		return
	}
	for _, t := range j.sortedTemplates() {
		if t.spread {
			n.reclassify(t)
		}
	}
}

// spreadOut sends a task that can run now to another node if it is that one's turn, and reports whether it did.
func (n *Node) spreadOut(t *task) bool {
	j := t.tmpl.job
	n.gather(j)
	if t.Missing() > 0 || t.Spoilt || len(j.links) == 0 {
		return false
	}
	t.tmpl.turn = (t.tmpl.turn + 1) % (len(j.links) + 1)
	if t.tmpl.turn == 0 {
		return false
	}
	l := j.links[t.tmpl.turn-1]
	if l.session == nil || l.draining || n.placesAt(l, t.tmpl) == 0 && !l.places[t.tmpl].untold() {
		return false
	}
	n.life.SentOff(&t.Task, &l.Executor, n.now)
	l.places[t.tmpl].taken++
	n.sendAway(l, t)
	return true
}

// untold reports whether the other node has not said yet how many tasks it takes, and may get a few.
func (p *places) untold() bool { return !p.told && !p.declined && p.taken < spreadAhead }
