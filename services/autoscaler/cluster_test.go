package autoscaler

import (
	"context"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	clusterv1 "github.com/mobula-dev/mobula/gen/mobula/cluster/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/services/autoscaler/decision"
)

const fakeToken = "the-secret-token"

// fakeCluster answers the calls of an autoscaler from its fields.
type fakeCluster struct {
	grpc.ClientConnInterface

	mu          sync.Mutex // guards the fields below
	down        bool
	nodes       []*mobulav1.NodeInfo
	demands     []*mobulav1.Demand
	held        []string // by each node that is drained
	mute        bool     // the answer to a drain is lost
	unconfirmed bool     // a drained node waits for its peers, although it holds nothing
	status      *mobulav1.AutoscalerStatus
}

func (c *fakeCluster) dial(context.Context) (Client, error) { return c, nil }
func (c *fakeCluster) Conn() grpc.ClientConnInterface       { return c }
func (c *fakeCluster) Close() error                         { return nil }

func (c *fakeCluster) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

// join adds an idle node with one CPU. The caller holds the lock.
func (c *fakeCluster) join(instance string) *mobulav1.NodeInfo {
	n := &mobulav1.NodeInfo{
		Record: &mobulav1.NodeRecord{
			Ref: &mobulav1.NodeRef{NodeId: []byte(instance)}, Status: mobulav1.NodeStatus_NODE_STATUS_ALIVE,
			Labels: []*mobulav1.NodeLabel{{Name: instanceLabel, Value: instance}},
		},
		Resources: []*mobulav1.ResourceUse{{Name: "CPU", Total: decision.Unit, Free: decision.Unit}}, Busy: new(false),
	}
	c.nodes = append(c.nodes, n)
	return n
}

func (c *fakeCluster) Invoke(_ context.Context, _ string, request, reply any, _ ...grpc.CallOption) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.down {
		return status.Error(codes.Unavailable, "the cluster is down")
	}
	var answer proto.Message
	switch r := request.(type) {
	case *mobulav1.ListNodesRequest:
		answer = &mobulav1.ListNodesResponse{Nodes: c.nodes}
	case *mobulav1.GetWaitingRequest:
		answer = &mobulav1.GetWaitingResponse{Demands: c.demands}
	case *mobulav1.DrainRequest:
		for _, n := range c.nodes {
			if string(n.GetRecord().GetRef().GetNodeId()) == string(r.GetNodeId()) {
				if n.Record.Status == mobulav1.NodeStatus_NODE_STATUS_DEAD {
					return status.Error(codes.NotFound, "the node is not alive")
				}
				if n.Record.Status = mobulav1.NodeStatus_NODE_STATUS_DRAINING; len(c.held) == 0 && !c.unconfirmed {
					n.Record.Status = mobulav1.NodeStatus_NODE_STATUS_DEAD
				}
			}
		}
		if c.mute {
			return status.Error(codes.Unavailable, "the node has closed the connection")
		}
		answer = &mobulav1.DrainResponse{Held: c.held}
	case *clusterv1.ReportAutoscalerRequest:
		if IsRunning(c.status) && c.status.GetId() != r.GetStatus().GetId() {
			return status.Error(codes.AlreadyExists, "the cluster has another autoscaler")
		}
		c.status = r.GetStatus()
	case *clusterv1.CreateTokenRequest:
		answer = &clusterv1.CreateTokenResponse{Token: fakeToken, Servers: []string{"head:1"}}
	}
	if into, ok := reply.(proto.Message); ok && answer != nil {
		proto.Merge(into, answer)
	}
	return nil
}
