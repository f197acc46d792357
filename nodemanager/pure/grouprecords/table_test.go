package grouprecords

import (
	"slices"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/topic"
	"github.com/mobula-dev/mobula/nodemanager/pure/watch"
)

var (
	self, other = id.Node{1}, id.Node{2}
	group       = ID{9}
)

func newTable() (_ *Table, followed map[ID]bool) {
	followed = make(map[ID]bool)
	return New(self, func(group ID, follow bool) {
		if followed[group] = true; !follow {
			delete(followed, group)
		}
	}), followed
}

func hostedBy(host id.Node, revision uint64) *mobulav1.GroupRecord {
	return &mobulav1.GroupRecord{
		GroupId: group[:], Revision: revision, Manager: &mobulav1.NodeRef{NodeId: other[:]},
		Hosts: []*mobulav1.GroupHost{{Node: &mobulav1.NodeRef{NodeId: host[:]}}},
	}
}

func removed(group ID, revision uint64) *mobulav1.GroupRecord {
	return &mobulav1.GroupRecord{GroupId: group[:], Revision: revision, Removed: true}
}

func TestAGroupIsFollowedFromTheLossOfItsBundleUntilItsRemoval(t *testing.T) {
	t.Parallel()
	table, followed := newTable()
	table.OnWatched(hostedBy(self, 1), false)
	if table.Use(group); followed[group] {
		t.Error("a host follows its group")
	}
	if table.OnWatched(hostedBy(other, 2), false); !followed[group] {
		t.Error("a former host does not follow the group")
	}
	if table.OnRead(removed(group, 3)); !followed[group] {
		t.Error("the group is dropped before the watch has passed its removal")
	}
	if table.OnWatched(removed(group, 3), false); followed[group] {
		t.Error("a removed group is followed")
	}
}

func TestOnlyRecordsThatStayUpToDateAreKept(t *testing.T) {
	t.Parallel()
	table, _ := newTable()
	if table.OnRead(hostedBy(self, 1)) || table.OnWatched(hostedBy(other, 1), false) {
		t.Error("the record of a group that is not used is kept")
	}
	damaged := hostedBy(other, 2)
	damaged.Reason, damaged.WasComplete = "lost", true
	if table.OnWatched(damaged, false) {
		t.Error("a damaged group is kept although its topic is not watched")
	}
	if table.KeepDamaged(); !table.OnWatched(damaged, false) || !table.OnWatched(hostedBy(other, 3), true) {
		t.Error("a damaged group or a driver's group is not kept")
	}
	if table.OnWatched(removed(group, 4), true); table.Get(group) != nil {
		t.Error("the group is kept after it has left the topics")
	}
}

func TestACopyNeverGoesBack(t *testing.T) {
	t.Parallel()
	table, _ := newTable()
	table.Use(group)
	if !table.OnRead(hostedBy(other, 5)) || table.OnWatched(hostedBy(self, 4), false) {
		t.Error("an earlier version replaces a later one")
	}
	if table.Removing(group); table.OnWatched(hostedBy(self, 6), false) || !table.Get(group).GetRemoved() {
		t.Error("a removed group comes back")
	}
}

func TestAGroupThatACompleteUpdateLacksIsFollowedAndThenCountsAsDeleted(t *testing.T) {
	t.Parallel()
	table, followed := newTable()
	table.Creating(group)
	table.OnWatched(hostedBy(self, 1), false)
	own := watch.Update{Read: []topic.Topic{topic.GroupsOf(self)}, Revision: 8, Complete: true}
	if deleted := table.AfterUpdate(own); len(deleted) > 0 || !followed[group] {
		t.Fatalf("%v are deleted, and %v followed", deleted, followed)
	}
	byID := watch.Update{Read: []topic.Topic{topic.Record(topic.Groups, group)}, Revision: 9}
	if deleted := table.AfterUpdate(byID); !slices.Equal(deleted, []ID{group}) {
		t.Errorf("%v are deleted", deleted)
	}
}

func TestRemovedAndUnknownGroupsAreLimited(t *testing.T) {
	t.Parallel()
	table, followed := newTable()
	for i := range 3 * keptMax {
		gone, unknown := ID{1, byte(i), byte(i >> 8)}, ID{2, byte(i), byte(i >> 8)}
		table.Use(gone)
		table.OnWatched(removed(gone, 1), false)
		table.Use(unknown)
		table.AfterUpdate(watch.Update{Read: []topic.Topic{topic.Record(topic.Groups, unknown)}, Revision: 1})
	}
	if len(table.entries) != 2*keptMax || len(followed) != keptMax {
		t.Errorf("the table has %d entries, and follows %d groups", len(table.entries), len(followed))
	}
}
