package kernel

import "time"

const (
	// checkpointTableWarning is how full a shard's table of checkpoints must be for a warning, in per cent.
	checkpointTableWarning = 80 // limits.md: checkpointTableWarning
	// A report of that table hides lower ones for tableReportHides, because they may come from other shards. Without a
	// later commit, it is shown for tableReportLasts.
	tableReportHides, tableReportLasts = time.Minute, time.Hour
)

// checkpointTableReport is what a commit has said about the table of checkpoints in its shard.
type checkpointTableReport struct {
	percent uint32
	at      int64 // on the node's clock
}

// NoteCheckpointTable records how full the table of checkpoints was after a commit of a job's actor. If the table is
// nearly full, the job is warned once.
func (jt *JobTable) NoteCheckpointTable(j *Job, percent uint32) {
	now, r := jt.Loop.Now(), &jt.checkpointTable
	if percent >= r.percent || now-r.at > int64(tableReportHides) {
		*r = checkpointTableReport{percent, now}
	}
	if percent >= checkpointTableWarning {
		jt.WarnOnce(j,
			"The control plane's table of checkpoints is nearly full. "+
				"When it is full, a durable call fails if it makes the state of its actor larger.",
			"Keep less in the checkpoints, or let the actors that are no longer needed exit.")
	}
}

// CheckpointTablePercent returns the highest value that NoteCheckpointTable has got lately, or 0.
func (jt *JobTable) CheckpointTablePercent() uint32 {
	if jt.Clock()-jt.checkpointTable.at > int64(tableReportLasts) {
		return 0
	}
	return jt.checkpointTable.percent
}
