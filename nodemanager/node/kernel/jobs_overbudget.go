package kernel

// OverBudget counts how often a node has given up a protection against the loss of a node, since it started.
type OverBudget struct {
	Lineage uint64 // the tasks whose lineage was not retained
	Records uint64 // the objects that got no lineage record, or whose record the control plane has refused
}

// OverBudget returns the counts of all jobs.
func (jt *JobTable) OverBudget() OverBudget { return jt.overBudget }

// NoteLineageOverBudget counts a task whose lineage does not fit into its job's budget, and warns the driver once.
func (jt *JobTable) NoteLineageOverBudget(j *Job) {
	jt.overBudget.Lineage++
	jt.WarnOnce(j,
		"The job's budget for lineage is full on node "+jt.ID.String()+", so further results cannot be reconstructed.",
		"Release the refs of results that are no longer needed, or start the node with a larger --job-bytes.")
}

// NoteRecordOverBudget counts a lineage record that does not fit into its job's budget, and warns the driver once.
func (jt *JobTable) NoteRecordOverBudget(j *Job) {
	jt.overBudget.Records++
	jt.WarnOnce(j,
		"The job's budget for records is full on node "+jt.ID.String()+
			", so further objects and actors that it owns would be lost with it.",
		"Keep fewer of its refs on other nodes, or start the node with a larger --job-bytes.")
}

// NoteRecordsRefused counts lineage records that do not fit into the control plane, and warns the driver once.
func (jt *JobTable) NoteRecordsRefused(j *Job, count int) {
	jt.overBudget.Records += uint64(count)
	jt.WarnOnce(j,
		"The cluster's table of records is full, so further objects and actors of node "+jt.ID.String()+
			" would be lost with it.",
		"The node records them when there is room again. Keep fewer refs on other nodes than their owners.")
}
