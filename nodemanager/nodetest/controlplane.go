package nodetest

import (
	"cmp"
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

// Control is a fake control plane. It keeps actor names, keys and the commands in their order.
type Control struct {
	dead                               bool // the node was declared dead, so it can no longer change lineage
	mobulav1.ControlPlaneServiceClient      // calls that the node does not make panic
	Effects                            chan *mobulav1.Effect
	Others                             []id.Node          // nodes that have free capacity
	Alone                              map[string]id.Node // the only node that has each of these resources
	Deaths, Returns                    chan id.Node
	Lineage                            *sync.Map   // of *mobulav1.LineageRecord; nodes may share it
	Jobs                               *JobRecords // nil, or shared by nodes
	Groups                             *GroupTable // nodes may share it

	Mu       sync.Mutex // guards the fields below
	Commands []*mobulav1.Command
	Names    map[string]*mobulav1.ActorRecord
	Actors   map[string]*mobulav1.ActorRecord
	Keys     map[string]*mobulav1.KeyRecord
	Full     bool // only the reserve has room for keys
	Servers  []*mobulav1.Record
	ended    map[string]bool // jobs
	gate     chan struct{}   // calls are answered when it is closed; nil: at once

	Checkpoints     map[string]*mobulav1.CheckpointRecord // by actor
	CheckpointsFull bool                                  // no state and no answer has room

	LineageFull bool          // no lineage record has room
	reserveFull bool          // with Full: the reserve has no room either
	CommandGate chan struct{} // like gate, but only for commands
}

func newControl() *Control {
	return &Control{
		Effects: make(chan *mobulav1.Effect, 16),
		Deaths:  make(chan id.Node, 1),
		Returns: make(chan id.Node, 1),
		Names:   make(map[string]*mobulav1.ActorRecord),
		Actors:  make(map[string]*mobulav1.ActorRecord),
		Keys:    make(map[string]*mobulav1.KeyRecord),
		ended:   make(map[string]bool),
		Lineage: new(sync.Map),
		Groups:  newGroupTable(),

		Checkpoints: make(map[string]*mobulav1.CheckpointRecord),
	}
}

// Locked calls f while the control plane handles no call.
func (c *Control) Locked(f func()) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	f()
}

// Sent returns the commands that the control plane has received and that satisfy a condition.
func (c *Control) Sent(wanted func(*mobulav1.Command) bool) []*mobulav1.Command {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	return slices.DeleteFunc(slices.Clone(c.Commands), func(m *mobulav1.Command) bool { return !wanted(m) })
}

// Hold makes calls wait until the returned function is called.
func (c *Control) Hold() (release func()) { return c.holdAt(&c.gate) }

// HoldCommands is like Hold, but reads are still answered.
func (c *Control) HoldCommands() (release func()) { return c.holdAt(&c.CommandGate) }

func (c *Control) holdAt(field *chan struct{}) (release func()) {
	gate := make(chan struct{})
	c.Locked(func() { *field = gate })
	return sync.OnceFunc(func() {
		c.Locked(func() { *field = nil })
		close(gate)
		settle()
	})
}

