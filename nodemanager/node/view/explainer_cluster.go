package view

import (
	"bytes"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/activity"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
)

// A deadlock may pass through several nodes, none of which sees a cycle. So if a long wait leads to another node, this
// node collects the graph of waits from the nodes that it leads to, and searches that graph.
//
// The nodes answer at different times, so their parts could form a cycle that never existed. Two rules prevent that. A
// node reports a get only if it has lasted for a whole tick, and a collection counts only if it takes less than a tick.
// All gets of a collected graph were therefore waiting when the collection began.
//
// Each node of a cycle may find it. The node with the blocked task that has the lowest id reports it, and confirms it
// at every tick.

// waitGraphIDsMax bounds the ids in the conditions of one answer, which then has about 400 kB of them.
const waitGraphIDsMax = 20_000

// searchCluster starts a search from the tasks that are due, and from those that are known to be in a deadlock through
// several nodes. If a search is still running, it does nothing.
func (ex *Explainer) searchCluster(due []*kernel.Task) {
	if ex.Config.Network == nil || ex.searching {
		return
	}
	for _, s := range ex.running.Slots() {
		if t := s.Task; t != nil && t.Extras().ClusterDeadlock != nil && !slices.Contains(due, t) {
			due = append(due, t)
		}
	}
	roots := make([]id.Task, len(due))
	for i, t := range due {
		roots[i] = t.ID()
	}
	ex.searching = len(due) > 0 && ex.Loop.GoBackground(func() { ex.runSearch(due, roots) })
}

// runSearch searches from some blocked tasks, whose ids are roots, and reports what it finds. The caller must not hold
// the lock.
func (ex *Explainer) runSearch(blocked []*kernel.Task, roots []id.Task) {
	graph, inTime := ex.fanout.CollectWaits(ex.Ctx, roots, ex.waitGraph)
	cycles := graph.Cycles(roots)
	ex.Loop.Locked(func() {
		ex.searching = false
		for i, t := range blocked {
			if inTime && !t.Done() && t.Extras().WaitTicks >= longWaitTicks {
				ex.noteClusterDeadlock(t, cycles[roots[i]])
			}
		}
	})
}

// noteClusterDeadlock notes the cycle for which a task stands, or that there is none. It warns the driver of a new one.
func (ex *Explainer) noteClusterDeadlock(t *kernel.Task, cycle []*mobulav1.ExplanationStep) {
	x := t.Extend()
	if !activity.SpansNodes(cycle) {
		x.ClearClusterDeadlock()
		return
	}
	if x.EnterClusterDeadlock(&mobulav1.Deadlock{JobId: bytes.Clone(t.Template.Job.ID[:]), Cycle: cycle}) {
		ex.jobs.Warn(t.Template.Job, activity.DescribeSteps(cycle)...)
	}
}

// waitGraph returns this node's part of the graph that begins at some tasks. The caller must not hold the lock.
func (ex *Explainer) waitGraph(roots []id.Task) []*mobulav1.WaitingTask {
	ex.Loop.BeginEvent()
	defer ex.Loop.Unlock()
	var rows []*mobulav1.WaitingTask
	s := ex.newSearch(true)
	for _, tid := range roots {
		o := ex.Dir.Lookup(tid.Object(0))
		if o == nil || o.Value() != nil {
			continue
		}
		if t, ok := o.Producer.(*kernel.Task); ok {
			s.build(t)
		} else if l := ex.producingPeer(o); l != nil {
			rows = append(rows, referral(tid, l))
		}
	}
	room := waitGraphIDsMax - len(rows)
	for _, t := range s.order {
		w, size := s.found[t], 1
		for _, x := range w.needs {
			size += len(x.tasks) + len(x.borrowed)
		}
		switch {
		case t.Done() || size > room:
			continue
		case t.ForwardedTo() != nil:
			rows = append(rows, referral(t.ID(), t.ForwardedTo()))
		case w.live || t.Run != 0 && hasBegun(t) && t.Extras().WaitTicks < longWaitTicks:
			continue
		default:
			rows = ex.appendWaitingTask(rows, t, w.needs)
		}
		room -= size
	}
	return rows
}

// appendWaitingTask appends the row of a task, and a referral for each borrowed object that the task waits for.
func (ex *Explainer) appendWaitingTask(
	rows []*mobulav1.WaitingTask, t *kernel.Task, needs []need,
) []*mobulav1.WaitingTask {
	row := &mobulav1.WaitingTask{TaskId: bytes.Clone(t.IDBytes()), Step: ex.stepOf(t)}
	row.Step.Text = stateapi.Shorten(ex.explainObject(t.Object())) + " (on node " + ex.ID.String() + ")"
	row.Step.NodeId = bytes.Clone(ex.ID[:])
	for _, x := range needs {
		condition := &mobulav1.WaitCondition{Count: uint32(x.count)}
		for _, other := range x.tasks {
			condition.TaskIds = append(condition.TaskIds, bytes.Clone(other.IDBytes()))
		}
		for _, borrowed := range x.borrowed {
			r := referral(borrowed.Object.ID.Task(), borrowed.Link)
			rows, condition.TaskIds = append(rows, r), append(condition.TaskIds, r.GetTaskId())
		}
		row.Conditions = append(row.Conditions, condition)
	}
	return append(rows, row)
}

// referral says that the peer of a link knows more about a task.
func referral(tid id.Task, l *kernel.Link) *mobulav1.WaitingTask {
	return &mobulav1.WaitingTask{TaskId: tid[:], AskNodeId: bytes.Clone(l.Node[:])}
}
