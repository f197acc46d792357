package nodetest

import (
	"context"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// GroupTable is the table of placement groups of a fake control plane. Several may share it. No node dies in it, and no
// job stays open.
type GroupTable struct {
	mu       sync.Mutex
	byID     map[[16]byte]*mobulav1.GroupRecord
	revision uint64
	effects  map[id.Node]chan *mobulav1.Effect
	changed  chan struct{} // closed and replaced at each change
}

func newGroupTable() *GroupTable {
	return &GroupTable{
		byID:    make(map[[16]byte]*mobulav1.GroupRecord),
		effects: make(map[id.Node]chan *mobulav1.Effect),
		changed: make(chan struct{}),
	}
}

// sharedBy makes the control plane of a node that has not started yet use the table.
func (g *GroupTable) sharedBy(cfg *kernel.Config) {
	if c, ok := cfg.ControlPlane.(*Control); ok {
		g.mu.Lock()
		defer g.mu.Unlock()
		c.Groups, g.effects[cfg.NodeID] = g, c.Effects
	}
}

// Apply applies what a command does to the groups. It returns a refusal, or nil.
func (g *GroupTable) Apply(c *mobulav1.Command) *mobulav1.CommandResult {
	g.mu.Lock()
	defer g.mu.Unlock()
	remove := func(r *mobulav1.GroupRecord) { r.Removed, r.Manager, r.Hosts = true, nil, nil }
	switch k := c.GetKind().(type) {
	case *mobulav1.Command_CreateGroup:
		if g.named(k.CreateGroup.GetNamespace(), k.CreateGroup.GetName()) != nil {
			return &mobulav1.CommandResult{Code: mobulav1.ResultCode_RESULT_CODE_CONFLICT, Message: "the name is taken"}
		}
		g.byID[[16]byte(k.CreateGroup.GetGroupId())] = k.CreateGroup
		g.change(k.CreateGroup.GetGroupId(), func(r *mobulav1.GroupRecord) { r.Manager = r.GetCreator() })
	case *mobulav1.Command_UpdateGroup:
		m := k.UpdateGroup
		g.change(m.GetGroupId(), func(r *mobulav1.GroupRecord) {
			r.Update, r.Hosts, r.Reason = m.GetUpdate(), m.GetHosts(), m.GetReason()
		})
	case *mobulav1.Command_AnswerGroup:
		if manager := g.byID[[16]byte(k.AnswerGroup.GetGroupId())].GetManager(); manager != nil {
			g.effects[id.Node(manager.GetNodeId())] <- &mobulav1.Effect{
				Kind: &mobulav1.Effect_GroupAnswer{GroupAnswer: k.AnswerGroup},
			}
		}
	case *mobulav1.Command_RemoveGroup:
		g.change(k.RemoveGroup, remove)
	case *mobulav1.Command_FinishJob:
		for _, r := range g.byID {
			if string(r.GetJobId()) == string(k.FinishJob.GetJobId()) && !r.GetDetached() {
				g.change(r.GetGroupId(), remove)
			}
		}
	}
	return nil
}

// change replaces the record of a group, unless it is unknown or removed. The caller must hold mu.
func (g *GroupTable) change(group []byte, f func(*mobulav1.GroupRecord)) {
	r := proto.CloneOf(g.byID[[16]byte(group)])
	if r == nil || r.GetRemoved() {
		return
	}
	f(r)
	g.revision++
	r.Revision, g.byID[[16]byte(group)] = g.revision, r
	close(g.changed)
	g.changed = make(chan struct{})
}

// named returns the group that has a name, or nil. The caller must hold mu.
func (g *GroupTable) named(namespace, name string) *mobulav1.GroupRecord {
	for _, r := range g.byID {
		if name != "" && r.GetName() == name && r.GetNamespace() == namespace && !r.GetRemoved() {
			return r
		}
	}
	return nil
}

func (g *GroupTable) get(key *mobulav1.RecordKey) *mobulav1.Record {
	g.mu.Lock()
	defer g.mu.Unlock()
	r := g.named(key.GetNamespace(), key.GetName())
	if len(key.GetId()) > 0 {
		r = g.byID[[16]byte(key.GetId())]
	}
	return &mobulav1.Record{Kind: &mobulav1.Record_Group{Group: r}}
}

// all returns the records, and a channel that is closed when they change.
func (g *GroupTable) all() (records []*mobulav1.Record, changed chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, group := range kernel.SortedIDs(g.byID) {
		records = append(records, &mobulav1.Record{Kind: &mobulav1.Record_Group{Group: g.byID[group]}})
	}
	return records, g.changed
}

// groupStream is a watch of the table. It sends all records after each change.
type groupStream struct {
	grpc.ClientStream
	ctx     context.Context
	table   *GroupTable
	changed chan struct{}
}

// Recv waits for the next change.
func (s *groupStream) Recv() (*mobulav1.WatchRecordsResponse, error) {
	if s.changed != nil {
		select {
		case <-s.changed:
		case <-s.ctx.Done():
			return nil, s.ctx.Err()
		}
	}
	var records []*mobulav1.Record
	records, s.changed = s.table.all()
	m := &mobulav1.WatchRecordsResponse{Synced: true}
	for _, r := range records {
		key := &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_GROUPS, Id: r.GetGroup().GetGroupId()}
		m.Events = append(m.Events, &mobulav1.RecordEvent{Key: key, Record: r})
	}
	return m, nil
}
