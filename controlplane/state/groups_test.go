package state

import (
	"bytes"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/keyspace"
)

// createGroup creates a group of job 10 on the first epoch of a node.
func createGroup(group, node int, change ...func(*mobulav1.GroupRecord)) *mobulav1.Command {
	g := &mobulav1.GroupRecord{
		GroupId: id16(group), JobId: id16(10), Namespace: "ns", Request: []byte("bundles"), Creator: ref(node, 1),
	}
	for _, f := range change {
		f(g)
	}
	return &mobulav1.Command{Kind: &mobulav1.Command_CreateGroup{CreateGroup: g}}
}

func groupNamed(g *mobulav1.GroupRecord)    { g.Name = "name" }
func groupDetached(g *mobulav1.GroupRecord) { g.Detached = true }

func updateGroup(group, manager int, update uint64, hosts ...*mobulav1.GroupHost) *mobulav1.Command {
	g := &mobulav1.GroupRecord{GroupId: id16(group), Manager: ref(manager, 1), Update: update, Hosts: hosts}
	return &mobulav1.Command{Kind: &mobulav1.Command_UpdateGroup{UpdateGroup: g}}
}

func groupHost(node int, ready bool) *mobulav1.GroupHost {
	return &mobulav1.GroupHost{Node: ref(node, 1), Bundles: []uint32{uint32(node)}, Since: 1, Ready: ready}
}

func removeGroup(group int) *mobulav1.Command {
	return &mobulav1.Command{Kind: &mobulav1.Command_RemoveGroup{RemoveGroup: id16(group)}}
}

func (r *rig) group(n int) *mobulav1.GroupRecord {
	r.t.Helper()
	return r.get(&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_GROUPS, Id: id16(n)}).GetGroup()
}

func (r *rig) namedGroup() []byte {
	r.t.Helper()
	return r.get(&mobulav1.RecordKey{
		Table: mobulav1.Table_TABLE_GROUPS, Namespace: "ns", Name: "name",
	}).GetGroup().GetGroupId()
}

// reopen replaces the state by its snapshot, whose indexes are rebuilt.
func (r *rig) reopen() {
	r.t.Helper()
	var snapshot bytes.Buffer
	err := r.s.View().WriteSnapshot(&snapshot)
	if err == nil {
		r.s, err = Restore(&snapshot)
	}
	if err != nil {
		r.t.Fatal(err)
	}
}

// newGroupRig has the nodes 1 to 4, and job 10 on node 4.
func newGroupRig(t *testing.T) *rig {
	t.Helper()
	r := newRig(t)
	for node := 1; node <= 4; node++ {
		r.ok(register(node, 1))
	}
	r.ok(startJob(10, 4, 1))
	return r
}

func TestAGroupGetsAnotherManagerAndKeepsItsReadyBundles(t *testing.T) {
	t.Parallel()
	r := newGroupRig(t)
	r.ok(createGroup(50, 1, func(g *mobulav1.GroupRecord) { g.CreatedByActor = true }))
	r.ok(createGroup(51, 1))
	r.ok(createGroup(52, 1, func(g *mobulav1.GroupRecord) { g.CreatedByActor = true }))
	update := updateGroup(50, 1, 1, groupHost(1, true), groupHost(2, true), groupHost(3, false))
	update.GetUpdateGroup().CreatedByActor = true
	r.ok(update)
	r.ok(updateGroup(52, 1, 1)) // Its actor has exited.
	r.reopen()
	r.ok(nodeDead(1, 1))
	g := r.group(50)
	if !proto.Equal(g.GetManager(), ref(4, 1)) || len(g.GetHosts()) != 1 ||
		!proto.Equal(g.GetHosts()[0], groupHost(2, true)) {
		t.Errorf("the record is %v", g)
	}
	if !g.GetOrphaned() || r.group(51).GetOrphaned() || r.group(52).GetOrphaned() {
		t.Error("exactly the group of the live actor must be an orphan")
	}
	r.want(mobulav1.ResultCode_RESULT_CODE_STALE, updateGroup(50, 1, 2))
	r.ok(register(2, 2))
	if hosts := r.group(50).GetHosts(); len(hosts) != 0 {
		t.Errorf("after the restart of its host, the group has the hosts %v", hosts)
	}
	r.ok(updateGroup(50, 4, 2, groupHost(2, true), groupHost(3, false)))
	if hosts := r.group(50).GetHosts(); len(hosts) != 1 {
		t.Errorf("an update has listed a dead host: %v", hosts)
	}
}

