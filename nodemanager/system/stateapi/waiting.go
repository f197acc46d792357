package stateapi

import (
	"context"
	"slices"
	"sync"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/autoscaling"
	"github.com/mobula-dev/mobula/internal/labels"
	"github.com/mobula-dev/mobula/nodemanager/pure/activity"
)

// Waiting is a group of tasks that wait on one node.
type Waiting struct {
	Group *mobulav1.WaitingGroup
	// Demand is set if the tasks wait for resources that another node could offer. It has only the fields that restrict
	// where they run.
	Demand *mobulav1.Demand
	// Constraint describes a condition on the node that this node does not meet. It is empty if there is none.
	Constraint string
	// Needs is set if the reason INFEASIBLE holds only for this node. It says what another node must have to run the
	// tasks.
	Needs *mobulav1.FindRoomRequest
	// Ahead says which work of another job or priority starts first. It may be empty.
	Ahead string
}

// GetWaiting implements mobulav1.ActivityServiceServer.
func (s *activityServer) GetWaiting(
	ctx context.Context, r *mobulav1.GetWaitingRequest,
) (*mobulav1.GetWaitingResponse, error) {
	n, job, err := s.attachedWithJob(r.GetJobId())
	if err != nil {
		return nil, err
	}
	if r.GetAutoscalerOnly() {
		return &mobulav1.GetWaitingResponse{UnixNs: time.Now().UnixNano(), Autoscaler: n.autoscalerStatus(ctx)}, nil
	}
	waiting, deadlocks, err := n.Activity.Waiting(ctx, job)
	if err != nil {
		return nil, err
	}
	own := &mobulav1.GetWaitingResponse{Deadlocks: deadlocks}
	nodes := sync.OnceValues(func() ([]*mobulav1.NodeRecord, error) { return n.workingNodes(ctx) })
	for _, w := range waiting {
		if w.Needs != nil {
			w.checkAgainst(nodes())
		}
		g := w.Group
		if w.Ahead != "" {
			g.Detail = Shorten(w.Ahead + "; " + g.GetDetail())
		}
		own.Groups = append(own.Groups, g)
		if d := w.Demand; d != nil {
			d.Resources, d.Count, d.SinceUnixNs, d.Constraint = g.GetResources(), g.GetCount(),
				g.GetSinceUnixNs(), w.Constraint
			d.Infeasible = g.GetReason() == mobulav1.WaitReason_WAIT_REASON_INFEASIBLE
			own.Demands = append(own.Demands, d)
		}
	}
	shares, coverage := withPeers(ctx, n, r.GetScope(),
		own, func(ctx context.Context, c mobulav1.ActivityServiceClient) (*mobulav1.GetWaitingResponse, error) {
			return c.GetWaiting(ctx, &mobulav1.GetWaitingRequest{Scope: scopeShare, JobId: r.GetJobId()})
		})
	resp := activity.MergeWaiting(shares)
	resp.UnixNs, resp.Coverage = time.Now().UnixNano(), coverage
	if r.GetScope() == scopeCluster && job == nil {
		resp.Autoscaler = n.autoscalerStatus(ctx)
	}
	return resp, nil
}

// autoscalerStatus returns the recent report of the cluster's autoscaler, or nil. The rest of an answer must not depend
// on the control plane, so the read is stale, and a failure only leaves the report out.
func (n *Node) autoscalerStatus(ctx context.Context) *mobulav1.AutoscalerStatus {
	if !n.Peers.inCluster() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, n.Peers.timeout/4)
	defer cancel()
	s, _, err := autoscaling.ReadStatus(ctx, n.ControlPlane, mobulav1.Consistency_CONSISTENCY_STALE)
	if err != nil {
		return nil
	}
	return s
}

// workingNodes asks the control plane for the nodes that take new work.
func (n *Node) workingNodes(ctx context.Context) ([]*mobulav1.NodeRecord, error) {
	// A peer that has asked for this node's share must still get it in time.
	ctx, cancel := context.WithTimeout(ctx, n.Peers.timeout/2)
	defer cancel()
	var nodes []*mobulav1.NodeRecord
	err := n.Recorder.List(ctx, &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NODES},
		nil, func(records []*mobulav1.Record) {
			for _, record := range records {
				if node := record.GetNode(); node.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_ALIVE {
					nodes = append(nodes, node)
				}
			}
		})
	return nodes, err
}

// checkAgainst corrects the reason of tasks that this node cannot run, if another node can run them or if that is not
// known.
func (w *Waiting) checkAgainst(nodes []*mobulav1.NodeRecord, err error) {
	switch {
	case err != nil:
		w.Group.Detail += ", which this node does not offer; the control plane did not say whether another node does"
	case slices.ContainsFunc(nodes, func(node *mobulav1.NodeRecord) bool { return canRun(node, w.Needs) }):
		w.Group.Detail, w.Constraint = "waits for room on the nodes that can run it", ""
	default:
		return
	}
	w.Group.Reason = mobulav1.WaitReason_WAIT_REASON_RESOURCES
}

// canRun reports whether an idle node would meet a demand.
func canRun(node *mobulav1.NodeRecord, needs *mobulav1.FindRoomRequest) bool {
	for _, need := range needs.GetDemand() {
		if !slices.ContainsFunc(node.GetResources(), func(q *mobulav1.Quantity) bool {
			return q.GetName() == need.GetName() && q.GetUnits() >= need.GetUnits()
		}) {
			return false
		}
	}
	has := make(map[string]string, len(node.GetLabels()))
	for _, label := range node.GetLabels() {
		has[label.GetName()] = label.GetValue()
	}
	unmet := slices.ContainsFunc(needs.GetLabels(), func(l *mobulav1.NodeLabel) bool {
		return !labels.Meets(has, l.GetName(), l.GetValue())
	})
	return matches(needs.GetNodeId(), node.GetRef().GetNodeId()) &&
		(!unmet || labels.MeetsAny(has, needs.GetFallbacks()))
}
