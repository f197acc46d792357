package autoscaler

import (
	"context"
	"encoding/hex"
	"fmt"
	"math"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	clusterv1 "github.com/mobula-dev/mobula/gen/mobula/cluster/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/services/autoscaler/decision"
)

const (
	// The labels by which the autoscaler knows a node.
	instanceLabel, groupLabel, roleLabel = "mobula.dev/instance", "ray.io/node-group", "mobula.dev/role"
	// callTimeout limits a call to the cluster, with its connection.
	callTimeout = 15 * time.Second
	// connectionLife is how long a connection gets new calls. A head closes a connection with the shared secret after
	// half a minute.
	connectionLife = 10 * time.Second
	// nodesMax is the most nodes that a cluster lists.
	nodesMax = 10_000
	// movableBytes is how many bytes of objects an idle node may store. A drain moves them to the nodes that need them,
	// so removing the nodes that hold a large dataset would send all of it to the driver's node.
	movableBytes = 100 << 20 // limits.md: idleNodeBytes
	// drainReasonMax is the most bytes that the reason for a drain may have.
	drainReasonMax = 256
)

// Client is a connection to a node of the cluster.
type Client interface {
	Conn() grpc.ClientConnInterface
	Close() error
}

// Dial connects to a node of the cluster.
type Dial func(context.Context) (Client, error)

// link keeps a connection to the cluster, and replaces it when it is old or has failed. It is safe for concurrent use.
type link struct {
	dial Dial

	mu      sync.RWMutex // held for reading during a call, and for writing while client is replaced
	client  Client       // nil if there is none
	expires time.Time
}

// call calls a function with a connection and a time limit.
func (l *link) call(ctx context.Context, use func(context.Context, grpc.ClientConnInterface) error) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	l.mu.RLock()
	for l.client == nil || !time.Now().Before(l.expires) {
		l.mu.RUnlock()
		if err := l.connect(ctx); err != nil {
			return err
		}
		l.mu.RLock()
	}
	defer l.mu.RUnlock()
	return use(ctx, l.client.Conn())
}

func (l *link) connect(ctx context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.client != nil {
		if time.Now().Before(l.expires) {
			return nil
		}
		_, l.client = l.client.Close(), nil // No call is under way.
	}
	client, err := l.dial(ctx)
	if err == nil {
		l.client, l.expires = client, time.Now().Add(connectionLife)
	}
	return err
}

// close closes the connection. A later call opens another.
func (l *link) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.client != nil {
		_, l.client = l.client.Close(), nil // No call is under way.
	}
}

// observe returns the cluster's part of an observation, and the problems that do not prevent a decision.
//
// It reads the nodes before the demand. Work that starts in between is then missing from both. In the other order it
// would count twice, and cause a launch. With identify, it also returns the id of the cluster, which a holder of the
// shared secret may not read.
func (l *link) observe(
	ctx context.Context, identify bool,
) (o decision.Observation, cluster string, problems []string, err error) {
	err = l.call(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		if identify {
			node, err := mobulav1.NewNodeServiceClient(conn).GetStatus(ctx, new(mobulav1.GetStatusRequest))
			if err != nil {
				return fmt.Errorf("identify the cluster: %w", err)
			}
			cluster = hex.EncodeToString(node.GetClusterId())
		}
		if o.Nodes, err = liveNodes(ctx, conn); err != nil {
			return fmt.Errorf("list the nodes: %w", err)
		}
		waiting, err := mobulav1.NewActivityServiceClient(conn).GetWaiting(ctx,
			&mobulav1.GetWaitingRequest{Scope: mobulav1.Scope_SCOPE_CLUSTER})
		if err != nil {
			return fmt.Errorf("list the waiting work: %w", err)
		}
		o.Demands = demandsOf(waiting.GetDemands(), waiting.GetUnixNs())
		request, err := clusterv1.NewAutoscalerServiceClient(conn).GetResourceRequest(ctx,
			new(clusterv1.GetResourceRequestRequest))
		if status.Code(err) == codes.DataLoss {
			problems = append(problems, status.Convert(err).Message())
		} else if err != nil {
			return fmt.Errorf("read the request for resources: %w", err)
		}
		o.Demands = append(o.Demands, demandsOf(request.GetDemands(), waiting.GetUnixNs())...)
		for _, b := range request.GetRequest().GetBundles() {
			o.Requests = append(o.Requests, decision.Demand{
				Count: countOf(b), Resources: b.GetResources(), Selector: b.GetLabelSelector(),
			})
		}
		return nil
	})
	if err != nil {
		l.close()
	}
	return o, cluster, problems, err
}

