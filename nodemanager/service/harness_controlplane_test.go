package service

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// control is a fake control plane. It keeps actor names, keys and the commands in their order.
type control struct {
	dead                               bool // the node was declared dead, so it can no longer change lineage
	mobulav1.ControlPlaneServiceClient      // calls that the node does not make panic
	effects                            chan *mobulav1.Effect
	others                             []id.Node          // nodes that have free capacity
	alone                              map[string]id.Node // the only node that has each of these resources
	deaths                             chan id.Node
	lineage                            *sync.Map   // of *mobulav1.LineageRecord; nodes may share it
	jobs                               *jobRecords // nil, or shared by nodes
	groups                             *groupTable // nodes may share it

	mu       sync.Mutex // guards the fields below
	commands []*mobulav1.Command
	names    map[string]*mobulav1.ActorRecord
	actors   map[string]*mobulav1.ActorRecord
	keys     map[string]*mobulav1.KeyRecord
	full     bool // only the reserve has room for keys
	servers  []*mobulav1.Record
	ended    map[string]bool // jobs
	gate     chan struct{}   // calls are answered when it is closed; nil: at once

	reserveFull bool          // with full: the reserve has no room either
	commandGate chan struct{} // like gate, but only for commands
}

func newControl() *control {
	return &control{
		effects: make(chan *mobulav1.Effect, 16),
		deaths:  make(chan id.Node, 1),
		names:   make(map[string]*mobulav1.ActorRecord),
		actors:  make(map[string]*mobulav1.ActorRecord),
		keys:    make(map[string]*mobulav1.KeyRecord),
		ended:   make(map[string]bool),
		lineage: new(sync.Map),
		groups:  newGroupTable(),
	}
}

// locked calls f while the control plane handles no call.
func (c *control) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

// hold makes calls wait until the returned function is called.
func (c *control) hold() (release func()) { return c.holdAt(&c.gate) }

// holdCommands is like hold, but reads are still answered.
func (c *control) holdCommands() (release func()) { return c.holdAt(&c.commandGate) }

func (c *control) holdAt(field *chan struct{}) (release func()) {
	gate := make(chan struct{})
	c.locked(func() { *field = gate })
	return sync.OnceFunc(func() {
		c.locked(func() { *field = nil })
		close(gate)
		settle()
	})
}

func (c *control) pass(ctx context.Context) error {
	c.mu.Lock()
	gate := c.gate
	c.mu.Unlock()
	return passGate(ctx, gate)
}

