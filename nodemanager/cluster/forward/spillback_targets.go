package forward

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// A node affinity or a placement group restricts the tasks of a template to some nodes, which are its targets. This
// file connects to them, and decides what happens if they are gone or unreachable.

// outageGap is the pause between two checks after which an outage begins again. While tasks wait, the scheduler causes
// a check every 50 ms.
const outageGap = 5 * time.Second

// targetOutage measures for how long the tasks of a template have waited without a link to any of their targets.
type targetOutage struct {
	since, checked int64
	reported       bool // the tasks were told that their nodes are unreachable
}

// continues notes that tasks are still waiting, and returns for how long they have.
func (o *targetOutage) continues(now int64) time.Duration {
	if o.since == 0 || now-o.checked > int64(outageGap) {
		o.since = now
	}
	o.checked = now
	return time.Duration(now - o.since)
}

// connectTargets connects a job to the targets of a template whose tasks wait.
func (sb *Spillback) connectTargets(t *kernel.Template) {
	j := t.Job
	for _, node := range t.Routing.Targets {
		// A link that is still being opened does not count, because its node may be declared dead long before the dial
		// fails.
		if peers.Avoids(j, node, sb.Loop.Now()) || j.IsConnectedTo(node) && !j.LinkTo(node).Draining {
			continue
		}
		sb.peers.BackOff(j, node) // It paces the attempts.
		inGroup := t.Group != nil
		sb.Loop.GoBackground(func() {
			ctx, cancel := context.WithTimeout(sb.Ctx, peers.DialTimeout)
			defer cancel()
			record, err := sb.peers.LiveNode(ctx, node)
			if record.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DRAINING && !inGroup { // See sendsDespiteDrain.
				err = &kernel.NoNodeError{Node: node, Drained: true}
			} else if err == nil {
				_, err = sb.peers.LinkTo(ctx, j, node)
			}
			if gone, ok := errors.AsType[*kernel.NoNodeError](err); ok {
				sb.Loop.Locked(func() { sb.targetGone(t, gone) })
			}
		})
	}
	if searchOf(t).outage.check(t, sb.Shared, sb.peers) {
		sb.targetGone(t, &kernel.NoNodeError{Node: t.Routing.Targets[0]})
	}
}

// check limits the wait for targets that are alive but unreachable. The limit is longer than a lease, so a target that
// has failed is declared dead first. Each such wait uses a retry. With a soft affinity, check instead reports that the
// tasks should run anywhere.
func (o *targetOutage) check(t *kernel.Template, sh *kernel.Shared, links *peers.Links) (anywhere bool) {
	switch targets, limit := t.Routing.Targets, peers.DialTimeout+sh.Config.ExtraLease; {
	case !t.Class.Infeasible() || slices.ContainsFunc(targets, t.Job.IsConnectedTo):
		if o.reported {
			for _, w := range queuedTasks(t) {
				sh.Lifecycle.Routing().NodesReached(&w.Task)
			}
		}
		*o = targetOutage{}
	case o.continues(sh.Loop.Now()) < limit, slices.ContainsFunc(targets, func(node id.Node) bool {
		return links.WhyUnavailable(node) == ""
	}):
	case t.Options.GetSchedulingStrategy().GetNodeAffinity().GetSoft():
		return true
	default:
		*o = targetOutage{reported: true}
		why := fmt.Errorf("node %v has tried for %v to connect to node %v, where it must run (%s)", sh.ID, limit,
			targets[0], links.WhyUnavailable(targets[0]))
		for _, w := range queuedTasks(t) {
			sh.Lifecycle.Routing().NodesUnreached(&w.Task, unreachedError(w, why), sh.Loop.Now())
		}
		sh.Loop.ApplyLifecycleEffects()
	}
	return false
}

// queuedTasks returns the tasks of a template that wait only for a node.
func queuedTasks(t *kernel.Template) (queued []*kernel.Task) {
	for _, s := range t.Job.Sched.Tasks(func(c *scheduler.Class) bool { return c == t.Class }) {
		if w := kernel.TaskOf(s); !w.Done() && w.Executor() == nil && w.Missing() == 0 {
			queued = append(queued, w)
		}
	}
	return queued
}

// unreachedError returns the error of a task whose targets are unreachable. For a constructor, it is the error of the
// actor's calls.
func unreachedError(t *kernel.Task, why error) *mobulav1.ErrorValue {
	if a := t.Target(); a != nil {
		return a.Identity().Unreachable(why)
	}
	return &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_NODE_LOST,
		Message:   fmt.Sprintf("%s cannot start, because %v", t.Template.Name, why),
		Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		Hint:      "check the network between these nodes, or raise max_retries to wait longer",
	}
}

// targetGone handles a template whose target is dead, draining or unreachable. With a soft affinity its tasks may run
// anywhere, and otherwise they fail.
func (sb *Spillback) targetGone(t *kernel.Template, gone *kernel.NoNodeError) {
	affinity := t.Options.GetSchedulingStrategy().GetNodeAffinity()
	switch {
	case t.Job.Ended() || affinity == nil: // The bundles of a placement group get another node.
	case affinity.GetSoft():
		t.Routing.Anywhere = true
		sb.reclassify(t)
	default:
		t.Routing.NoNode = gone.Refusal(t)
		sb.reclassify(t)
	}
}
