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
//
// A node that is gone may start again with the same id. So a template with a hard affinity never remembers that its
// node is gone: a task fails only on an answer that the control plane has given after the task's submission. A template
// with a soft affinity remembers it until the node is back.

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

// end makes the next wait count from its own start.
func (o *targetOutage) end() { o.since = 0 }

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
		inGroup, asked, version := t.Group != nil, sb.Loop.Now(), sb.nodes.currentVersion()
		sb.Loop.GoBackground(func() {
			gone, ok := errors.AsType[*kernel.NoNodeError](sb.connectTarget(j, node, inGroup))
			if !ok {
				return
			}
			sb.Loop.Locked(func() {
				// If the node has come back since the request, OnNodeAlive has already been called.
				if version == sb.nodes.currentVersion() || !sb.nodes.isAlive(node) {
					sb.targetGone(j, gone, asked)
				}
			})
		})
	}
	if searchOf(t).outage.check(t, sb.Shared, sb.peers) {
		sb.runAnywhere(t)
		sb.expireRefusalsLater(t)
	}
}

// connectTarget connects a job to a target. If the target is gone, it returns a *kernel.NoNodeError. It runs without
// the lock.
func (sb *Spillback) connectTarget(j *kernel.Job, node id.Node, inGroup bool) error {
	ctx, cancel := context.WithTimeout(sb.Ctx, peers.DialTimeout)
	defer cancel()
	record, err := sb.peers.LiveNode(ctx, node)
	if err != nil {
		return err
	}
	if record.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DRAINING && !inGroup { // See sendsDespiteDrain.
		return &kernel.NoNodeError{Node: node, Drained: true}
	}
	_, err = sb.peers.LinkTo(ctx, j, node)
	return err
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

// affinityTo returns the affinity of a template if it names that node, and otherwise nil.
func affinityTo(t *kernel.Template, node id.Node) *mobulav1.SchedulingStrategy_NodeAffinity {
	if a := t.Options.GetSchedulingStrategy().GetNodeAffinity(); string(a.GetNodeId()) == string(node[:]) {
		return a
	}
	return nil
}

// targetGone handles the answer that a node is unknown, dead or draining. asked is the time of the request. The job's
// waiting tasks with a soft affinity for the node may then run anywhere, and those with a hard affinity fail. The tasks
// of a placement group keep waiting, because their bundles get another node.
func (sb *Spillback) targetGone(j *kernel.Job, gone *kernel.NoNodeError, asked int64) {
	for _, t := range j.SortedTemplates() {
		affinity := affinityTo(t, gone.Node)
		if affinity == nil || j.Ended() || t.Uses == 0 || len(t.Routing.Targets) == 0 || t.Class.Queued() == 0 {
			continue
		}
		sb.peers.EndBackOff(j, gone.Node) // The next task need not wait for its own answer.
		if searchOf(t).outage.end(); affinity.GetSoft() {
			sb.nodes.follow(gone.Node) // It may not have joined yet, and a first epoch is not among the deaths.
			sb.runAnywhere(t)
		} else {
			sb.failQueued(t, gone.Refusal(t), asked)
		}
	}
}

// failQueued fails the queued tasks of a template that this node cannot run. It leaves out the tasks that were
// submitted after the time asked, because the error may be out of date for them.
func (sb *Spillback) failQueued(t *kernel.Template, e *mobulav1.ErrorValue, asked int64) {
	for _, s := range sb.Sched.TakeBacklog(t.Class, t.Class.Queued(), sb.Loop.Now()) {
		switch w := kernel.TaskOf(s); {
		case w.Done() || s.State() != scheduler.Idle:
		case w.Submitted > asked:
			sb.tasks.Schedule(w)
		default:
			sb.tasks.Fail(w, e)
		}
	}
}

// runAnywhere lets any node run the tasks of a template with a soft affinity, until preferAgain is called.
func (sb *Spillback) runAnywhere(t *kernel.Template) {
	t.Routing.Anywhere = true
	sb.reclassify(t)
}

// preferAgain reverses runAnywhere.
func (sb *Spillback) preferAgain(t *kernel.Template) {
	if t.Routing.Anywhere && t.Uses > 0 && !t.Job.Ended() && !sb.Loop.Closing() {
		t.Routing.Anywhere = false
		searchOf(t).outage.end()
		sb.reclassify(t)
	}
}

// OnNodeAlive sends the tasks that have a soft affinity for a node to that node again.
func (sb *Spillback) OnNodeAlive(node id.Node) {
	for _, j := range sb.jobs.All() {
		for _, t := range j.TemplatesWhere(func(t *kernel.Template) bool { return affinityTo(t, node) != nil }) {
			sb.preferAgain(t)
		}
	}
}

// probePreferred connects to the preferred node of a template whose tasks run anywhere. No task waits for that. If the
// node is alive but still unreachable, the next expiry of the refusals repeats the attempt.
func (sb *Spillback) probePreferred(t *kernel.Template) {
	node := id.Node(t.Options.GetSchedulingStrategy().GetNodeAffinity().GetNodeId())
	sb.Loop.GoBackground(func() {
		err := sb.connectTarget(t.Job, node, false)
		sb.Loop.Locked(func() {
			switch _, gone := errors.AsType[*kernel.NoNodeError](err); {
			case err == nil:
				sb.preferAgain(t)
			case !gone && t.Uses > 0 && !t.Job.Ended():
				sb.expireRefusalsLater(t)
			}
		})
	})
}