func TestADetachedGroupAvoidsDrainingManagersAndWaitsForANode(t *testing.T) {
	t.Parallel()
	r := newGroupRig(t)
	r.ok(createGroup(50, 4, groupDetached))
	r.ok(drain(1))
	for _, step := range []struct {
		command *mobulav1.Command
		manager *mobulav1.NodeRef
	}{
		{nodeDead(4, 1), ref(2, 1)}, {nodeDead(2, 1), ref(3, 1)}, {nodeDead(3, 1), ref(1, 1)},
		{register(1, 2), ref(1, 2)}, {nodeDead(1, 2), nil}, {register(5, 1), ref(5, 1)},
	} {
		r.ok(step.command)
		if got := r.group(50).GetManager(); !proto.Equal(got, step.manager) {
			t.Errorf("after %v the manager is %v, want %v", step.command, got, step.manager)
		}
	}
}

func TestOnlyAnAwaitedAnswerReachesTheManager(t *testing.T) {
	t.Parallel()
	r := newGroupRig(t)
	r.ok(createGroup(50, 1))
	r.ok(updateGroup(50, 1, 1, groupHost(2, false)))
	answer := func(node int, since uint64) *mobulav1.Command {
		return &mobulav1.Command{
			Kind: &mobulav1.Command_AnswerGroup{
				AnswerGroup: &mobulav1.GroupAnswer{GroupId: id16(50), Node: ref(node, 1), Since: since},
			},
		}
	}
	r.changes = nil
	r.want(mobulav1.ResultCode_RESULT_CODE_STALE, answer(3, 1))
	r.want(mobulav1.ResultCode_RESULT_CODE_STALE, answer(2, 2))
	r.ok(answer(2, 1))
	if effects := r.effects(1); len(effects) != 1 || effects[0].GetGroupAnswer() == nil || len(r.changes) != 0 {
		t.Errorf("the effects are %v, and the changes are %v", effects, r.changes)
	}
}

func TestGroupsEndWithTheirDriverOrTheirJob(t *testing.T) {
	t.Parallel()
	r := newGroupRig(t)
	outlives := func(g *mobulav1.GroupRecord) { g.OutlivesDriver = true }
	r.ok(createGroup(50, 1))
	r.ok(createGroup(51, 1, outlives))
	r.ok(createGroup(52, 1))
	r.ok(&mobulav1.Command{Kind: &mobulav1.Command_KeepGroup{KeepGroup: id16(52)}})
	r.ok(createGroup(53, 1, groupDetached))
	r.ok(&mobulav1.Command{Kind: &mobulav1.Command_CreateActor{CreateActor: &mobulav1.CreateActor{
		ActorId: id16(20), JobId: id16(10), Class: "C", Node: ref(2, 1), Detached: true,
	}}})
	wantLive := func(want ...int) {
		t.Helper()
		got := slices.DeleteFunc([]int{50, 51, 52, 53, 54}, func(n int) bool {
			return r.group(n) == nil || r.group(n).GetRemoved()
		})
		if !slices.Equal(got, want) {
			t.Errorf("the live groups are %v, want %v", got, want)
		}
	}
	r.reopen()
	r.ok(nodeDead(4, 1))
	r.want(mobulav1.ResultCode_RESULT_CODE_ENDED, createGroup(54, 1))
	r.ok(createGroup(54, 1, outlives))
	wantLive(51, 52, 53, 54)
	r.ok(nodeDead(2, 1))
	wantLive(53)
	r.want(mobulav1.ResultCode_RESULT_CODE_ENDED, createGroup(55, 1, outlives))
}

func TestANameHasOneGroupAndARemovalIsFinal(t *testing.T) {
	t.Parallel()
	r := newGroupRig(t)
	r.ok(createGroup(50, 1, groupNamed))
	r.reopen()
	r.want(mobulav1.ResultCode_RESULT_CODE_CONFLICT, createGroup(51, 1, groupNamed))
	r.want(mobulav1.ResultCode_RESULT_CODE_ALREADY_EXISTS, createGroup(50, 1))
	r.ok(removeGroup(50))
	if got := r.namedGroup(); got != nil {
		t.Errorf("the name leads to the removed group %s", got)
	}
	r.ok(createGroup(51, 1, groupNamed))
	r.ok(removeGroup(50))
	r.ok(removeGroup(52))
	r.want(mobulav1.ResultCode_RESULT_CODE_ENDED, createGroup(52, 1))
	r.want(mobulav1.ResultCode_RESULT_CODE_NOT_FOUND, updateGroup(50, 1, 1))
	for n := range MaxRemovedGroups - 1 {
		r.ok(removeGroup(100 + n))
	}
	if r.group(50) != nil || r.group(52) == nil || !bytes.Equal(r.namedGroup(), id16(51)) {
		t.Errorf("the records are %v and %v, and the name leads to %s", r.group(50), r.group(52), r.namedGroup())
	}
}

