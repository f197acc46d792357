package cluster

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/agent/transport"
	clusterv1 "github.com/mobula-dev/mobula/gen/mobula/cluster/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// Join implements mobulav1.ClusterServiceServer.
func (s *server) Join(ctx context.Context, r *mobulav1.JoinRequest) (*mobulav1.JoinResponse, error) {
	c := s.cluster
	if r.GetProtocol() != protocolVersion {
		return nil, status.Errorf(codes.FailedPrecondition,
			"the head uses version %d of the protocol between nodes (mobula %s), "+
				"and this node version %d (mobula %s): %s",
			protocolVersion, c.cfg.Build, r.GetProtocol(), r.GetBuild(), upgradeSteps)
	}
	if err := c.awaitServed(ctx); err != nil {
		return nil, err
	}
	if !transport.HasSecret(ctx) {
		if _, err := s.checkToken(ctx, r.GetSecret()); err != nil {
			return nil, err
		}
	}
	node, err := id.FromBytes[id.Node](r.GetRef().GetNodeId())
	if err != nil || node == (id.Node{}) {
		return nil, status.Errorf(codes.InvalidArgument, "the node id is missing or is not 16 bytes long")
	}
	if err := s.admit(ctx, node, r.GetRef().GetEpoch()); err != nil {
		return nil, err
	}
	certificate, err := c.issue(s.authority, r.GetSigningRequest(), node, false)
	if err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "%v", err)
	}
	return &mobulav1.JoinResponse{
		Certificate: certificate, Authority: s.authority.Certificate().Raw, NodeId: c.id[:],
	}, nil
}

// admit rejects a node that is already running, or whose epoch was used before. In both cases its directory is a copy.
func (s *server) admit(ctx context.Context, node id.Node, epoch uint64) error {
	connected := node != s.cluster.id && s.staysConnected(ctx, node)
	last, err := s.nodeRecord(ctx, node, mobulav1.Consistency_CONSISTENCY_LINEARIZABLE)
	const advice = `was its directory copied? Remove the file "node" from the copy to give it a new id`
	switch {
	case err != nil:
		return err
	case node == s.cluster.id || connected && last == nil ||
		isAlive(last) && s.cluster.runsAt(ctx, node, last.GetAddress()):
		// The node may be connected to another server.
		return status.Errorf(codes.AlreadyExists, "node %v is already running on %s, as process %d: %s", node,
			last.GetHostname(), last.GetPid(), advice)
	case last != nil && last.GetRef().GetEpoch() >= epoch:
		return status.Errorf(codes.AlreadyExists, "node %v has already used epoch %d, on %s: %s", node, epoch,
			last.GetHostname(), advice)
	case connected && isAlive(last):
		// The node is paused, or its machine has restarted and the connection has yet to time out.
		return status.Errorf(codes.Unavailable, "node %v is still connected from %s, as process %d: %s", node,
			last.GetHostname(), last.GetPid(), advice)
	}
	return nil
}

// staysConnected reports whether a node is still connected after lookTimeout. The connection of its previous epoch may
// take a moment to close.
func (s *server) staysConnected(ctx context.Context, node id.Node) bool {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	for s.cluster.port.Connected(node) {
		select {
		case <-time.After(lookTimeout / 50):
		case <-ctx.Done():
			return true
		}
	}
	return false
}

// nodeRecord returns the record of a node, or nil.
func (s *server) nodeRecord(
	ctx context.Context, node id.Node, consistency mobulav1.Consistency,
) (*mobulav1.NodeRecord, error) {
	got, err := s.cluster.records.GetRecords(ctx, &mobulav1.GetRecordsRequest{
		Consistency: consistency, Keys: []*mobulav1.RecordKey{{Table: mobulav1.Table_TABLE_NODES, Id: node[:]}},
	})
	if err != nil {
		return nil, err
	}
	return got.GetRecords()[0].GetNode(), nil
}

func isAlive(n *mobulav1.NodeRecord) bool {
	return n != nil && n.GetStatus() != mobulav1.NodeStatus_NODE_STATUS_DEAD
}

// Renew implements mobulav1.ClusterServiceServer. It needs no quorum. A dead node gets no more certificates and must
// join again with a token.
func (s *server) Renew(ctx context.Context, r *mobulav1.RenewRequest) (*mobulav1.RenewResponse, error) {
	node, _ := transport.Caller(ctx)
	last, err := s.nodeRecord(ctx, node, mobulav1.Consistency_CONSISTENCY_STALE)
	if err != nil {
		return nil, err
	}
	if !isAlive(last) {
		return nil, status.Errorf(codes.PermissionDenied, "node %v is not part of the cluster", node)
	}
	certificate, err := s.cluster.issue(s.authority, r.GetSigningRequest(), node, false)
	if err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "%v", err)
	}
	return &mobulav1.RenewResponse{Certificate: certificate}, nil
}

// Enlist implements clusterv1.AccessServiceServer.
func (s *server) Enlist(ctx context.Context, r *clusterv1.EnlistRequest) (*clusterv1.EnlistResponse, error) {
	switch g, err := s.checkToken(ctx, r.GetSecret()); {
	case err != nil:
		return nil, err
	case !g.Control:
		return nil, status.Error(codes.PermissionDenied,
			`the token is for members only: "mobula token create --control" creates one for servers`)
	case !s.cluster.cfg.Persistent:
		return nil, status.Error(codes.FailedPrecondition,
			`its head does not store its data on disk: only a head started by "mobula up" accepts more servers`)
	}
	text, err := s.authority.Marshal()
	return &clusterv1.EnlistResponse{Authority: text, FirstToken: s.token.String(), Servers: s.control.Addresses()}, err
}