func (c *Control) pass(ctx context.Context) error {
	c.Mu.Lock()
	gate := c.gate
	c.Mu.Unlock()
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
func (c *Control) ApplyCommands(
	ctx context.Context, r *mobulav1.ApplyCommandsRequest, _ ...grpc.CallOption,
) (*mobulav1.ApplyCommandsResponse, error) {
	var gate chan struct{}
	c.Locked(func() { gate = c.CommandGate })
	if err := passGate(ctx, gate); err != nil {
		return nil, err
	}
	if err := c.pass(ctx); err != nil {
		return nil, err
	}
	c.Mu.Lock()
	defer c.Mu.Unlock()
	result := new(mobulav1.BatchResult)
	for _, command := range r.GetBatch().GetCommands() {
		c.Commands = append(c.Commands, command)
		c.Jobs.apply(command)
		result.Results = append(result.Results, c.apply(command))
	}
	return &mobulav1.ApplyCommandsResponse{Result: result}, nil
}

func (c *Control) apply(command *mobulav1.Command) *mobulav1.CommandResult {
	if result := c.Groups.Apply(command); result != nil {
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
		for aid, a := range c.Actors {
			if string(a.GetJobId()) == string(k.FinishJob.GetJobId()) && !a.GetDetached() && !a.GetOutlivesDriver() {
				c.endActor(aid)
			}
		}
	case *mobulav1.Command_InheritActor:
		return c.inheritActor(k.InheritActor, ok)
	case *mobulav1.Command_PutLineage:
		if c.LineageFull {
			return &mobulav1.CommandResult{Code: mobulav1.ResultCode_RESULT_CODE_LIMIT_EXCEEDED}
		}
		for _, r := range k.PutLineage.GetRecords() {
			c.Lineage.LoadOrStore(string(r.GetTaskId()), r)
		}
	case *mobulav1.Command_DeleteLineage:
		for key := range slices.Chunk(k.DeleteLineage.GetTaskIds(), id.TaskSize) {
			c.Lineage.Delete(string(key))
		}
	case *mobulav1.Command_PutKey:
		return c.putKey(k.PutKey, ok)
	case *mobulav1.Command_CommitCheckpoint:
		return c.commitCheckpoint(k.CommitCheckpoint, ok)
	}
	return ok
}

// commitCheckpoint accepts every incarnation.
func (c *Control) commitCheckpoint(m *mobulav1.CommitCheckpoint, ok *mobulav1.CommandResult) *mobulav1.CommandResult {
	if m.GetVersion().GetSequence() == 0 {
		return ok
	}
	if c.CheckpointsFull && (m.GetState() != nil || len(m.GetCallers()) > 0) {
		return &mobulav1.CommandResult{
			Code: mobulav1.ResultCode_RESULT_CODE_LIMIT_EXCEEDED, Message: "there is no room",
		}
	}
	old := c.Checkpoints[string(m.GetActorId())]
	others := slices.DeleteFunc(slices.Clone(old.GetCallers()), func(r *mobulav1.CallerRecord) bool {
		isSame := func(n *mobulav1.CallerRecord) bool { return n.GetCaller() == r.GetCaller() }
		return slices.ContainsFunc(m.GetCallers(), isSame) || slices.Contains(m.GetForgottenCallers(), r.GetCaller())
	})
	c.Checkpoints[string(m.GetActorId())] = &mobulav1.CheckpointRecord{
		ActorId: m.GetActorId(), Version: m.GetVersion(), State: cmp.Or(m.GetState(), old.GetState()),
		Callers: append(others, m.GetCallers()...), ForgottenBeforeUnixNs: m.GetForgottenBeforeUnixNs(),
	}
	if c.CheckpointsFull {
		ok.CheckpointTablePercent = 100
	}
	return ok
}

func (c *Control) putKey(m *mobulav1.PutKey, ok *mobulav1.CommandResult) *mobulav1.CommandResult {
	key := m.GetNamespace() + "\x00" + m.GetKey()
	if c.Full && (c.reserveFull || !m.GetUseReserve()) {
		return &mobulav1.CommandResult{
			Code: mobulav1.ResultCode_RESULT_CODE_LIMIT_EXCEEDED, Message: "there is no room",
		}
	}
	if c.Keys[key] != nil && m.GetCondition() == mobulav1.PutKey_CONDITION_ABSENT {
		return &mobulav1.CommandResult{Code: mobulav1.ResultCode_RESULT_CODE_ALREADY_EXISTS}
	}
	if m.GetCondition() == mobulav1.PutKey_CONDITION_VERSION && m.GetVersion() != c.Keys[key].GetVersion() {
		return &mobulav1.CommandResult{Code: mobulav1.ResultCode_RESULT_CODE_CONFLICT}
	}
	ok.Version = c.Keys[key].GetVersion() + 1
	c.Keys[key] = &mobulav1.KeyRecord{
		Namespace: m.GetNamespace(), Key: m.GetKey(), Value: m.GetValue(), Version: ok.GetVersion(),
	}
	return ok
}

// GetRecords implements mobulav1.ControlPlaneServiceClient.
func (c *Control) GetRecords(
	ctx context.Context, r *mobulav1.GetRecordsRequest, _ ...grpc.CallOption,
) (*mobulav1.GetRecordsResponse, error) {
	if err := c.pass(ctx); err != nil {
		return nil, err
	}
	c.Mu.Lock()
	defer c.Mu.Unlock()
	resp := new(mobulav1.GetRecordsResponse)
	for _, k := range r.GetKeys() {
		record := new(mobulav1.Record)
		name := k.GetNamespace() + "\x00" + k.GetName()
		if k.GetTable() == mobulav1.Table_TABLE_NAMES && c.Names[name] != nil {
			a := c.Names[name]
			record.Kind = &mobulav1.Record_Name{
				Name: &mobulav1.NameRecord{
					Name: k.GetName(), Namespace: k.GetNamespace(), ActorId: a.GetActorId(), Actor: proto.CloneOf(a),
				},
			}
		}
		if k.GetTable() == mobulav1.Table_TABLE_NODES && slices.Contains(c.Others, id.Node(k.GetId())) {
			record = NodeRecord(id.Node(k.GetId()))
		}
		if job := c.Jobs.get(k.GetId()); k.GetTable() == mobulav1.Table_TABLE_JOBS && job != nil {
			record.Kind = &mobulav1.Record_Job{Job: job}
		}
		if k.GetTable() == mobulav1.Table_TABLE_ACTORS && LostActor(k.GetId()) != nil {
			record.Kind = &mobulav1.Record_Actor{Actor: LostActor(k.GetId())}
		}
		found, _ := c.Lineage.Load(string(k.GetId()))
		if r, ok := found.(*mobulav1.LineageRecord); ok {
			record.Kind = &mobulav1.Record_Lineage{Lineage: r}
		}
		if k.GetTable() == mobulav1.Table_TABLE_KEYS && c.Keys[name] != nil {
			record.Kind = &mobulav1.Record_Key{Key: c.Keys[name]}
		}
		if k.GetTable() == mobulav1.Table_TABLE_GROUPS {
			record = c.Groups.get(k)
		}
		if saved := c.Checkpoints[string(k.GetId())]; k.GetTable() == mobulav1.Table_TABLE_CHECKPOINTS && saved != nil {
			record.Kind = &mobulav1.Record_Checkpoint{Checkpoint: saved}
		}
		resp.Records = append(resp.Records, record)
	}
	return resp, nil
}

// NodeRecord returns the record of a live node.
func NodeRecord(node id.Node) *mobulav1.Record {
	return &mobulav1.Record{Kind: &mobulav1.Record_Node{Node: &mobulav1.NodeRecord{
		Ref: &mobulav1.NodeRef{NodeId: node[:], Epoch: 1}, Status: mobulav1.NodeStatus_NODE_STATUS_ALIVE,
	}}}
}

// ListRecords implements mobulav1.ControlPlaneServiceClient.
func (c *Control) ListRecords(
	ctx context.Context, r *mobulav1.ListRecordsRequest, _ ...grpc.CallOption,
) (*mobulav1.ListRecordsResponse, error) {
	if err := c.pass(ctx); err != nil {
		return nil, err
	}
	c.Mu.Lock()
	defer c.Mu.Unlock()
	resp := new(mobulav1.ListRecordsResponse)
	if r.GetPrefix().GetTable() == mobulav1.Table_TABLE_NODES {
		for _, node := range c.Others {
			resp.Records = append(resp.Records, NodeRecord(node))
		}
		resp.Records = append(resp.Records, c.Servers...)
		return resp, nil
	}
	if r.GetPrefix().GetTable() == mobulav1.Table_TABLE_GROUPS {
		resp.Records, _ = c.Groups.all()
		return resp, nil
	}
	if r.GetPrefix().GetTable() == mobulav1.Table_TABLE_NAMES {
		for _, a := range c.Names {
			resp.Records = append(resp.Records, &mobulav1.Record{Kind: &mobulav1.Record_Name{Name: &mobulav1.NameRecord{
				Name: a.GetName(), Namespace: a.GetNamespace(), ActorId: a.GetActorId(), Actor: proto.CloneOf(a),
			}}})
		}
		return resp, nil
	}
	for name, k := range c.Keys {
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
	c   *Control
}

// Recv returns the next effect.
func (s *effectStream) Recv() (*mobulav1.WatchEffectsResponse, error) {
	select {
	case e := <-s.c.Effects:
		return &mobulav1.WatchEffectsResponse{Effects: []*mobulav1.Effect{e}}, nil
	case <-s.ctx.Done():
		return nil, errors.New("the stream has ended")
	}
}

// WatchEffects implements mobulav1.ControlPlaneServiceClient.
func (c *Control) WatchEffects(
	ctx context.Context, _ *mobulav1.WatchEffectsRequest, _ ...grpc.CallOption,
) (grpc.ServerStreamingClient[mobulav1.WatchEffectsResponse], error) {
	return &effectStream{ctx: ctx, c: c}, nil
}

// deathStream is the stream of nodes that are declared dead, or that have started again.
type deathStream struct {
	grpc.ClientStream
	ctx    context.Context
	c      *Control
	synced bool
}

// Recv first says that no records exist, and then returns the next one.
func (s *deathStream) Recv() (*mobulav1.WatchRecordsResponse, error) {
	if !s.synced {
		s.synced = true
		return &mobulav1.WatchRecordsResponse{Synced: true}, nil
	}
	select {
	case node := <-s.c.Returns:
		event := &mobulav1.RecordEvent{Key: &mobulav1.RecordKey{Id: node[:]}, Record: NodeRecord(node)}
		return &mobulav1.WatchRecordsResponse{Events: []*mobulav1.RecordEvent{event}}, nil
	case node := <-s.c.Deaths:
		record := &mobulav1.NodeRecord{
			Ref:    &mobulav1.NodeRef{NodeId: node[:], Epoch: 1},
			Status: mobulav1.NodeStatus_NODE_STATUS_DEAD,
			Cause:  &mobulav1.Cause{Message: "silence"},
		}
		event := &mobulav1.RecordEvent{
			Key: &mobulav1.RecordKey{Id: node[:]}, Record: &mobulav1.Record{Kind: &mobulav1.Record_Node{Node: record}},
		}
		return &mobulav1.WatchRecordsResponse{Events: []*mobulav1.RecordEvent{event}}, nil
	case <-s.ctx.Done():
		return nil, errors.New("the stream has ended")
	}
}

// WatchRecords implements mobulav1.ControlPlaneServiceClient. Only the watches of the nodes, of groups and of shared
// jobs get events.
func (c *Control) WatchRecords(
	ctx context.Context, r *mobulav1.WatchRecordsRequest, _ ...grpc.CallOption,
) (grpc.ServerStreamingClient[mobulav1.WatchRecordsResponse], error) {
	var jobs *JobRecords
	if c.Locked(func() { jobs = c.Jobs }); r.GetPrefix().GetTable() == mobulav1.Table_TABLE_JOBS && jobs != nil {
		return &jobStream{ctx: ctx, records: jobs}, nil
	}
	if r.GetPrefix().GetTable() == mobulav1.Table_TABLE_GROUPS {
		return &groupStream{ctx: ctx, table: c.Groups}, nil
	}
	if r.GetPrefix().GetTable() != mobulav1.Table_TABLE_NODES {
		return &deathStream{ctx: ctx, c: new(Control)}, nil
	}
	return &deathStream{ctx: ctx, c: c}, nil
}

// GetLoads implements mobulav1.ControlPlaneServiceClient. No node has sent a heartbeat.
func (*Control) GetLoads(
	context.Context, *mobulav1.GetLoadsRequest, ...grpc.CallOption,
) (*mobulav1.GetLoadsResponse, error) {
	return new(mobulav1.GetLoadsResponse), nil
}
