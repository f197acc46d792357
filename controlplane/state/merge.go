package state

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/keyspace"
)

// revisionLeap is how far ForceNewCluster advances the revision. It exceeds any number of lost writes, so that no
// version of a key is used twice.
const revisionLeap = 1 << 36

// Merge returns one shard with the records of all shards. The views may be from different moments, even from the middle
// of a split. Shard 0 decides which jobs and nodes are alive, and the work of all other jobs and nodes ends at the
// given time. Remembered results and effects come from shard 0.
func Merge(views Views, nowUnixNs int64) *State {
	zero := views[0]
	s := New(0, AllSlots())
	s.now, s.revision, s.lastEffect, s.batches = nowUnixNs, zero.revision, zero.lastEffect, zero.batches
	s.limits, s.sweeping, s.layout = zero.limits, zero.sweeping, zero.layout
	for table := mobulav1.Table_TABLE_NODES; table <= mobulav1.Table_TABLE_CHECKPOINTS; table++ {
		for _, r := range zero.scan(table, "") {
			s.store(r)
		}
	}
	for _, c := range zero.clients.from("") {
		s.setClient(c)
	}
	for key, r := range zero.results.from("") {
		s.results.set(key, r)
	}
	for key, e := range zero.outbox.from("") {
		s.outbox.set(key, e)
	}
	for _, v := range views[1:] {
		if v.slots != (Slots{}) { // Otherwise it has not adopted its slots, and its parent has the records.
			s.takeBack(v)
		}
	}
	restorableOf(s).reviewActors()
	s.openOrCloseJobs()
	s.prune()
	s.changes = nil
	return s
}

// takeBack replaces the state's records in a shard's slots with that shard's records.
func (s *State) takeBack(v *View) {
	slots := initialSlots(int(v.shard))
	s.revision = max(s.revision, v.revision)
	s.dropSlots(slots)
	for r := range v.inSlots(slots) {
		s.store(r)
	}
	for id, node := range v.nodes.from("") {
		if _, over := s.liveNode(node.GetRef()); over != nil && !dead(node) {
			waiting := s.outbox.clone() // The waiting effects are for a later epoch.
			newest, _ := s.nodes.get(id)
			s.endEpoch(node, newest.GetCause().GetKind(), newest.GetCause().GetMessage())
			s.outbox = waiting
		}
	}
	for id := range v.jobs.from("") {
		if job, _ := s.jobs.get(id); !runs(job) {
			s.endWorkOf(id)
		}
	}
	s.sweeping += v.sweeping
}

// ForceNewCluster makes a merged state the initial state of a new control plane with the given layout.
func ForceNewCluster(s *State, layout *mobulav1.Layout) {
	s.layout = layout
	s.revision += revisionLeap
}

// Spared has the exceptions to what EndAllNodes deletes. The zero value has none.
type Spared struct {
	Key    func(namespace, key string) bool // may be nil
	Groups map[string]bool                  // by id
}

// EndAllNodes records that every node of a merged state has shut down, which ends all jobs and actors too. It also
// deletes the keys of the given namespaces. keyspace.DetachedGroups also stands for the records that have replaced its
// keys.
func EndAllNodes(s *State, nowUnixNs int64, why string, namespaces []string, spared Spared) {
	s.now = nowUnixNs
	var commands []*mobulav1.Command
	for _, node := range s.nodes.from("") {
		if !dead(node) {
			cause := &mobulav1.Cause{Kind: mobulav1.CauseKind_CAUSE_KIND_EXITED, Message: why, Node: node.GetRef()}
			commands = append(commands, &mobulav1.Command{
				Kind: &mobulav1.Command_MarkNodeDead{
					MarkNodeDead: &mobulav1.MarkNodeDead{Ref: node.GetRef(), Cause: cause},
				},
			})
		}
	}
	for _, key := range s.keys.from("") {
		if slices.Contains(namespaces, key.GetNamespace()) &&
			(spared.Key == nil || !spared.Key(key.GetNamespace(), key.GetKey())) {
			commands = append(commands, &mobulav1.Command{
				Kind: &mobulav1.Command_DeleteKey{
					DeleteKey: &mobulav1.DeleteKey{Namespace: key.GetNamespace(), Key: key.GetKey()},
				},
			})
		}
	}
	for _, g := range s.groups.from("") {
		if slices.Contains(namespaces, keyspace.DetachedGroups) && !spared.Groups[string(g.GetGroupId())] {
			commands = append(commands,
				&mobulav1.Command{Kind: &mobulav1.Command_RemoveGroup{RemoveGroup: g.GetGroupId()}})
		}
	}
	for _, c := range commands {
		c.Sequence = 1
		s.applyCommand(c) // It is not refused, because it was made from a record of the state.
	}
	s.changes = nil
}
