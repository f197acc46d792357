package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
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
func (sb *spillback) connectTargets(t *template) {
	j := t.job
	for _, node := range t.routing.targets {
		// A link that is still being opened does not count, because its node may be declared dead long before the dial
		// fails.
		if sb.loop.now() < j.spillback.selection.unavailableUntil[node] ||
			j.isConnectedTo(node) && !j.linkTo(node).draining {
			continue
		}
		sb.peers.backOff(j, node) // It paces the attempts.
		inGroup := t.group != nil
		sb.loop.goBackground(func() {
			ctx, cancel := context.WithTimeout(sb.ctx, dialTimeout)
			defer cancel()
			record, err := sb.peers.liveNode(ctx, node)
			if record.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DRAINING && !inGroup { // See sendsDespiteDrain.
				err = &noNodeError{node: node, drained: true}
			} else if err == nil {
				_, err = sb.peers.linkTo(ctx, j, node)
			}
			if gone, ok := errors.AsType[*noNodeError](err); ok {
				sb.loop.locked(func() { sb.targetGone(t, gone) })
			}
		})
	}
	if t.routing.outage.check(t, sb.shared, sb.loop, sb.peers) {
		sb.targetGone(t, &noNodeError{node: t.routing.targets[0]})
	}
}

// check limits the wait for targets that are alive but unreachable. The limit is longer than a lease, so a target that
// has failed is declared dead first. Each such wait uses a retry. With a soft affinity, check instead reports that the
// tasks should run anywhere.
func (o *targetOutage) check(t *template, sh *shared, loop *eventLoop, peers *peerLinks) (anywhere bool) {
	switch targets, limit := t.routing.targets, dialTimeout+sh.cfg.ExtraLease; {
	case !t.class.Infeasible() || slices.ContainsFunc(targets, t.job.isConnectedTo):
		if o.reported {
			for _, w := range t.queuedTasks() {
				sh.lifecycle.Routing().NodesReached(&w.Task)
			}
		}
		*o = targetOutage{}
	case o.continues(loop.now()) < limit, slices.ContainsFunc(targets, func(node id.Node) bool {
		return peers.whyUnavailable(node) == ""
	}):
	case t.options.GetSchedulingStrategy().GetNodeAffinity().GetSoft():
		return true
	default:
		*o = targetOutage{reported: true}
		why := fmt.Errorf("node %v has tried for %v to connect to node %v, where it must run (%s)", sh.id, limit,
			targets[0], peers.whyUnavailable(targets[0]))
		for _, w := range t.queuedTasks() {
			sh.lifecycle.Routing().NodesUnreached(&w.Task, unreachedError(w, why), loop.now())
		}
		loop.applyLifecycleEffects()
	}
	return false
}

// isConnectedTo reports whether a job has an open link to a node.
func (j *job) isConnectedTo(node id.Node) bool {
	l := j.linkTo(node)
	return l != nil && l.session != nil
}

// queuedTasks returns the tasks of a template that wait only for a node.
func (t *template) queuedTasks() (queued []*task) {
	for _, s := range t.job.sched.Tasks(func(c *scheduler.Class) bool { return c == t.class }) {
		if w := taskOf(s); !w.Done() && w.Executor() == nil && w.Missing() == 0 {
			queued = append(queued, w)
		}
	}
	return queued
}

// unreachedError returns the error of a task whose targets are unreachable. For a constructor, it is the error of the
// actor's calls.
func unreachedError(t *task, why error) *mobulav1.ErrorValue {
	if a := t.actor(); a != nil {
		return a.Identity().Unreachable(why)
	}
	return &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_NODE_LOST,
		Message:   fmt.Sprintf("%s cannot start, because %v", t.tmpl.name, why),
		Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		Hint:      "check the network between these nodes, or raise max_retries to wait longer",
	}
}

// targetGone handles a template whose target is dead, draining or unreachable. With a soft affinity its tasks may run
// anywhere, and otherwise they fail.
func (sb *spillback) targetGone(t *template, gone *noNodeError) {
	affinity := t.options.GetSchedulingStrategy().GetNodeAffinity()
	switch {
	case t.job.Ended() || affinity == nil: // The bundles of a placement group get another node.
	case affinity.GetSoft():
		t.routing.anywhere = true
		sb.reclassify(t)
	default:
		t.routing.noNode = gone.refusal(t)
		sb.reclassify(t)
	}
}
