package cluster

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	clusterv1 "github.com/mobula-dev/mobula/gen/mobula/cluster/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/head/link"
	"github.com/mobula-dev/mobula/internal/id"
)

// Join implements mobulav1.ClusterServiceServer.
func (s *server) Join(ctx context.Context, r *mobulav1.JoinRequest) (*mobulav1.JoinResponse, error) {
	c := s.cluster
	if r.GetProtocol() != protocolVersion {
		return nil, status.Errorf(codes.FailedPrecondition, "the head speaks version %d of the protocol between nodes (mobula %s), and this node version %d (mobula %s): run the same mobula on both",
			protocolVersion, c.cfg.Build, r.GetProtocol(), r.GetBuild())
	}
	if err := c.awaitServed(ctx); err != nil {
		return nil, err
	}
	if _, err := s.checkToken(ctx, r.GetSecret()); err != nil {
		return nil, err
	}
	node, err := id.FromBytes[id.Node](r.GetRef().GetNodeId())
	if err != nil || node == (id.Node{}) {
		return nil, status.Errorf(codes.InvalidArgument, "the id of the node is missing or has not 16 bytes")
	}
	if err := s.admit(ctx, node, r.GetRef().GetEpoch()); err != nil {
		return nil, err
	}
	certificate, err := c.issue(s.authority, r.GetSigningRequest(), node, false)
	if err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "%v", err)
	}
	return &mobulav1.JoinResponse{Certificate: certificate, Authority: s.authority.Certificate().Raw, NodeId: c.id[:]}, nil
}

// admit refuses a node that runs already, or that has had the life in which it comes: its directory is a copy then.
func (s *server) admit(ctx context.Context, node id.Node, epoch uint64) error {
	runs := node == s.cluster.id || s.staysConnected(ctx, node)
	last, err := s.lastLife(ctx, node, mobulav1.Consistency_CONSISTENCY_LINEARIZABLE)
	const advice = `was its directory copied? Without the file "node" in it, this one is a node of its own`
	switch {
	case err != nil:
		return err
	case runs || lives(last) && s.cluster.runsAt(ctx, node, last.GetAddress()): // it may use another server
		return status.Errorf(codes.AlreadyExists, "node %v runs already on %s, as process %d: %s", node, last.GetHostname(), last.GetPid(), advice)
	case last != nil && last.GetRef().GetEpoch() >= epoch:
		return status.Errorf(codes.AlreadyExists, "node %v has had its life number %d before, on %s: %s", node, epoch, last.GetHostname(), advice)
	}
	return nil
}

// staysConnected reports whether a node has a connection to this one for longer than the end of its last life may be on its way.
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

// lastLife returns the record of a node, or nil.
func (s *server) lastLife(ctx context.Context, node id.Node, consistency mobulav1.Consistency) (*mobulav1.NodeRecord, error) {
	got, err := s.cluster.records.GetRecords(ctx, &mobulav1.GetRecordsRequest{
		Consistency: consistency, Keys: []*mobulav1.RecordKey{{Table: mobulav1.Table_TABLE_NODES, Id: node[:]}},
	})
	if err != nil {
		return nil, err
	}
	return got.GetRecords()[0].GetNode(), nil
}

func lives(n *mobulav1.NodeRecord) bool {
	return n != nil && n.GetStatus() != mobulav1.NodeStatus_NODE_STATUS_DEAD
}

// Renew implements mobulav1.ClusterServiceServer. It needs no majority. A node that has ended gets no more certificates: it needs a token again.
func (s *server) Renew(ctx context.Context, r *mobulav1.RenewRequest) (*mobulav1.RenewResponse, error) {
	node, _ := link.Caller(ctx)
	last, err := s.lastLife(ctx, node, mobulav1.Consistency_CONSISTENCY_STALE)
	if err != nil {
		return nil, err
	}
	if !lives(last) {
		return nil, status.Errorf(codes.PermissionDenied, "node %v is no part of the cluster", node)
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
		return nil, status.Error(codes.PermissionDenied, `the token is for members only: "mobula token create --control" makes one for servers`)
	case !s.cluster.cfg.Durable:
		return nil, status.Error(codes.FailedPrecondition, `its head keeps nothing on disk: only one that "mobula up" has started takes more servers`)
	}
	text, err := s.authority.Marshal()
	return &clusterv1.EnlistResponse{Authority: text, FirstToken: s.token.String(), Servers: s.control.Addresses()}, err
}
