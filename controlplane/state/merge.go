package state

import mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

// revisionLeap is how far Refound advances the revision: beyond all that can have been lost, so that no version of a key is given twice.
const revisionLeap = 1 << 36

// Merge returns one shard that has the records of all. The views may be of different moments, even within a split: shard 0 decides
// which jobs and nodes live, and what belongs to others ends, at the time given. Remembered results and effects are those of shard 0.
func Merge(views Views, nowUnixNs int64) *State {
	zero := views[0]
	s := New(0, AllSlots())
	s.now, s.revision, s.lastEffect, s.batches = nowUnixNs, zero.revision, zero.lastEffect, zero.batches
	s.limits, s.sweeping, s.layout = zero.limits, zero.sweeping, zero.layout
	for table := mobulav1.Table_TABLE_NODES; table <= mobulav1.Table_TABLE_LINEAGE; table++ {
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
		if v.slots != (Slots{}) { // Else it has not adopted, and its parent has the records.
			s.takeBack(v)
		}
	}
	s.prune()
	s.changes = nil
	return s
}

// takeBack replaces what the state has of a shard's slots by what that shard has.
func (s *State) takeBack(v *View) {
	slots := heritage(int(v.shard))
	s.revision = max(s.revision, v.revision)
	s.dropSlots(slots)
	for r := range v.inSlots(slots) {
		s.store(r)
	}
	for id, node := range v.nodes.from("") {
		if _, over := s.living(node.GetRef()); over != nil && !dead(node) {
			waiting := s.outbox.clone() // What waits is for a later life.
			newest, _ := s.nodes.get(id)
			s.endLife(node, newest.GetCause().GetKind(), newest.GetCause().GetMessage())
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

// Refound makes a merged state the first one of a new control plane, which has the given layout.
func Refound(s *State, layout *mobulav1.Layout) {
	s.layout = layout
	s.revision += revisionLeap
}