func liveNodes(ctx context.Context, conn grpc.ClientConnInterface) (nodes []decision.Node, err error) {
	r := &mobulav1.ListNodesRequest{Limit: nodesMax, Scope: mobulav1.Scope_SCOPE_CLUSTER, WithoutClocks: true}
	for {
		page, err := mobulav1.NewNodeServiceClient(conn).ListNodes(ctx, r)
		if err != nil {
			return nil, err
		}
		for _, n := range page.GetNodes() {
			if n.GetRecord().GetStatus() != mobulav1.NodeStatus_NODE_STATUS_DEAD {
				nodes = append(nodes, nodeOf(n))
			}
		}
		if r.PageToken = page.GetNextPageToken(); len(r.PageToken) == 0 || len(nodes) >= nodesMax {
			return nodes, nil
		}
	}
}

func nodeOf(info *mobulav1.NodeInfo) decision.Node {
	record, store := info.GetRecord(), info.GetStore()
	id := hex.EncodeToString(record.GetRef().GetNodeId())
	n := decision.Node{
		ID:       id,
		Total:    make(decision.Resources),
		Free:     make(decision.Resources),
		Labels:   map[string]string{"mobula.dev/node-id": id, "ray.io/node-id": id},
		Busy:     info.GetBusy() || store.GetObjectBytes()+store.GetDiskBytes() > movableBytes,
		Attempts: info.GetAttempts(),
		Draining: record.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DRAINING,
	}
	for _, r := range info.GetResources() {
		n.Total[r.GetName()], n.Free[r.GetName()] = r.GetTotal(), r.GetFree()
	}
	for _, l := range record.GetLabels() {
		n.Labels[l.GetName()] = l.GetValue()
	}
	// A node that has not answered may have a driver.
	n.Instance, n.Protected = n.Labels[instanceLabel],
		info.Busy == nil || info.GetDrivers() > 0 || n.Labels[roleLabel] == "head"
	return n
}

func demandsOf(rows []*mobulav1.Demand, now int64) (demands []decision.Demand) {
	for _, row := range rows {
		d := decision.Demand{
			Count:     countOf(row),
			Strategy:  strategyOf(row.GetStrategy()),
			Resources: row.GetResources(),
			Selector:  row.GetLabelSelector(),
			Fallbacks: row.GetFallbackStrategy(),
			Node:      hex.EncodeToString(row.GetNodeId()),
		}
		if row.GetSinceUnixNs() != 0 {
			d.Waited = now - row.GetSinceUnixNs()
		}
		for _, b := range row.GetBundles() {
			d.Bundles = append(d.Bundles, decision.Bundle{
				Resources: b.GetResources(), Count: countOf(b), Selector: b.GetLabelSelector(),
			})
		}
		// Otherwise the nodes of the group are reserving its bundles.
		if d.Strategy == decision.Single || len(d.Bundles) > 0 {
			demands = append(demands, d)
		}
	}
	return demands
}

func countOf(d *mobulav1.Demand) int { return int(min(d.GetCount(), math.MaxInt32)) }

func strategyOf(s mobulav1.PlacementGroupStrategy) decision.Strategy {
	switch s {
	case mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_UNSPECIFIED:
		return decision.Single
	case mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_PACK:
		return decision.StrictPack
	case mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD:
		return decision.StrictSpread
	default:
		return decision.Anywhere
	}
}

// drain drains a node, and returns what it still holds.
func (l *link) drain(ctx context.Context, r decision.Removal) (held []string, err error) {
	node, err := hex.DecodeString(r.Node)
	if err != nil {
		return nil, err
	}
	err = l.call(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		reason := shorten("the autoscaler removes it, because "+r.Reason, drainReasonMax)
		resp, err := mobulav1.NewNodeServiceClient(conn).Drain(ctx,
			&mobulav1.DrainRequest{NodeId: node, Reason: reason})
		held = resp.GetHeld()
		return err
	})
	return held, err
}
