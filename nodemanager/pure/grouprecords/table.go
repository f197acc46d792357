// Package grouprecords keeps a node's copies of the records of placement groups, and decides which of them the node
// must follow by their ids (ADR 78). The node's own topic has the groups that it manages or hosts. Any other group that
// it uses needs a topic of its own.
package grouprecords

import (
	"bytes"
	"iter"
	"maps"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/topic"
	"github.com/mobula-dev/mobula/nodemanager/pure/watch"
)

// keptMax limits the removed groups that the table remembers, and also the ids for which it awaits a first record.
const keptMax = 1000

// ID is the id of a group.
type ID = [16]byte

// Table has the copies.
//
// Invariants:
//   - A copy is never replaced by an earlier one. Once it says that the group is removed, it keeps saying so.
//   - A group that the node uses is in its own topic or is followed, until the watch has delivered its removal.
type Table struct {
	self    id.Node
	follow  func(group ID, follow bool)
	entries map[ID]*entry
	removed []ID // the groups whose removal the watch has delivered, the oldest first
	missing []ID // the followed groups that had no record, the oldest first

	keepsDamaged bool
}

type entry struct {
	record *mobulav1.GroupRecord // nil until one is known
	used   bool
	own    bool // the node's own topic has the next version
	over   bool // the watch has delivered the removal, which is the last version
}

// New returns an empty table. It calls follow to say whether a group needs a topic of its own.
func New(self id.Node, follow func(group ID, follow bool)) *Table {
	return &Table{self: self, follow: follow, entries: make(map[ID]*entry)}
}

// Get returns the copy of a record, or nil.
func (t *Table) Get(group ID) *mobulav1.GroupRecord {
	if e := t.entries[group]; e != nil {
		return e.record
	}
	return nil
}

// All yields the copies, in no particular order.
func (t *Table) All() iter.Seq[*mobulav1.GroupRecord] {
	return func(yield func(*mobulav1.GroupRecord) bool) {
		for _, e := range t.entries {
			if e.record != nil && !yield(e.record) {
				return
			}
		}
	}
}

// change changes the entry of a group, which it creates if necessary.
func (t *Table) change(group ID, f func(*entry)) {
	e := t.entries[group]
	if e == nil {
		e = new(entry)
		t.entries[group] = e
	}
	f(e)
	t.follow(group, e.used && !e.own && !e.over)
}

// Forget deletes what the table knows of a group.
func (t *Table) Forget(group ID) {
	delete(t.entries, group)
	t.follow(group, false)
}

// Use keeps the copy of a group up to date until the group is removed. The group need not have a record yet.
func (t *Table) Use(group ID) { t.change(group, func(e *entry) { e.used = true }) }

// KeepDamaged notes that the node watches the damaged groups from now on.
func (t *Table) KeepDamaged() { t.keepsDamaged = true }

// Creating notes that the node has asked to record a group, which it then manages.
func (t *Table) Creating(group ID) { t.change(group, func(e *entry) { e.used, e.own = true, true }) }

// NotCreated notes that the control plane has refused that.
func (t *Table) NotCreated(group ID) { t.change(group, func(e *entry) { e.own = false }) }

// Removing notes that the node has asked to record the removal of a group.
func (t *Table) Removing(group ID) {
	t.change(group, func(e *entry) {
		old := e.record
		e.used, e.record = true, &mobulav1.GroupRecord{
			GroupId:   group[:],
			JobId:     old.GetJobId(),
			Namespace: old.GetNamespace(),
			Name:      old.GetName(),
			Detached:  old.GetDetached(),
			Request:   old.GetRequest(),
			Removed:   true,
			Revision:  old.GetRevision(),
		}
	})
}

// OnRead handles a record that the node has read, and reports whether it is the copy now. A record that no watch would
// keep up to date is not stored.
func (t *Table) OnRead(record *mobulav1.GroupRecord) (stored bool) {
	e := t.entries[ID(record.GetGroupId())]
	return e != nil && e.used && e.store(record)
}

func (e *entry) store(record *mobulav1.GroupRecord) bool {
	// One command may change a record twice, so the revisions may be equal.
	if record.GetRevision() < e.record.GetRevision() || e.record.GetRemoved() && !record.GetRemoved() {
		return false
	}
	e.record = record
	return true
}

// OnWatched handles a record that the watch has delivered, and reports whether it is the copy now. hasDriver says that
// the driver of the group's job is on this node.
func (t *Table) OnWatched(record *mobulav1.GroupRecord, hasDriver bool) (stored bool) {
	group, own := ID(record.GetGroupId()), t.isOwn(record)
	inTopic := own || !record.GetRemoved() &&
		(t.keepsDamaged && topic.IsDamaged(record) || hasDriver && !record.GetDetached())
	if e := t.entries[group]; !inTopic && (e == nil || !e.used) {
		t.Forget(group)
		return false
	}
	t.change(group, func(e *entry) {
		if e.own, stored = own, e.store(record); record.GetRemoved() && !e.over {
			e.over, t.removed = true, append(t.removed, group)
		}
	})
	if len(t.removed) > keptMax {
		t.Forget(t.removed[0])
		t.removed = t.removed[1:]
	}
	return stored
}

func (t *Table) isOwn(record *mobulav1.GroupRecord) bool {
	isSelf := func(node *mobulav1.NodeRef) bool { return bytes.Equal(node.GetNodeId(), t.self[:]) }
	return isSelf(record.GetManager()) ||
		slices.ContainsFunc(record.GetHosts(), func(h *mobulav1.GroupHost) bool { return isSelf(h.GetNode()) })
}

// AfterUpdate draws the conclusions from the records that an update lacks. It returns the groups whose records have
// been deleted. Only the records of removed groups are deleted.
func (t *Table) AfterUpdate(u watch.Update) (deleted []ID) {
	if len(u.Read) == 0 {
		return nil
	}
	seen := make(map[ID]bool)
	for _, e := range u.Events {
		seen[ID(e.GetKey().GetId())] = true
	}
	if u.Complete {
		t.doubt(seen)
	}
	for _, read := range u.Read {
		switch e := t.entries[read.ID]; {
		case read.Kind != mobulav1.Topic_KIND_RECORD || seen[read.ID] || e == nil:
		case e.record.GetRevision() == 0:
			t.awaitRecord(read.ID)
		case e.record.GetRevision() <= u.Revision:
			deleted = append(deleted, read.ID)
		}
	}
	return deleted
}

// doubt handles the groups that may have left the node's topics while no watch was open.
func (t *Table) doubt(seen map[ID]bool) {
	byID := func(a, b ID) int { return bytes.Compare(a[:], b[:]) }
	for _, group := range slices.SortedFunc(maps.Keys(t.entries), byID) {
		switch e := t.entries[group]; {
		case seen[group]:
		case e.used:
			t.change(group, func(e *entry) { e.own = false })
		default:
			t.Forget(group)
		}
	}
}

// awaitRecord keeps following a group that has no record, but only the latest keptMax of them.
func (t *Table) awaitRecord(group ID) {
	if t.missing = append(t.missing, group); len(t.missing) > keptMax {
		if oldest := t.missing[0]; t.Get(oldest).GetRevision() == 0 {
			t.Forget(oldest)
		}
		t.missing = t.missing[1:]
	}
}
