package activity

import (
	"bytes"
	"cmp"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// MergeTask combines what several nodes remember of one task. The task's owner gives its row, and the node that runs
// the task adds the worker and the times of the run. The field Task is nil if no node has a record of the task.
// MergeTask takes ownership of the shares.
func MergeTask(shares []*mobulav1.GetTaskResponse) *mobulav1.GetTaskResponse {
	slices.SortStableFunc(shares, func(a, b *mobulav1.GetTaskResponse) int {
		return cmp.Or(trueFirst(a.GetTask() != nil, b.GetTask() != nil),
			trueFirst(!a.GetForwarded(), !b.GetForwarded()),
			cmp.Compare(b.GetTask().GetSubmittedUnixNs(), a.GetTask().GetSubmittedUnixNs()))
	})
	resp := shares[0]
	resp.Forwarded = false
	for _, share := range shares[1:] {
		resp.FailedAttempts, resp.Consumers = append(resp.FailedAttempts, share.GetFailedAttempts()...),
			append(resp.Consumers, share.GetConsumers()...)
		resp.ConsumersOmitted += share.GetConsumersOmitted()
		addRun(resp.GetTask(), share.GetTask())
	}
	slices.SortStableFunc(resp.FailedAttempts, func(a, b *mobulav1.TaskAttempt) int {
		return cmp.Compare(a.GetEndedUnixNs(), b.GetEndedUnixNs())
	})
	if excess := len(resp.Consumers) - ArgumentsMax; excess > 0 {
		resp.Consumers, resp.ConsumersOmitted = resp.Consumers[:ArgumentsMax], resp.ConsumersOmitted+uint32(excess)
	}
	if t := resp.GetTask(); t != nil && t.GetSpeculation() == 0 {
		// A node retries a forwarded task without telling the owner. An extra attempt may have failed after the first.
		t.Attempt = max(t.Attempt, uint32(len(resp.FailedAttempts)+1))
	}
	return resp
}

// addRun completes the owner's row of a forwarded task from the row of another node, unless that row is about an
// earlier attempt.
func addRun(row, run *mobulav1.TaskInfo) {
	finished, forwarded := row.GetEndedUnixNs() > 0, len(row.GetNodeId()) > 0 && len(row.GetWorkerId()) == 0
	if run == nil || !forwarded || finished != (run.GetEndedUnixNs() > 0) {
		return
	}
	// An owner reports every forwarded task as running.
	if !finished && row.GetState() == mobulav1.TaskState_TASK_STATE_RUNNING {
		row.State = run.GetState()
	}
	// A call may have gone on to a third node, because its actor's owner is not the node that runs the actor.
	if len(run.GetWorkerId()) > 0 &&
		(bytes.Equal(run.GetNodeId(), row.GetNodeId()) || row.GetKind() == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD) {
		row.NodeId, row.WorkerId, row.Pid = run.GetNodeId(), run.GetWorkerId(), run.GetPid()
		row.BegunUnixNs, row.EndedUnixNs = run.GetBegunUnixNs(), run.GetEndedUnixNs()
	}
}
