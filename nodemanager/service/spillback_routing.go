package service

import (
	"context"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// The nodes on which a template's tasks may run can be decided, or can change, after the tasks were submitted. That
// happens when a placement group gets its resources, when the job is connected to the nodes for the SPREAD strategy,
// and when a target node is gone. Until the decision, the tasks wait in a class that the scheduler cannot serve.

// reclassify computes the scheduler class of a template again, and moves the template's queued tasks to it.
func (sb *spillback) reclassify(t *template) {
	if t.kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD || t.refused != nil {
		return
	}
	old := t.class
	if e := sb.templates.classifyAgain(t); e != nil {
		for _, w := range t.job.unfinished(func(c *scheduler.Class) bool { return c == old }) {
			if w.Executor() == nil {
				sb.tasks.fail(w, e)
			}
		}
		return
	}
	if old == nil || old == t.class {
		return
	}
	for _, s := range t.job.sched.Tasks(func(c *scheduler.Class) bool { return c == old }) {
		if sb.sched.Cancel(s, sb.loop.now()) {
			sb.tasks.schedule(taskOf(s))
		}
	}
}

// reroute is reclassify for a template whose placement group has changed. The tasks that wait here or on peers then
// move at once.
func (sb *spillback) reroute(t *template) {
	sb.reclassify(t)
	if !t.routing.fromPeer {
		sb.forwardNext(t)
		return
	}
	for _, l := range t.job.links {
		if l.session != nil {
			sb.reportCapacity(l.session, t, true)
		}
	}
}

// With the SPREAD strategy, tasks go to this node and the job's peers in round-robin order. The first tasks wait until
// the job is connected to all nodes.

const (
	// spreadNodes is the maximum number of peers over which a job's tasks are spread.
	spreadNodes = 64
	// spreadRefresh is how often a job looks for nodes that have joined.
	spreadRefresh = 2 * time.Second
	// spreadWait is how long the first tasks wait for the connections.
	spreadWait = time.Second
	// spreadAhead is how many tasks a peer gets before its first capacity report.
	spreadAhead = 4
)

// spreadState is the progress of connecting a job to all nodes.
type spreadState struct {
	ready    bool // the first attempt is over
	inFlight bool
	next     int64 // the earliest time of the next attempt
}

// connectForSpread starts to connect a job to all nodes, unless that was done recently.
func (sb *spillback) connectForSpread(j *job) {
	if j.spillback.spread.inFlight || sb.loop.now() < j.spillback.spread.next {
		return
	}
	j.spillback.spread.inFlight = true
	started := sb.loop.goBackground(func() {
		ctx, cancel := context.WithTimeout(sb.ctx, sb.limits.spread)
		defer cancel()
		sb.peering.connectAll(sb, ctx, j)
		sb.loop.locked(func() { sb.onSpreadConnected(j) })
	})
	if !started {
		j.spillback.spread.inFlight = false
	}
}

// connectAll opens links to all live nodes, and waits for them. It is called without the node's lock.
func (sb *spillback) connectAll(ctx context.Context, j *job) {
	resp, err := sb.cfg.ControlPlane.ListRecords(ctx,
		&mobulav1.ListRecordsRequest{Prefix: &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NODES}})
	if err != nil {
		sb.log.Debug("cannot list the nodes for the SPREAD strategy", "error", err)
		return
	}
	var opening []*link
	sb.loop.locked(func() {
		for _, r := range resp.GetRecords() {
			node, err := id.FromBytes[id.Node](r.GetNode().GetRef().GetNodeId())
			if err != nil || node == sb.id || r.GetNode().GetStatus() != mobulav1.NodeStatus_NODE_STATUS_ALIVE ||
				j.Ended() || len(j.links) >= spreadNodes ||
				slices.ContainsFunc(j.links, func(l *link) bool { return l.node == node }) {
				continue
			}
			opening = append(opening, sb.peers.connect(j, node, r.GetNode().GetAddress(), 0))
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

// onSpreadConnected schedules the tasks that have waited for the first attempt to connect.
func (sb *spillback) onSpreadConnected(j *job) {
	first := !j.spillback.spread.ready
	j.spillback.spread = spreadState{ready: true, next: sb.loop.now() + int64(spreadRefresh)}
	if j.Ended() || !first {
		return
	}
	for _, t := range j.sortedTemplates() {
		if t.routing.spread {
			sb.reclassify(t)
		}
	}
}

// forwardBySpread forwards a runnable task if it is a peer's turn, and reports whether it did.
func (sb *spillback) forwardBySpread(t *task) bool {
	j := t.tmpl.job
	sb.connectForSpread(j)
	if t.Missing() > 0 || t.ArgFailed || len(j.links) == 0 {
		return false
	}
	t.tmpl.routing.spreadTurn = (t.tmpl.routing.spreadTurn + 1) % (len(j.links) + 1)
	if t.tmpl.routing.spreadTurn == 0 {
		return false
	}
	l := j.links[t.tmpl.routing.spreadTurn-1]
	if l.session == nil || l.draining || sb.capacityAt(l, t.tmpl) == 0 && !l.capacity[t.tmpl].unreported() {
		return false
	}
	sb.lifecycle.ForwardedDirectly(&t.Task, &l.Executor, sb.loop.now())
	l.useCapacity(t.tmpl)
	sb.peering.forward(sb, l, t)
	return true
}

// unreported reports whether the peer has not sent a capacity report yet, and may get another task without one.
func (p *remoteCapacity) unreported() bool {
	return !p.reported && !p.declined && p.taken < spreadAhead
}
