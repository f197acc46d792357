package jobs

import (
	"bytes"
	"context"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/httproute"
	"github.com/mobula-dev/mobula/internal/keystore"
	"github.com/mobula-dev/mobula/internal/lease"
	"github.com/mobula-dev/mobula/services/jobs/submission"
)

// hasExited reports whether the process of a supervisor is known to have exited. A failed call does not show that,
// because the supervisor may run on the other side of a partition. There are three proofs:
//
//   - The control plane has declared the supervisor's node dead.
//   - That node answers, and has no such worker.
//   - That node has recorded the actor's death. Or another node has recorded a kill more than a lease ago, so that the
//     supervisor's node has either got the kill or has lost its lease.
func hasExited(ctx context.Context, host httproute.Host, sup submission.Supervisor) bool {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	node, err := getNode(ctx, host.Control, sup.Host.Node)
	if err == nil && !isAlive(sup.Host, node) {
		return true
	}
	runs, answered := findWorker(ctx, host, sup)
	if answered && !runs {
		return true
	}
	found, err := keystore.GetRecord(ctx, host.Control,
		&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_ACTORS, Id: fromHex(sup.Actor)})
	if err != nil || found.GetActor().GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_DEAD {
		return false
	}
	if runs || found.GetActor().GetCause().GetKind() == mobulav1.CauseKind_CAUSE_KIND_NODE_LOST {
		// The actor was marked dead with its creator before its own node had recorded it. No owner can find it any
		// more.
		_ = killSupervisor(ctx, host, fromHex(sup.Actor)) // The caller tries again.
		return false
	}
	byHost := bytes.Equal(found.GetActor().GetCause().GetNode().GetNodeId(), fromHex(sup.Host.Node))
	return byHost || time.Since(time.Unix(0, found.GetActor().GetEndedUnixNs())) > leaseOf(node)+lease.Margin
}

// leaseOf returns the lease in the record of a node, which may be nil.
func leaseOf(node *mobulav1.NodeRecord) time.Duration {
	for _, l := range node.GetLabels() {
		if d, err := lease.Parse(l.GetValue()); l.GetName() == lease.Label && err == nil {
			return d
		}
	}
	return lease.Default
}

// findWorker asks a supervisor's node whether the supervisor's process runs.
func findWorker(ctx context.Context, host httproute.Host, sup submission.Supervisor) (runs, answered bool) {
	q, node := &mobulav1.ListWorkersRequest{JobId: fromHex(sup.Job)}, fromHex(sup.Host.Node)
	if sup.Host != ownerOf(host.Ref) {
		q.Scope = mobulav1.Scope_SCOPE_CLUSTER
	}
	list, err := mobulav1.NewNodeServiceClient(host.Conn).ListWorkers(ctx, q)
	runs = slices.ContainsFunc(list.GetWorkers(), func(w *mobulav1.WorkerInfo) bool {
		return int(w.GetPid()) == sup.PID && w.GetEndedUnixNs() == 0
	})
	missing := slices.ContainsFunc(list.GetCoverage().GetMissing(), func(m *mobulav1.MissingNode) bool {
		return len(m.GetNodeId()) == 0 || bytes.Equal(m.GetNodeId(), node)
	})
	return runs, err == nil && !missing
}

// killSupervisor asks the node of a supervisor to kill it.
func killSupervisor(ctx context.Context, host httproute.Host, actor []byte) error {
	_, err := mobulav1.NewInspectServiceClient(host.Conn).Stop(ctx,
		&mobulav1.StopRequest{ActorId: actor, Requester: "the Jobs API"})
	if status.Code(err) == codes.NotFound {
		return nil
	}
	return err
}
