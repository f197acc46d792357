// Package topic defines the sets of records that a node can watch (ADR 78). The control plane uses it to find the
// watchers of a change, and a node uses it to say what it needs.
package topic

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/accelerator"
	"github.com/mobula-dev/mobula/internal/deaths"
)

// Max is the largest number of topics in one watch.
const Max = 1 << 16

const (
	// RoleLabel is a label of every node of a cluster. Its value is ServerRole if the node runs the control plane.
	RoleLabel = "mobula.dev/role"
	// ServerRole is the value of that label on a server.
	ServerRole = "head"
)

// The tables that have topics.
const (
	Nodes  = mobulav1.Table_TABLE_NODES
	Jobs   = mobulav1.Table_TABLE_JOBS
	Groups = mobulav1.Table_TABLE_GROUPS
)

// Topic is a set of records in one table.
type Topic struct {
	Table mobulav1.Table
	Kind  mobulav1.Topic_Kind
	ID    [16]byte // zero if the kind has no id
}

// The topics without an id. The schema describes them.
var (
	AllNodes      = Topic{Table: Nodes, Kind: mobulav1.Topic_KIND_ALL_NODES}
	Deaths        = Topic{Table: Nodes, Kind: mobulav1.Topic_KIND_DEATHS}
	Servers       = Topic{Table: Nodes, Kind: mobulav1.Topic_KIND_SERVERS}
	PlainNodes    = Topic{Table: Nodes, Kind: mobulav1.Topic_KIND_PLAIN_NODES}
	DamagedGroups = Topic{Table: Groups, Kind: mobulav1.Topic_KIND_DAMAGED_GROUPS}
)

// Record returns the topic of one record.
func Record(table mobulav1.Table, id [16]byte) Topic {
	return Topic{Table: table, Kind: mobulav1.Topic_KIND_RECORD, ID: id}
}

// GroupsOf returns the topic of the groups that a node manages or hosts, and of the groups of its drivers.
func GroupsOf(node [16]byte) Topic {
	return Topic{Table: Groups, Kind: mobulav1.Topic_KIND_GROUPS_OF_NODE, ID: node}
}

// EffectsOf stands for the effects for a node. It exists only within a server, where it wakes the node's stream.
func EffectsOf(node [16]byte) Topic { return Topic{ID: node} }

// OfNode returns the topics of a node's record, which may be nil.
func OfNode(r *mobulav1.NodeRecord) []Topic {
	if r == nil {
		return nil
	}
	topics := []Topic{Record(Nodes, idOf(r.GetRef().GetNodeId())), AllNodes}
	if deaths.Through(r) > 0 {
		topics = append(topics, Deaths)
	}
	if IsServer(r) {
		topics = append(topics, Servers)
	}
	if IsPlain(r) {
		topics = append(topics, PlainNodes)
	}
	return topics
}

// OfGroup returns the topics of a group's record, which may be nil. driver is the node of the group's job, or nil. A
// topic may occur more than once.
func OfGroup(g *mobulav1.GroupRecord, driver *mobulav1.NodeRef) []Topic {
	if g == nil {
		return nil
	}
	topics := []Topic{Record(Groups, idOf(g.GetGroupId()))}
	if g.GetManager() != nil {
		topics = append(topics, GroupsOf(idOf(g.GetManager().GetNodeId())))
	}
	for _, h := range g.GetHosts() {
		topics = append(topics, GroupsOf(idOf(h.GetNode().GetNodeId())))
	}
	if driver != nil && !g.GetDetached() && !g.GetRemoved() {
		topics = append(topics, GroupsOf(idOf(driver.GetNodeId())))
	}
	if IsDamaged(g) {
		topics = append(topics, DamagedGroups)
	}
	return topics
}

// IsServer reports whether a node runs the control plane.
func IsServer(r *mobulav1.NodeRecord) bool {
	return slices.ContainsFunc(r.GetLabels(), func(l *mobulav1.NodeLabel) bool {
		return l.GetName() == RoleLabel && l.GetValue() == ServerRole
	})
}

// IsPlain reports whether a node is alive, does not drain, and has no accelerators.
func IsPlain(r *mobulav1.NodeRecord) bool {
	return r.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_ALIVE &&
		!slices.ContainsFunc(r.GetResources(), func(q *mobulav1.Quantity) bool {
			return q.GetUnits() > 0 && accelerator.Is(q.GetName())
		})
}

// IsDamaged reports whether a group has been complete, and is pending again.
func IsDamaged(g *mobulav1.GroupRecord) bool { return g.GetReason() != "" && g.GetWasComplete() }

func idOf(b []byte) (id [16]byte) {
	copy(id[:], b)
	return id
}

// Compare orders topics.
func Compare(a, b Topic) int {
	return cmp.Or(cmp.Compare(a.Table, b.Table), cmp.Compare(a.Kind, b.Kind), bytes.Compare(a.ID[:], b.ID[:]))
}

// Unique sorts topics in place, and returns them without repetitions.
func Unique(topics []Topic) []Topic {
	slices.SortFunc(topics, Compare)
	return slices.Compact(topics)
}

func (t Topic) hasID() bool {
	return t.Kind == mobulav1.Topic_KIND_RECORD || t.Kind == mobulav1.Topic_KIND_GROUPS_OF_NODE
}

// Encode returns the message of a topic. It leaves out the table, which a request names once.
func (t Topic) Encode() *mobulav1.Topic {
	if !t.hasID() {
		return &mobulav1.Topic{Kind: t.Kind}
	}
	return &mobulav1.Topic{Kind: t.Kind, Id: t.ID[:]}
}

// Decode reverses Encode for the topics of a request. It fails if the table has no such topic.
func Decode(table mobulav1.Table, messages []*mobulav1.Topic) ([]Topic, error) {
	topics := make([]Topic, len(messages))
	for i, m := range messages {
		t, size := Topic{Table: table, Kind: m.GetKind(), ID: idOf(m.GetId())}, 0
		if t.hasID() {
			size = len(t.ID)
		}
		if len(m.GetId()) != size {
			return nil, fmt.Errorf("the id of a topic of %v has %d bytes, want %d", t.Kind, len(m.GetId()), size)
		}
		switch t {
		case AllNodes, Deaths, Servers, PlainNodes, DamagedGroups, GroupsOf(t.ID), Record(Nodes, t.ID),
			Record(Jobs, t.ID), Record(Groups, t.ID):
			topics[i] = t
		default:
			return nil, fmt.Errorf("%v has no topic of %v", table, t.Kind)
		}
	}
	return topics, nil
}
