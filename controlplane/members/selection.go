package members

import (
	"bytes"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/controlplane/placement"
	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

const (
	// nodesMax is the maximum number of nodes in a response.
	nodesMax = 100
	// tasksMax is the maximum number of tasks for which one request sets capacity aside.
	tasksMax = 1 << 20
)

// SelectNodes selects nodes with capacity for work.
func (m *Members) SelectNodes(r *mobulav1.FindRoomRequest) (*mobulav1.FindRoomResponse, error) {
	q, err := queryOf(r)
	if err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	found := m.cluster.Find(q)
	if len(found) == 0 { // A node that has just joined may not have sent a heartbeat yet.
		m.syncNodes()
		found = m.cluster.Find(q)
	}
	resp := &mobulav1.FindRoomResponse{}
	for _, c := range found {
		record := m.members[c.Node].record
		resp.Rooms = append(resp.Rooms, &mobulav1.Room{
			Ref: record.GetRef(), Address: record.GetAddress(), Hostname: record.GetHostname(), Tasks: uint32(c.Tasks),
		})
	}
	return resp, nil
}

// queryOf validates a request and converts it.
func queryOf(r *mobulav1.FindRoomRequest) (*placement.Query, error) {
	q := &placement.Query{
		Demand: r.GetDemand(), Fallbacks: r.GetFallbacks(),
		Nodes: int(min(max(r.GetNodes(), 1), nodesMax)), Tasks: int(min(max(r.GetTasks(), 1), tasksMax)),
	}
	if len(r.GetDemand()) > state.MaxLabels || len(r.GetLabels()) > state.MaxLabels ||
		len(r.GetFallbacks()) > state.MaxLabels {
		return nil, status.Errorf(codes.InvalidArgument, "more than %d resources, labels or fallbacks", state.MaxLabels)
	}
	if err := checkDemand(r.GetDemand()); err != nil {
		return nil, err
	}
	for i, text := range r.GetFallbacks() {
		if len(text) > state.MaxLabels*2*state.MaxName {
			return nil, status.Errorf(codes.InvalidArgument, "fallback %d has %d bytes", i, len(text))
		}
	}
	if len(r.GetLabels()) > 0 {
		q.Conditions = make(map[string]string, len(r.GetLabels()))
		for _, l := range r.GetLabels() {
			if len(l.GetName()) > state.MaxName || len(l.GetValue()) > state.MaxMessage {
				return nil, status.Errorf(codes.InvalidArgument,
					"a condition on labels is longer than %d bytes", state.MaxMessage)
			}
			q.Conditions[l.GetName()] = l.GetValue()
		}
	}
	var err error
	if from := r.GetFrom().GetNodeId(); len(from) > 0 {
		if q.From, err = id.FromBytes[id.Node](from); err != nil {
			return nil, status.Errorf(codes.InvalidArgument, "from: %v", err)
		}
	}
	if only := r.GetNodeId(); len(only) > 0 {
		if q.Only, err = id.FromBytes[id.Node](only); err != nil {
			return nil, status.Errorf(codes.InvalidArgument, "node_id: %v", err)
		}
		if bytes.Equal(only, make([]byte, len(only))) {
			return nil, status.Error(codes.InvalidArgument, "node_id is zero")
		}
	}
	return q, nil
}

// checkDemand rejects duplicate resources and negative amounts.
func checkDemand(demand []*mobulav1.Quantity) error {
	seen := make(map[string]bool, len(demand))
	for _, d := range demand {
		if d.GetUnits() < 0 || seen[d.GetName()] {
			return status.Errorf(codes.InvalidArgument, "demand for %q is negative or is given twice", d.GetName())
		}
		seen[d.GetName()] = true
	}
	return nil
}