func passGate(ctx context.Context, gate chan struct{}) error {
	if gate == nil {
		return ctx.Err()
	}
	select {
	case <-gate:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// ApplyCommands implements mobulav1.ControlPlaneServiceClient.
func (c *control) ApplyCommands(
	ctx context.Context, r *mobulav1.ApplyCommandsRequest, _ ...grpc.CallOption,
) (*mobulav1.ApplyCommandsResponse, error) {
	var gate chan struct{}
	c.locked(func() { gate = c.commandGate })
	if err := passGate(ctx, gate); err != nil {
		return nil, err
	}
	if err := c.pass(ctx); err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	result := new(mobulav1.BatchResult)
	for _, command := range r.GetBatch().GetCommands() {
		c.commands = append(c.commands, command)
		c.jobs.apply(command)
		result.Results = append(result.Results, c.apply(command))
	}
	return &mobulav1.ApplyCommandsResponse{Result: result}, nil
}

func (c *control) apply(command *mobulav1.Command) *mobulav1.CommandResult {
	if result := c.groups.apply(command); result != nil {
		return result
	}
	ok := &mobulav1.CommandResult{Code: mobulav1.ResultCode_RESULT_CODE_OK}
	if c.dead && (command.GetPutLineage() != nil || command.GetDeleteLineage() != nil ||
		command.GetInheritActor() != nil) {
		return &mobulav1.CommandResult{Code: mobulav1.ResultCode_RESULT_CODE_ENDED}
	}
	switch k := command.GetKind().(type) {
	case *mobulav1.Command_CreateActor:
		return c.createActor(k.CreateActor, ok)
	case *mobulav1.Command_MarkActorDead:
		if k.MarkActorDead.GetNoRestart() {
			c.endActor(string(k.MarkActorDead.GetActorId()))
		}
	case *mobulav1.Command_FinishJob:
		c.ended[string(k.FinishJob.GetJobId())] = true
		for aid, a := range c.actors {
			if string(a.GetJobId()) == string(k.FinishJob.GetJobId()) && !outlivesDriver(a) {
				c.endActor(aid)
			}
		}
	case *mobulav1.Command_InheritActor:
		return c.inheritActor(k.InheritActor, ok)
	case *mobulav1.Command_PutLineage:
		for _, r := range k.PutLineage.GetRecords() {
			c.lineage.LoadOrStore(string(r.GetTaskId()), r)
		}
	case *mobulav1.Command_DeleteLineage:
		for key := range slices.Chunk(k.DeleteLineage.GetTaskIds(), id.TaskSize) {
			c.lineage.Delete(string(key))
		}
	case *mobulav1.Command_PutKey:
		return c.putKey(k.PutKey, ok)
	}
	return ok
}

func (c *control) createActor(m *mobulav1.CreateActor, ok *mobulav1.CommandResult) *mobulav1.CommandResult {
	if c.ended[string(m.GetJobId())] && !m.GetDetached() && !m.GetOutlivesDriver() {
		return &mobulav1.CommandResult{Code: mobulav1.ResultCode_RESULT_CODE_ENDED}
	}
	a := &mobulav1.ActorRecord{
		ActorId:        m.GetActorId(),
		JobId:          m.GetJobId(),
		Name:           m.GetName(),
		Namespace:      m.GetNamespace(),
		Class:          m.GetClass(),
		Detached:       m.GetDetached(),
		OutlivesDriver: m.GetOutlivesDriver(),
	}
	if m.GetName() != "" {
		name := m.GetNamespace() + "\x00" + m.GetName()
		if there := c.names[name]; there != nil && there.GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_DEAD {
			if !m.GetGetIfExists() {
				return &mobulav1.CommandResult{
					Code: mobulav1.ResultCode_RESULT_CODE_ALREADY_EXISTS, ActorId: there.GetActorId(),
				}
			}
			ok.Existed, ok.ActorId = true, there.GetActorId()
			return ok
		}
		c.names[name] = a
	}
	c.actors[string(m.GetActorId())] = a
	return ok
}

// lostActors has the records of the actors that a test has lost with their nodes. All nodes share it, and ids are
// unique.
var lostActors sync.Map

// loseActor records that a restartable actor has died with a node.
func loseActor(aid id.Actor, with *world) {
	lostActors.Store(aid, &mobulav1.ActorRecord{
		ActorId:     aid[:],
		Status:      mobulav1.ActorStatus_ACTOR_STATUS_DEAD,
		MaxRestarts: 1,
		Node:        with.n.nodeRef(),
		Home:        with.n.nodeRef(),
		Cause:       &mobulav1.Cause{Kind: mobulav1.CauseKind_CAUSE_KIND_NODE_LOST},
	})
}

func lostActor(aid []byte) *mobulav1.ActorRecord {
	found, _ := lostActors.Load(id.Actor(aid))
	r, _ := found.(*mobulav1.ActorRecord)
	return r
}

func (*control) inheritActor(m *mobulav1.InheritActor, ok *mobulav1.CommandResult) *mobulav1.CommandResult {
	ok.Incarnation = 2
	next := &mobulav1.ActorRecord{
		ActorId:     m.GetActorId(),
		Status:      mobulav1.ActorStatus_ACTOR_STATUS_RESTARTING,
		Node:        m.GetNode(),
		Home:        m.GetNode(),
		Incarnation: 2,
	}
	if r := lostActor(m.GetActorId()); r != nil &&
		(!isLost(r) || !lostActors.CompareAndSwap(id.Actor(m.GetActorId()), r, next)) {
		return &mobulav1.CommandResult{Code: mobulav1.ResultCode_RESULT_CODE_CONFLICT}
	}
	return ok
}

func (c *control) endActor(aid string) {
	if a := c.actors[aid]; a != nil {
		a.Status = mobulav1.ActorStatus_ACTOR_STATUS_DEAD
	}
}

func (c *control) putKey(m *mobulav1.PutKey, ok *mobulav1.CommandResult) *mobulav1.CommandResult {
	key := m.GetNamespace() + "\x00" + m.GetKey()
	if c.full && (c.reserveFull || !m.GetUseReserve()) {
		return &mobulav1.CommandResult{
			Code: mobulav1.ResultCode_RESULT_CODE_LIMIT_EXCEEDED, Message: "there is no room",
		}
	}
	if c.keys[key] != nil && m.GetCondition() == mobulav1.PutKey_CONDITION_ABSENT {
		return &mobulav1.CommandResult{Code: mobulav1.ResultCode_RESULT_CODE_ALREADY_EXISTS}
	}
	if m.GetCondition() == mobulav1.PutKey_CONDITION_VERSION && m.GetVersion() != c.keys[key].GetVersion() {
		return &mobulav1.CommandResult{Code: mobulav1.ResultCode_RESULT_CODE_CONFLICT}
	}
	ok.Version = c.keys[key].GetVersion() + 1
	c.keys[key] = &mobulav1.KeyRecord{
		Namespace: m.GetNamespace(), Key: m.GetKey(), Value: m.GetValue(), Version: ok.GetVersion(),
	}
	return ok
}

// GetRecords implements mobulav1.ControlPlaneServiceClient.
func (c *control) GetRecords(
	ctx context.Context, r *mobulav1.GetRecordsRequest, _ ...grpc.CallOption,
) (*mobulav1.GetRecordsResponse, error) {
	if err := c.pass(ctx); err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	resp := new(mobulav1.GetRecordsResponse)
	for _, k := range r.GetKeys() {
		record := new(mobulav1.Record)
		name := k.GetNamespace() + "\x00" + k.GetName()
		if k.GetTable() == mobulav1.Table_TABLE_NAMES && c.names[name] != nil {
			a := c.names[name]
			record.Kind = &mobulav1.Record_Name{
				Name: &mobulav1.NameRecord{
					Name: k.GetName(), Namespace: k.GetNamespace(), ActorId: a.GetActorId(), Actor: proto.CloneOf(a),
				},
			}
		}
		if k.GetTable() == mobulav1.Table_TABLE_NODES && slices.Contains(c.others, id.Node(k.GetId())) {
			record = nodeRecord(id.Node(k.GetId()))
		}
		if job := c.jobs.get(k.GetId()); k.GetTable() == mobulav1.Table_TABLE_JOBS && job != nil {
			record.Kind = &mobulav1.Record_Job{Job: job}
		}
		if k.GetTable() == mobulav1.Table_TABLE_ACTORS && lostActor(k.GetId()) != nil {
			record.Kind = &mobulav1.Record_Actor{Actor: lostActor(k.GetId())}
		}
		found, _ := c.lineage.Load(string(k.GetId()))
		if r, ok := found.(*mobulav1.LineageRecord); ok {
			record.Kind = &mobulav1.Record_Lineage{Lineage: r}
		}
		if k.GetTable() == mobulav1.Table_TABLE_KEYS && c.keys[name] != nil {
			record.Kind = &mobulav1.Record_Key{Key: c.keys[name]}
		}
		if k.GetTable() == mobulav1.Table_TABLE_GROUPS {
			record = c.groups.get(k)
		}
		resp.Records = append(resp.Records, record)
	}
	return resp, nil
}

func nodeRecord(node id.Node) *mobulav1.Record {
	return &mobulav1.Record{Kind: &mobulav1.Record_Node{Node: &mobulav1.NodeRecord{
		Ref: &mobulav1.NodeRef{NodeId: node[:], Epoch: 1}, Status: mobulav1.NodeStatus_NODE_STATUS_ALIVE,
	}}}
}

// ListRecords implements mobulav1.ControlPlaneServiceClient.
func (c *control) ListRecords(
	ctx context.Context, r *mobulav1.ListRecordsRequest, _ ...grpc.CallOption,
) (*mobulav1.ListRecordsResponse, error) {
	if err := c.pass(ctx); err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	resp := new(mobulav1.ListRecordsResponse)
	if r.GetPrefix().GetTable() == mobulav1.Table_TABLE_NODES {
		for _, node := range c.others {
			resp.Records = append(resp.Records, nodeRecord(node))
		}
		resp.Records = append(resp.Records, c.servers...)
		return resp, nil
	}
	if r.GetPrefix().GetTable() == mobulav1.Table_TABLE_GROUPS {
		resp.Records, _ = c.groups.all()
		return resp, nil
	}
	if r.GetPrefix().GetTable() == mobulav1.Table_TABLE_NAMES {
		for _, a := range c.names {
			resp.Records = append(resp.Records, &mobulav1.Record{Kind: &mobulav1.Record_Name{Name: &mobulav1.NameRecord{
				Name: a.GetName(), Namespace: a.GetNamespace(), ActorId: a.GetActorId(), Actor: proto.CloneOf(a),
			}}})
		}
		return resp, nil
	}
	for name, k := range c.keys {
		if strings.HasPrefix(name, r.GetPrefix().GetNamespace()+"\x00"+r.GetPrefix().GetName()) {
			resp.Records = append(resp.Records, &mobulav1.Record{Kind: &mobulav1.Record_Key{Key: k}})
		}
	}
	slices.SortFunc(resp.Records, func(a, b *mobulav1.Record) int {
		return strings.Compare(a.GetKey().GetKey(), b.GetKey().GetKey())
	})
	return resp, nil
}

// effectStream is the stream of a control plane's effects.
type effectStream struct {
	grpc.ClientStream
	ctx context.Context
	c   *control
}

// Recv returns the next effect.
func (s *effectStream) Recv() (*mobulav1.WatchEffectsResponse, error) {
	select {
	case e := <-s.c.effects:
		return &mobulav1.WatchEffectsResponse{Effects: []*mobulav1.Effect{e}}, nil
	case <-s.ctx.Done():
		return nil, errors.New("the stream has ended")
	}
}

// WatchEffects implements mobulav1.ControlPlaneServiceClient.
func (c *control) WatchEffects(
	ctx context.Context, _ *mobulav1.WatchEffectsRequest, _ ...grpc.CallOption,
) (grpc.ServerStreamingClient[mobulav1.WatchEffectsResponse], error) {
	return &effectStream{ctx: ctx, c: c}, nil
}

// deathStream is the stream of nodes that are declared dead.
type deathStream struct {
	grpc.ClientStream
	ctx context.Context
	c   *control
}

// Recv returns the next one.
func (s *deathStream) Recv() (*mobulav1.WatchRecordsResponse, error) {
	select {
	case node := <-s.c.deaths:
		record := &mobulav1.NodeRecord{
			Ref:    &mobulav1.NodeRef{NodeId: node[:], Epoch: 1},
			Status: mobulav1.NodeStatus_NODE_STATUS_DEAD,
			Cause:  &mobulav1.Cause{Message: "silence"},
		}
		event := &mobulav1.RecordEvent{
			Key: &mobulav1.RecordKey{Id: node[:]}, Record: &mobulav1.Record{Kind: &mobulav1.Record_Node{Node: record}},
		}
		return &mobulav1.WatchRecordsResponse{Events: []*mobulav1.RecordEvent{event}, Synced: true}, nil
	case <-s.ctx.Done():
		return nil, errors.New("the stream has ended")
	}
}

// WatchRecords implements mobulav1.ControlPlaneServiceClient. Only the watches of the nodes, of groups and of shared
// jobs get events.
func (c *control) WatchRecords(
	ctx context.Context, r *mobulav1.WatchRecordsRequest, _ ...grpc.CallOption,
) (grpc.ServerStreamingClient[mobulav1.WatchRecordsResponse], error) {
	var jobs *jobRecords
	if c.locked(func() { jobs = c.jobs }); r.GetPrefix().GetTable() == mobulav1.Table_TABLE_JOBS && jobs != nil {
		return &jobStream{ctx: ctx, records: jobs}, nil
	}
	if r.GetPrefix().GetTable() == mobulav1.Table_TABLE_GROUPS {
		return &groupStream{ctx: ctx, table: c.groups}, nil
	}
	if r.GetPrefix().GetTable() != mobulav1.Table_TABLE_NODES {
		return &deathStream{ctx: ctx, c: new(control)}, nil
	}
	return &deathStream{ctx: ctx, c: c}, nil
}

// GetLoads implements mobulav1.ControlPlaneServiceClient. No node has sent a heartbeat.
func (*control) GetLoads(
	context.Context, *mobulav1.GetLoadsRequest, ...grpc.CallOption,
) (*mobulav1.GetLoadsResponse, error) {
	return new(mobulav1.GetLoadsResponse), nil
}