func TestTheRecordsOfGroupsHaveALimit(t *testing.T) {
	t.Parallel()
	r, request := newGroupRig(t), make([]byte, MaxGroupRequest)
	large, most := func(g *mobulav1.GroupRecord) { g.Request = request }, MaxGroupBytes/(MaxGroupRequest+groupOverhead)
	for n := range most {
		r.ok(createGroup(100+n, 1, large))
	}
	r.want(mobulav1.ResultCode_RESULT_CODE_LIMIT_EXCEEDED, createGroup(50, 1, large))
	r.ok(nodeDead(4, 1))
	r.ok(createGroup(50, 1, large, groupDetached))
	if r.s.removedGroupBytes > MaxRemovedGroupBytes {
		t.Errorf("the removed groups take %d bytes", r.s.removedGroupBytes)
	}
}

func TestTheFirstEntryOfVersion4ConvertsTheKeysOfGroups(t *testing.T) {
	t.Parallel()
	request := func(group int, name string) *mobulav1.CreatePlacementGroup {
		bundle := &mobulav1.Bundle{
			Resources: map[string]int64{"CPU": 1, "GPU": 2, "disk": 3}, LabelSelector: map[string]string{"zone": "b"},
		}
		return &mobulav1.CreatePlacementGroup{
			PlacementGroupId: id16(group), Name: name, Detached: true, Bundles: []*mobulav1.Bundle{bundle},
		}
	}
	plain, _ := proto.Marshal(&mobulav1.DetachedGroup{
		Request: request(50, "name"), Namespace: "ns", Owner: ref(1, 1), BundleNodes: [][]byte{id16(1)},
	})
	selective, _ := proto.Marshal(&mobulav1.DetachedGroup{
		RequestWithSelectors: request(51, ""), Namespace: "ns", Owner: ref(1, 1),
	})
	r, old := newRig(t), &mobulav1.Batch{ClientId: id16(201)}
	for i, put := range []*mobulav1.PutKey{
		{Namespace: keyspace.DetachedGroups, Key: "a", Value: plain}, {
			Namespace: keyspace.DetachedGroups, Key: "b", Value: selective,
		},
		{Namespace: keyspace.DetachedGroups, Key: "c", Value: []byte{0xff}},
		{Namespace: keyspace.GroupNames, Key: "d"}, {Namespace: "ns", Key: "kept"},
	} {
		old.Commands = append(old.Commands,
			&mobulav1.Command{Sequence: uint64(i + 1), Kind: &mobulav1.Command_PutKey{PutKey: put}})
	}
	if _, err := r.s.Apply(&mobulav1.LogEntry{Version: 3, Batches: []*mobulav1.Batch{old}}); err != nil ||
		r.s.keys.len() != 5 {
		t.Fatalf("an entry of version 3 leaves %d keys, %v", r.s.keys.len(), err)
	}
	r.reopen()
	r.ok(register(1, 2))
	if r.s.keys.len() != 1 || r.s.groups.len() != 2 || !bytes.Equal(r.namedGroup(), id16(50)) {
		t.Errorf("there are %d keys and %d groups, and the name leads to %s", r.s.keys.len(),
			r.s.groups.len(), r.namedGroup())
	}
	for group, name := range map[int]string{50: "name", 51: ""} {
		g, q := r.group(group), new(mobulav1.CreatePlacementGroup)
		if err := proto.Unmarshal(g.GetRequest(), q); err != nil || !proto.Equal(q, request(group, name)) ||
			!g.GetDetached() || !proto.Equal(g.GetManager(), ref(1, 2)) {
			t.Errorf("the record is %v, %v", g, err)
		}
	}
	r.reopen()
	if EndAllNodes(r.s, 1, "restored", nil, Spared{}); r.group(50).GetRemoved() {
		t.Error("a restore with the detached groups has removed one")
	}
	without, spared := []string{keyspace.DetachedGroups}, map[string]bool{string(r.group(50).GetGroupId()): true}
	if EndAllNodes(r.s, 1, "restored", without, Spared{Groups: spared}); r.group(50).GetRemoved() {
		t.Error("a group that is spared was removed")
	}
	if EndAllNodes(r.s, 1, "restored", without, Spared{}); !r.group(50).GetRemoved() {
		t.Error("a restore without the detached groups has kept one")
	}
}
