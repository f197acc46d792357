package forward

import (
	"context"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// With the SPREAD strategy, tasks go to this node and the job's peers in round-robin order. The first tasks wait until
// the job is connected to all nodes.

const (
	// spreadNodes is the maximum number of peers over which a job's tasks are spread.
	spreadNodes = 64
	// spreadRefresh is how often a job looks for nodes that have joined.
	spreadRefresh = 2 * time.Second
	// spreadAhead is how many tasks a peer gets before its first capacity report.
	spreadAhead = 4
)

// spreadState is the progress of connecting a job to all nodes.
type spreadState struct {
	ready    bool // the first attempt is over
	inFlight bool
	next     int64 // the earliest time of the next attempt
}

// AwaitsSpread starts to connect a job to all nodes and returns true, unless its first such attempt is over.
func (sb *Spillback) AwaitsSpread(j *kernel.Job) bool {
	if spillbackOf(j).spread.ready {
		return false
	}
	sb.ConnectForSpread(j)
	return true
}

// ConnectForSpread starts to connect a job to all nodes, unless that was done recently.
func (sb *Spillback) ConnectForSpread(j *kernel.Job) {
	spread := &spillbackOf(j).spread
	if spread.inFlight || sb.Loop.Now() < spread.next {
		return
	}
	spread.inFlight = true
	started := sb.Loop.GoBackground(func() {
		ctx, cancel := context.WithTimeout(sb.Ctx, sb.Limits.Spread)
		defer cancel()
		sb.ConnectAll(ctx, j)
		sb.Loop.Locked(func() { sb.onSpreadConnected(j) })
	})
	if !started {
		spread.inFlight = false
	}
}

// ConnectAll opens links to all live nodes, and waits for them. It is called without the node's lock.
func (sb *Spillback) ConnectAll(ctx context.Context, j *kernel.Job) {
	resp, err := sb.Config.ControlPlane.ListRecords(ctx,
		&mobulav1.ListRecordsRequest{Prefix: &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NODES}})
	if err != nil {
		sb.Log.Debug("cannot list the nodes for the SPREAD strategy", "error", err)
		return
	}
	var opening []*kernel.Link
	sb.Loop.Locked(func() {
		for _, r := range resp.GetRecords() {
			node, err := id.FromBytes[id.Node](r.GetNode().GetRef().GetNodeId())
			if err != nil || node == sb.ID || r.GetNode().GetStatus() != mobulav1.NodeStatus_NODE_STATUS_ALIVE ||
				j.Ended() || len(j.Links) >= spreadNodes ||
				slices.ContainsFunc(j.Links, func(l *kernel.Link) bool { return l.Node == node }) {
				continue
			}
			opening = append(opening, sb.peers.Connect(j, node, r.GetNode().GetAddress()))
		}
	})
	for _, l := range opening {
		select {
		case <-peers.Opened(l):
		case <-ctx.Done():
			return
		}
	}
}

// onSpreadConnected schedules the tasks that have waited for the first attempt to connect.
func (sb *Spillback) onSpreadConnected(j *kernel.Job) {
	spread := &spillbackOf(j).spread
	first := !spread.ready
	*spread = spreadState{ready: true, next: sb.Loop.Now() + int64(spreadRefresh)}
	if j.Ended() || !first {
		return
	}
	for _, t := range j.SortedTemplates() {
		if t.Routing.Spread {
			sb.reclassify(t)
		}
	}
}

// forwardBySpread forwards a runnable task if it is a peer's turn, and reports whether it did.
func (sb *Spillback) forwardBySpread(t *kernel.Task) bool {
	j := t.Template.Job
	sb.ConnectForSpread(j)
	if t.Missing() > 0 || t.ArgFailed || len(j.Links) == 0 {
		return false
	}
	search := searchOf(t.Template)
	search.spreadTurn = (search.spreadTurn + 1) % (len(j.Links) + 1)
	if search.spreadTurn == 0 {
		return false
	}
	l := j.Links[search.spreadTurn-1]
	if l.Session == nil || l.Draining ||
		sb.rooms.capacityAt(l, t.Template) == 0 && !forwardingOf(l).unreported(t.Template) || !sb.silence.mayUse(l) {
		return false
	}
	sb.Lifecycle.ForwardedDirectly(&t.Task, &l.Executor, sb.Loop.Now())
	forwardingOf(l).useCapacity(t.Template)
	sb.Forward(l, t)
	return true
}

// unreported reports whether the peer has not sent a capacity report yet, and may get another task without one.
func (fw *forwarding) unreported(t *kernel.Template) bool {
	p := fw.capacity[t]
	return !p.reported && !p.declined && p.taken < spreadAhead && (fw.unrepeatable == 0 || !runsAtMostOnce(t))
}
