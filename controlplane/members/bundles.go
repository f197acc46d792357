package members

import (
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/controlplane/placement"
	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

const (
	// bundlesMax is the maximum number of bundles in a group, and of nodes in each list of a request.
	bundlesMax = state.MaxLiveNodes
	// resourcesMax is the maximum number of different resources that the bundles of a group may need.
	resourcesMax = 1024 // limits.md: groupResources
	// selectorsMax is the maximum number of different label selectors that the bundles of a group may have.
	selectorsMax = 1024
	// usageJobsMax is the maximum number of jobs for which a heartbeat says what their tasks hold of a resource.
	usageJobsMax = 16
	// silenceMax is after how long without a heartbeat a node gets no new bundles. A node sends one every second.
	silenceMax = 2 * time.Second
	// silenceCheckInterval is the least time between two searches for such nodes. A search visits every node.
	silenceCheckInterval = 100 * time.Millisecond
)

// PlaceBundles selects nodes for the bundles of a placement group.
func (m *Members) PlaceBundles(r *mobulav1.PlaceBundlesRequest) (*mobulav1.PlaceBundlesResponse, error) {
	g, err := groupOf(r)
	if err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now().UnixNano()
	g.Avoid = append(g.Avoid, m.silent()...)
	places := m.cluster.PlaceInTurn(g, now)
	if places.Never { // A node that has just joined may not have sent a heartbeat yet.
		m.syncNodes()
		places = m.cluster.PlaceInTurn(g, now)
	}
	resp := &mobulav1.PlaceBundlesResponse{Never: places.Never, Reason: places.Reason, Waits: places.Waits}
	resp.YieldRank = uint32(places.YieldRank)
	for _, who := range places.Nodes {
		record := m.members[who].record
		resp.Rooms = append(resp.Rooms,
			&mobulav1.Room{
				Ref: record.GetRef(), Address: record.GetAddress(), Hostname: record.GetHostname(), Tasks: 1,
			})
	}
	return resp, nil
}

// silence is the result of the latest search for silent nodes.
type silence struct {
	checked time.Time
	newest  time.Time // the latest heartbeat of any node at that time
	nodes   []id.Node
}

// silent returns the nodes whose last heartbeat is silenceMax older than the latest of any node. Comparing them with
// each other keeps a pause of this server from making all nodes silent. The caller holds mu.
func (m *Members) silent() []id.Node {
	s := &m.silence
	isHeard := func(who id.Node) bool {
		at := m.members[who]
		return at == nil || at.lastHeartbeat.IsZero() || s.newest.Sub(at.lastHeartbeat) <= silenceMax
	}
	if now := time.Now(); now.Sub(s.checked) >= silenceCheckInterval {
		*s = silence{checked: now, nodes: slices.Collect(maps.Keys(m.members))}
		for _, at := range m.members {
			s.newest = latest(s.newest, at.lastHeartbeat)
		}
	}
	s.nodes = slices.DeleteFunc(s.nodes, isHeard)
	return s.nodes
}

// groupOf validates a request and converts it.
func groupOf(r *mobulav1.PlaceBundlesRequest) (*placement.Group, error) {
	if n := len(r.GetBundles()); n == 0 || n > bundlesMax {
		return nil, status.Errorf(codes.InvalidArgument, "%d bundles, want 1 to %d", n, bundlesMax)
	}
	switch r.GetStrategy() {
	case mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_PACK,
		mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_SPREAD,
		mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_PACK,
		mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD:
	default:
		return nil, status.Errorf(codes.InvalidArgument, "placement strategy %d is not known", r.GetStrategy())
	}
	names := make(map[string]bool)
	for i, b := range r.GetBundles() {
		if n := len(b.GetDemand()); n > state.MaxLabels {
			return nil, status.Errorf(codes.InvalidArgument, "bundle %d needs %d resources, the limit is %d",
				i, n, state.MaxLabels)
		}
		if err := checkDemand(b.GetDemand()); err != nil {
			return nil, status.Errorf(codes.InvalidArgument, "bundle %d: %s", i, status.Convert(err).Message())
		}
		for _, d := range b.GetDemand() {
			if len(d.GetName()) > state.MaxName {
				return nil, status.Errorf(codes.InvalidArgument,
					"bundle %d needs a resource whose name is longer than %d bytes", i, state.MaxName)
			}
			names[d.GetName()] = true
		}
	}
	if len(names) > resourcesMax {
		return nil, status.Errorf(codes.InvalidArgument, "the bundles need %d different resources, the limit is %d",
			len(names), resourcesMax)
	}
	if err := checkSelectors(r.GetBundles()); err != nil {
		return nil, err
	}
	g := &placement.Group{Bundles: r.GetBundles(), Strategy: r.GetStrategy()}
	g.ID, g.Job, g.Priority, g.MayWait = string(r.GetPlacementGroupId()), string(r.GetJobId()),
		r.GetPriority(), r.GetMayWait()
	g.Damaged = r.GetDamaged()
	var err error
	if from := r.GetFrom().GetNodeId(); len(from) > 0 {
		if g.From, err = id.FromBytes[id.Node](from); err != nil {
			return nil, status.Errorf(codes.InvalidArgument, "from: %v", err)
		}
	}
	if g.Avoid, err = nodesOf("avoid", r.GetAvoid()); err != nil {
		return nil, err
	}
	if g.Taken, err = nodesOf("taken", r.GetTaken()); err != nil {
		return nil, err
	}
	if g.Kept = r.GetKept(); len(g.Kept) > 0 && len(g.Kept) != len(g.Taken) {
		return nil, status.Errorf(codes.InvalidArgument, "kept has %d bundles, but taken has %d nodes",
			len(g.Kept), len(g.Taken))
	}
	if g.Indexes = r.GetIndexes(); len(g.Indexes) > 0 && len(g.Indexes) != len(g.Bundles) {
		return nil, status.Errorf(codes.InvalidArgument, "%d indexes for %d bundles", len(g.Indexes), len(g.Bundles))
	}
	return g, nil
}

// checkSelectors applies the limits on the label selectors of a group.
func checkSelectors(bundles []*mobulav1.BundleDemand) error {
	different := make(map[string]bool)
	for i, b := range bundles {
		if n := len(b.GetLabels()); n > state.MaxLabels {
			return status.Errorf(codes.InvalidArgument, "bundle %d has %d conditions on labels, the limit is %d",
				i, n, state.MaxLabels)
		} else if n > 0 {
			different[placement.SelectorKey(b)] = true
		}
	}
	if len(different) > selectorsMax {
		return status.Errorf(codes.InvalidArgument, "the bundles have %d different label selectors, the limit is %d",
			len(different), selectorsMax)
	}
	return nil
}

// nodesOf checks a list of nodes.
func nodesOf(field string, ids [][]byte) ([]id.Node, error) {
	if len(ids) > bundlesMax {
		return nil, status.Errorf(codes.InvalidArgument, "%s has %d nodes, the limit is %d", field,
			len(ids), bundlesMax)
	}
	nodes := make([]id.Node, 0, len(ids))
	for i, b := range ids {
		node, err := id.FromBytes[id.Node](b)
		if err != nil {
			return nil, status.Errorf(codes.InvalidArgument, "%s, node %d: %v", field, i, err)
		}
		nodes = append(nodes, node)
	}
	return nodes, nil
}
