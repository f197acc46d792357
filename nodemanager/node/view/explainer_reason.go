package view

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// stepOf returns a step of an explanation that is about a task. It has no depth, text or node.
func (ex *Explainer) stepOf(t *kernel.Task) *mobulav1.ExplanationStep {
	step := &mobulav1.ExplanationStep{
		TaskId: bytes.Clone(t.IDBytes()), Function: t.Template.Name, Reason: ex.reasonOf(t.Latest()),
	}
	if a := t.Target(); a != nil {
		step.ActorId = bytes.Clone(a.ID[:])
	}
	if step.Reason == mobulav1.WaitReason_WAIT_REASON_INFEASIBLE && mayRunElsewhere(t.Template, ex.Shared) {
		step.Reason = mobulav1.WaitReason_WAIT_REASON_RESOURCES
	}
	return step
}

// mayRunElsewhere reports whether another node may be able to run the template's tasks, as far as this node has
// learned.
func mayRunElsewhere(t *kernel.Template, sh *kernel.Shared) bool {
	return sh.Config.Network != nil && !t.Routing.LocalOnly && !sh.Cluster.Placement.Candidates(t).NoneCan
}

// isInfeasible reports whether a task is queued, and no live node can run it. A task that waits for its placement group
// is not infeasible.
func isInfeasible(t *kernel.Task, sh *kernel.Shared) bool {
	return !t.Done() && t.Sched.State() == scheduler.Queued && t.Sched.Class.Infeasible() &&
		!t.Template.Routing.Undecided &&
		t.Template.Options.GetSchedulingStrategy().GetPlacementGroup() == nil && !mayRunElsewhere(t.Template, sh)
}

// reasonOf returns why a task has not finished, as far as this node knows.
func (ex *Explainer) reasonOf(t *kernel.Task) mobulav1.WaitReason {
	switch {
	case t.Done() || t.ForwardedTo() != nil || t.PausedUntil() != 0:
		return mobulav1.WaitReason_WAIT_REASON_UNSPECIFIED
	case t.Run != 0 && !hasBegun(t):
		return mobulav1.WaitReason_WAIT_REASON_ACTOR_BUSY
	case t.Run != 0 && isBlocked(t):
		return mobulav1.WaitReason_WAIT_REASON_GET
	case ex.waitsForTransfer(t):
		return mobulav1.WaitReason_WAIT_REASON_TRANSFER
	case t.Missing() > 0 && ex.waitsForEnv(t):
		return mobulav1.WaitReason_WAIT_REASON_RUNTIME_ENV
	case t.Missing() > 0:
		return mobulav1.WaitReason_WAIT_REASON_ARGUMENTS
	case t.Sched.State() == scheduler.Queued:
		reason, _ := ex.whyQueued(t)
		return reason
	case t.Executor() != nil || t.Template.Kind != mobulav1.TemplateKind_TEMPLATE_KIND_METHOD || t.Target() == nil:
		return mobulav1.WaitReason_WAIT_REASON_UNSPECIFIED
	case t.Target().State() == lifecycle.Alive:
		return mobulav1.WaitReason_WAIT_REASON_ACTOR_BUSY
	default:
		return mobulav1.WaitReason_WAIT_REASON_ACTOR_STARTING
	}
}

// whyQueued returns why a task is in the scheduler's queue, and that reason in words. INFEASIBLE means only that this
// node can never run the task.
func (ex *Explainer) whyQueued(t *kernel.Task) (mobulav1.WaitReason, string) {
	e := ex.Sched.Explain(&t.Sched, ex.Loop.Now())
	switch unreachable, all := ex.problems.UnreachableFor(t.Template); {
	case e.Unplaceable && all:
		return mobulav1.WaitReason_WAIT_REASON_UNREACHABLE, unreachable
	case e.Closed:
		return mobulav1.WaitReason_WAIT_REASON_PLACEMENT_GROUP, "its placement group does not have its resources yet"
	case e.Unplaceable && t.Template.Options.GetSchedulingStrategy().GetPlacementGroup() != nil:
		return mobulav1.WaitReason_WAIT_REASON_PLACEMENT_GROUP, "waits for room in its placement group"
	case e.Unplaceable && t.Template.Routing.Undecided:
		return mobulav1.WaitReason_WAIT_REASON_RESOURCES, e.UnmetConstraint
	case e.Unplaceable:
		return mobulav1.WaitReason_WAIT_REASON_INFEASIBLE, cmp.Or(e.UnmetConstraint,
			"it needs "+t.Sched.Class.Spec().Shape.String())
	case len(e.Short) > 0:
		return mobulav1.WaitReason_WAIT_REASON_RESOURCES, describeShort(e.Short)
	case e.NoWorker != "":
		return mobulav1.WaitReason_WAIT_REASON_WORKER, e.NoWorker
	default:
		return mobulav1.WaitReason_WAIT_REASON_RESOURCES, "it is the turn of other work"
	}
}

// describeShort names the resources of which too little is free, and their first holders.
func describeShort(shortages []scheduler.Short) string {
	const holdersMax = 3
	parts := make([]string, 0, len(shortages))
	for _, short := range shortages {
		text := "short of " + short.String()
		var names []string
		for _, h := range short.Holders[:min(len(short.Holders), holdersMax)] {
			names = append(names, kernel.ClassName(h.Class))
		}
		if len(short.Holders) > holdersMax {
			names = append(names, "others")
		}
		if len(names) > 0 {
			text += "; held by " + strings.Join(names, ", ")
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, "; ")
}

// lastingDeadlocks returns at most limit deadlocks of which a driver was warned, and in which one of the blocked tasks
// still is.
func (ex *Explainer) lastingDeadlocks(blocked []*kernel.Task, limit int) []*mobulav1.Deadlock {
	var deadlocks []*mobulav1.Deadlock
	seen := make(map[*kernel.Task]bool)
	for _, t := range blocked {
		if d := t.Extras().ClusterDeadlock; d != nil && len(deadlocks) < limit {
			deadlocks = append(deadlocks, proto.CloneOf(d))
		}
		if !t.Extras().DeadlockReported || seen[t] || len(deadlocks) == limit {
			continue
		}
		cycle := ex.findDeadlock(t, true)
		if len(cycle) == 0 || slices.ContainsFunc(cycle, func(x *kernel.Task) bool { return seen[x] }) {
			continue
		}
		d := &mobulav1.Deadlock{JobId: bytes.Clone(cycle[0].Template.Job.ID[:])}
		for _, x := range cycle {
			seen[x] = true
			step := ex.stepOf(x)
			step.Text, step.NodeId = ex.explainObject(x.Object()), bytes.Clone(ex.ID[:])
			d.Cycle = append(d.Cycle, step)
		}
		deadlocks = append(deadlocks, d)
	}
	return deadlocks
}

// workAhead names the work that goes before the queued tasks of a template, on this node or on a peer. It returns "" if
// there is none.
func (ex *Explainer) workAhead(t *kernel.Template) string {
	if text := execution.DescribeAhead(t.Class, t.Class.Standby(ex.Sched, ex.Loop.Now()).Ahead); text != "" {
		return text
	}
	return ex.Cluster.Placement.Candidates(t).WorkAhead
}
