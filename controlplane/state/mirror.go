package state

import (
	"cmp"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// An actor depends on its job and its nodes, and dies with them. Every shard except shard 0 therefore keeps a mirror: a
// copy of the tables of nodes and jobs, which Mirror commands update. The shard applies the same consequences to its
// own actors and lineage as shard 0 does. Before using such a shard, a caller ensures that its cluster revision has
// reached that of shard 0. A command that was on its way when its sender died may still arrive before the Mirror. It
// then counts as older than the death, whose consequences apply to what it has written.
//
// A node or job only moves forward (alive, draining, dead, next epoch; a later ended_revision), and a record that is
// not ahead of the copy is ignored. Any server may therefore send a Mirror, twice or late.
//
// Shard 0 keeps a journal of recent changes, so that the other shards apply them one by one, with the same
// consequences. A mirror that is further behind receives the difference of the tables instead. The same epochs end
// then, but the mirror may miss that a node was drained first, which costs its actors a restart.

const (
	// partBytes is about how much a Mirror or an Adopt holds.
	partBytes = 1 << 20
	// journalLength is how many changes the journal holds.
	journalLength = 1024
)

// ClusterRevision returns the revision of shard 0 at which nodes, jobs or limits changed last, as far as this shard
// knows.
func (v *View) ClusterRevision() uint64 { return v.clusterRevision }

// mirrored reports whether this is shard 0, and there are others.
func (s *State) mirrored() bool { return s.slots.Has(clusterSlot) && s.slots != AllSlots() }

// clusterChanged notes that other shards have something to learn.
func (s *State) clusterChanged() {
	if s.mirrored() {
		s.clusterRevision = s.revision
	}
}

// keepForMirrors puts the last change, which is of a node or a job, into the journal.
func (s *State) keepForMirrors() {
	if s.mirrored() {
		s.clusterChanged()
		s.setJournal(s.changes[len(s.changes)-1].Event)
	}
}

func (s *State) setJournal(e *mobulav1.RecordEvent) {
	s.journal.set(ordinal(e.GetRevision())+ordinal(uint64(e.GetKey().GetTable()))+string(e.GetKey().GetId()), e)
	if s.journal.len() > journalLength {
		s.journal.delete(s.journal.first())
	}
}

// MirrorOf returns the command that brings a shard's mirror up to date with shard 0.
func MirrorOf(zero, shard *View) *mobulav1.Mirror {
	from := ordinal(shard.clusterRevision + 1)
	m := &mobulav1.Mirror{Revision: zero.clusterRevision, Limits: zero.limits}
	for _, e := range zero.journal.from(from) {
		m.Records = append(m.Records, e.GetRecord())
	}
	if len(m.GetRecords()) == journalLength || m.SizeVT() > partBytes {
		m.Records, m.Partial = difference(zero, shard)
	}
	return m
}

// difference returns the first records in which shard 0 is ahead, and whether there are more. Dead nodes and finished
// jobs come last, in the order in which they ended.
func difference(zero, shard *View) ([]*mobulav1.Record, bool) {
	records := append(changedNodes(zero, shard), changedJobs(zero, shard)...)
	ended := func(r *mobulav1.Record) uint64 { return r.GetNode().GetEndedRevision() + r.GetJob().GetEndedRevision() }
	slices.SortStableFunc(records, func(a, b *mobulav1.Record) int { return cmp.Compare(ended(a), ended(b)) })
	n := 0
	for size := 0; n < len(records) && size < partBytes; n++ {
		size += records[n].SizeVT()
	}
	return records[:n], n < len(records)
}

func changedNodes(zero, shard *View) (records []*mobulav1.Record) {
	for id, r := range zero.scan(mobulav1.Table_TABLE_NODES, "") {
		if old, _ := shard.nodes.get(id); nodeAhead(r.GetNode(), old) {
			records = append(records, r)
		}
	}
	for id, node := range shard.nodes.from("") {
		if !dead(node) && !zero.nodes.has(id) { // It died so long ago that it is forgotten.
			node = &mobulav1.NodeRecord{Ref: node.GetRef(), Status: mobulav1.NodeStatus_NODE_STATUS_DEAD}
			records = append(records, &mobulav1.Record{Kind: &mobulav1.Record_Node{Node: node}})
		}
	}
	return records
}

func changedJobs(zero, shard *View) (records []*mobulav1.Record) {
	for id, job := range zero.jobs.from("") {
		if old, _ := shard.jobs.get(id); jobAhead(job, old) {
			records = append(records, &mobulav1.Record{Kind: &mobulav1.Record_Job{Job: job}})
		}
	}
	for id, job := range shard.jobs.from("") {
		if open := job.GetOpen(); (runs(job) || open) && !zero.jobs.has(id) {
			last := job.GetEndedRevision()
			job = &mobulav1.JobRecord{
				JobId: job.GetJobId(), Node: job.GetNode(), Status: mobulav1.JobStatus_JOB_STATUS_STOPPED,
			}
			if open {
				job.EndedRevision = last + 1
			}
			records = append(records, &mobulav1.Record{Kind: &mobulav1.Record_Job{Job: job}})
		}
	}
	return records
}

func nodeAhead(node, old *mobulav1.NodeRecord) bool {
	return cmp.Or(cmp.Compare(node.GetRef().GetEpoch(), old.GetRef().GetEpoch()),
		cmp.Compare(node.GetStatus(), old.GetStatus())) > 0
}

func jobAhead(job, old *mobulav1.JobRecord) bool {
	if old == nil || runs(old) {
		return old == nil || !runs(job)
	}
	return job.GetEndedRevision() > old.GetEndedRevision() && (job.GetOpen() || old.GetOpen())
}

func runs(j *mobulav1.JobRecord) bool { return j.GetStatus() == mobulav1.JobStatus_JOB_STATUS_RUNNING }

// mirror applies changes of nodes and jobs, with their consequences for this shard.
func (s *State) mirror(c *mobulav1.Mirror) *mobulav1.CommandResult {
	if s.slots.Has(clusterSlot) || s.slots == (Slots{}) {
		return refuse(mobulav1.ResultCode_RESULT_CODE_WRONG_SHARD, "shard %d keeps no mirror", s.shard)
	}
	if c.GetRevision() <= s.clusterRevision {
		return ok()
	}
	s.advance()
	for _, r := range c.GetRecords() {
		if node := r.GetNode(); node != nil {
			s.mirrorNode(node)
		} else {
			s.mirrorJob(r.GetJob())
		}
	}
	s.limits = c.GetLimits()
	if !c.GetPartial() {
		s.clusterRevision = c.GetRevision()
	}
	return ok()
}

func (s *State) mirrorNode(node *mobulav1.NodeRecord) {
	old, known := s.nodes.get(string(node.GetRef().GetNodeId()))
	if !nodeAhead(node, old) {
		return
	}
	s.setNode(node)
	switch {
	case !known || dead(old):
	case epochKey(old.GetRef()) != epochKey(node.GetRef()):
		s.supersede(old, node.GetRef())
	case dead(node):
		s.endEpoch(old, node.GetCause().GetKind(), node.GetCause().GetMessage())
	}
}

func (s *State) mirrorJob(job *mobulav1.JobRecord) {
	id := string(job.GetJobId())
	if old, _ := s.jobs.get(id); !jobAhead(job, old) {
		return
	}
	s.setJob(job)
	if !runs(job) {
		s.endWorkOf(id)
	}
}

func validateMirror(c *mobulav1.Mirror) error {
	for _, r := range c.GetRecords() {
		if r.GetNode() == nil && r.GetJob() == nil {
			return invalid("only nodes and jobs are mirrored")
		}
		if err := checkRecord(r); err != nil {
			return err
		}
	}
	return validateLimits(c.GetLimits())
}
