package service

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// stepOf returns a step of an explanation that is about a task. It has no depth, text or node.
func (ex *explainer) stepOf(t *task) *mobulav1.ExplanationStep {
	step := &mobulav1.ExplanationStep{
		TaskId: bytes.Clone(t.idBytes()), Function: t.tmpl.name, Reason: ex.reasonOf(t.latest()),
	}
	if a := t.actor(); a != nil {
		step.ActorId = bytes.Clone(a.id[:])
	}
	if step.Reason == mobulav1.WaitReason_WAIT_REASON_INFEASIBLE && t.tmpl.mayRunElsewhere(ex.shared) {
		step.Reason = mobulav1.WaitReason_WAIT_REASON_RESOURCES
	}
	return step
}

// mayRunElsewhere reports whether another node may be able to run the template's tasks, as far as this node has
// learned.
func (t *template) mayRunElsewhere(sh *shared) bool {
	return sh.cfg.Network != nil && !t.routing.localOnly && !t.routing.selection.noneCan
}

// infeasible reports whether a task is queued, and no live node can run it. A task that waits for its placement group
// is not infeasible.
func (t *task) infeasible(sh *shared) bool {
	return !t.Done() && t.Sched.State() == scheduler.Queued && t.Sched.Class.Infeasible() &&
		!t.tmpl.routing.undecided &&
		t.tmpl.options.GetSchedulingStrategy().GetPlacementGroup() == nil && !t.tmpl.mayRunElsewhere(sh)
}

// reasonOf returns why a task has not finished, as far as this node knows.
func (ex *explainer) reasonOf(t *task) mobulav1.WaitReason {
	switch {
	case t.Done() || t.forwardedTo() != nil || t.PausedUntil() != 0:
		return mobulav1.WaitReason_WAIT_REASON_UNSPECIFIED
	case t.Run != 0 && !t.begun():
		return mobulav1.WaitReason_WAIT_REASON_ACTOR_BUSY
	case t.Run != 0 && t.blocks():
		return mobulav1.WaitReason_WAIT_REASON_GET
	case t.Missing() > 0 && ex.waitsForEnv(t):
		return mobulav1.WaitReason_WAIT_REASON_RUNTIME_ENV
	case t.Missing() > 0:
		return mobulav1.WaitReason_WAIT_REASON_ARGUMENTS
	case t.Sched.State() == scheduler.Queued:
		reason, _ := ex.whyQueued(t)
		return reason
	case t.Executor() != nil || t.tmpl.kind != mobulav1.TemplateKind_TEMPLATE_KIND_METHOD || t.actor() == nil:
		return mobulav1.WaitReason_WAIT_REASON_UNSPECIFIED
	case t.actor().State() == lifecycle.Alive:
		return mobulav1.WaitReason_WAIT_REASON_ACTOR_BUSY
	default:
		return mobulav1.WaitReason_WAIT_REASON_ACTOR_STARTING
	}
}

// whyQueued returns why a task is in the scheduler's queue, and that reason in words. INFEASIBLE means only that this
// node can never run the task.
func (ex *explainer) whyQueued(t *task) (mobulav1.WaitReason, string) {
	e := ex.sched.Explain(&t.Sched, ex.loop.now())
	switch unreachable, all := ex.problems.unreachableFor(t.tmpl); {
	case e.Unplaceable && all:
		return mobulav1.WaitReason_WAIT_REASON_UNREACHABLE, unreachable
	case e.Closed:
		return mobulav1.WaitReason_WAIT_REASON_PLACEMENT_GROUP, "its placement group does not have its resources yet"
	case e.Unplaceable && t.tmpl.options.GetSchedulingStrategy().GetPlacementGroup() != nil:
		return mobulav1.WaitReason_WAIT_REASON_PLACEMENT_GROUP, "waits for room in its placement group"
	case e.Unplaceable && t.tmpl.routing.undecided:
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
			names = append(names, className(h.Class))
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
func (ex *explainer) lastingDeadlocks(blocked []*task, limit int) []*mobulav1.Deadlock {
	var deadlocks []*mobulav1.Deadlock
	seen := make(map[*task]bool)
	for _, t := range blocked {
		if d := t.extras().clusterDeadlock; d != nil && len(deadlocks) < limit {
			deadlocks = append(deadlocks, proto.CloneOf(d))
		}
		if !t.extras().deadlockReported || seen[t] || len(deadlocks) == limit {
			continue
		}
		cycle := ex.findDeadlock(t, true)
		if len(cycle) == 0 || slices.ContainsFunc(cycle, func(x *task) bool { return seen[x] }) {
			continue
		}
		d := &mobulav1.Deadlock{JobId: bytes.Clone(cycle[0].tmpl.job.id[:])}
		for _, x := range cycle {
			seen[x] = true
			step := ex.stepOf(x)
			step.Text, step.NodeId = ex.explainObject(x.object()), bytes.Clone(ex.id[:])
			d.Cycle = append(d.Cycle, step)
		}
		deadlocks = append(deadlocks, d)
	}
	return deadlocks
}
