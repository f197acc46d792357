package view

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
)

const (
	// awaitingScanMax is how many of a job's tasks that wait for arguments are searched for the oldest task of each
	// function.
	awaitingScanMax = 1000
	// deadlocksMax is how many deadlocks a node reports.
	deadlocksMax = 20
)

// Waiting implements stateapi.ActivitySource. It reads the heads and the lengths of the queues, and never a whole
// queue.
func (rp *Reporter) Waiting(
	ctx context.Context, only *id.Job,
) ([]stateapi.Waiting, []*mobulav1.Deadlock, error) {
	var found []stateapi.Waiting
	wanted := func(job []byte) bool { return only == nil || bytes.Equal(only[:], job) }
	add := func(x stateapi.Waiting) {
		if wanted(x.Group.GetJobId()) {
			x.Group.NodeId, x.Group.Detail = bytes.Clone(rp.ID[:]), stateapi.Shorten(x.Group.GetDetail())
			found = append(found, x)
		}
	}
	rp.Loop.BeginEvent()
	classes := rp.Sched.Stats().Classes
	blocked := rp.blockedTasks()
	for _, t := range blocked {
		detail := "waits in a get" + rp.explainer.explainPulledGets(t)
		add(rp.waitingLike(t, 1, mobulav1.WaitReason_WAIT_REASON_GET, detail))
	}
	deadlocks := slices.DeleteFunc(rp.explainer.lastingDeadlocks(blocked, deadlocksMax),
		func(d *mobulav1.Deadlock) bool { return !wanted(d.GetJobId()) })
	rp.Loop.Unlock()
	seen := make(map[*kernel.Actor]bool)
	err := cmp.Or(
		kernel.Scan(ctx, rp.Loop, slices.Values(classes), kernel.RowPiece,
			func(c scheduler.ClassStats) { rp.addQueued(c.Class, add) }, nil),
		kernel.Scan(ctx, rp.Loop, rp.jobs.Values(), 2, func(j *kernel.Job) { rp.addAwaiting(j, add) }, nil),
		kernel.Scan(ctx, rp.Loop, rp.workers.Values(), 2, func(w *kernel.Worker) { rp.addTransfers(w, add) }, nil),
		kernel.Scan(ctx, rp.Loop, rp.actors.Values(), kernel.RowPiece, func(a *kernel.Actor) {
			if !seen[a] { // An actor with aliases has several entries.
				seen[a] = true
				rp.addCalls(a, add)
			}
		}, nil),
		kernel.Scan(ctx, rp.Loop, rp.Cluster.Actors.Callees, kernel.RowPiece,
			func(a *kernel.Actor) { rp.addCalls(a, add) }, nil),
		kernel.Scan(ctx, rp.Loop, rp.groups.Values(), kernel.RowPiece,
			func(p *kernel.Group) { rp.addPendingGroup(p, add) }, nil),
	)
	return found, deadlocks, err
}

// blockedTasks returns the tasks that wait in a get on this node's workers.
func (rp *Reporter) blockedTasks() []*kernel.Task {
	var blocked []*kernel.Task
	for w := range rp.workers.Values() {
		for t := range w.BegunTasks {
			if isBlocked(t) {
				blocked = append(blocked, t)
			}
		}
	}
	slices.SortFunc(blocked, kernel.CompareTasks)
	return blocked
}

// waitingLike returns a group of count tasks for which t stands.
func (rp *Reporter) waitingLike(
	t *kernel.Task, count int, reason mobulav1.WaitReason, detail string,
) stateapi.Waiting {
	x := waitingGroup(t.Template, count, reason, detail)
	x.Group.SinceUnixNs, x.Group.TaskId = rp.Wall(t.Submitted), bytes.Clone(t.IDBytes())
	return x
}

// waitingGroup returns a group of count tasks of the template.
func waitingGroup(t *kernel.Template, count int, reason mobulav1.WaitReason, detail string) stateapi.Waiting {
	return stateapi.Waiting{Group: &mobulav1.WaitingGroup{
		JobId:    bytes.Clone(t.Job.ID[:]),
		Function: t.Name,
		Kind:     t.Kind,
		Reason:   reason,
		Detail:   detail,
		Count:    uint64(count),
	}}
}

// addQueued adds the tasks in the queue of a class.
func (rp *Reporter) addQueued(c *scheduler.Class, add func(stateapi.Waiting)) {
	if c.First() == nil {
		return
	}
	t, ok := c.First().Record.(*kernel.Task)
	if !ok {
		return // It is a placement group, which addPendingGroup adds.
	}
	reason, detail := rp.explainer.whyQueued(t)
	x := rp.waitingLike(t, c.Queued(), reason, detail)
	x.Group.Resources = rp.amounts(c.Spec().Shape)
	x.Ahead = rp.explainer.workAhead(t.Template)
	if t.Template.Options.GetSchedulingStrategy().GetPlacementGroup() == nil &&
		reason != mobulav1.WaitReason_WAIT_REASON_WORKER {
		x.Demand = restrictionsOf(t.Template.Options)
	}
	if reason == mobulav1.WaitReason_WAIT_REASON_INFEASIBLE {
		x.Constraint = c.Spec().UnmetConstraint
		if rp.Config.Network != nil && !c.Spec().LocalOnly && t.Template.Class != nil {
			x.Needs = execution.DemandOf(t.Template, rp.Shared)
		}
	}
	add(x)
}

// restrictionsOf returns a demand that says on which nodes tasks with these options may run.
func restrictionsOf(o *mobulav1.Options) *mobulav1.Demand {
	strategy := o.GetSchedulingStrategy()
	d := &mobulav1.Demand{
		LabelSelector: maps.Clone(o.GetLabelSelector()), FallbackStrategy: slices.Clone(o.GetFallbackStrategy()),
	}
	if hard := strategy.GetNodeLabels().GetHard(); len(hard) > 0 {
		d.LabelSelector = maps.Clone(hard)
	}
	if !strategy.GetNodeAffinity().GetSoft() {
		d.NodeId = bytes.Clone(strategy.GetNodeAffinity().GetNodeId())
	}
	return d
}

// amounts returns the resources of a shape by name.
func (rp *Reporter) amounts(shape *resource.Shape) map[string]int64 {
	amounts := make(map[string]int64, shape.Len())
	for i := range shape.Len() {
		c, amount := shape.At(i)
		amounts[rp.Resources.Name(c)] = amount
	}
	return amounts
}

// addAwaiting adds the tasks of a job that wait for their arguments or their environment. It leaves out calls, which
// addCalls adds.
func (rp *Reporter) addAwaiting(j *kernel.Job, add func(stateapi.Waiting)) {
	oldest, visited := make(map[*kernel.Template]*kernel.Task), 0
	for s := range j.Sched.Waiting {
		if t, ok := s.Record.(*kernel.Task); ok && oldest[t.Template] == nil {
			oldest[t.Template] = t
		}
		if visited++; visited == awaitingScanMax {
			break
		}
	}
	for _, tmpl := range j.Templates.ByNumber {
		count, latest := tmpl.Lifecycle.Awaiting()
		if count == 0 || tmpl.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
			continue
		}
		t := oldest[tmpl]
		if t == nil && latest != nil {
			t = kernel.TaskBehind(latest)
		}
		switch {
		case t == nil:
			add(waitingGroup(tmpl, count, mobulav1.WaitReason_WAIT_REASON_ARGUMENTS, "waits for its arguments"))
		case rp.explainer.waitsForEnv(t):
			add(rp.waitingLike(t, count, mobulav1.WaitReason_WAIT_REASON_RUNTIME_ENV, rp.envs.Explain(t)))
		default:
			add(rp.waitingLike(t, count, mobulav1.WaitReason_WAIT_REASON_ARGUMENTS, describeMissing(t)))
		}
	}
}

// describeMissing says which function produces the first missing argument of a task.
func describeMissing(t *kernel.Task) string {
	for _, o := range t.Refs[:t.Args] {
		if producer := kernel.TaskOfObject(o); producer != nil && o.Value() == nil {
			return "waits for a result of " + producer.Template.Name
		}
	}
	return "waits for its arguments"
}

// addTransfers adds the tasks and the calls of a worker that wait for the transfer of their arguments. The oldest task
// of each function gives the detail for all.
func (rp *Reporter) addTransfers(w *kernel.Worker, add func(stateapi.Waiting)) {
	if !rp.Cluster.Objects.AnyRemote() {
		return
	}
	waiting := make(map[*kernel.Template][]*kernel.Task)
	visit := func(t *kernel.Task) {
		if rp.explainer.waitsForTransfer(t) {
			waiting[t.Template] = append(waiting[t.Template], t)
		}
	}
	for s := range w.Sched.Tasks {
		visit(kernel.TaskOf(s))
	}
	for _, a := range w.Actors() {
		for _, call := range a.InFlight() {
			visit(kernel.TaskBehind(call))
		}
	}
	for _, tasks := range waiting {
		t := slices.MinFunc(tasks, func(a, b *kernel.Task) int { return cmp.Compare(a.Submitted, b.Submitted) })
		add(rp.waitingLike(t, len(tasks), mobulav1.WaitReason_WAIT_REASON_TRANSFER, rp.explainer.explainPulledArgs(t)))
	}
}

// addCalls adds the calls that wait for an actor, on this node or in the actor's worker. The first of them gives the
// reason for all. It leaves out the calls that addTransfers adds.
func (rp *Reporter) addCalls(a *kernel.Actor, add func(stateapi.Waiting)) {
	count, first := a.Waiting(), a.FirstWaiting()
	behind := slices.DeleteFunc(slices.Clone(callsBehind(a)), func(t *lifecycle.Task) bool {
		return rp.explainer.waitsForTransfer(kernel.TaskBehind(t))
	})
	if len(behind) > 0 {
		count, first = count+len(behind), behind[0]
	}
	if first == nil {
		return
	}
	t := kernel.TaskBehind(first)
	x := rp.waitingLike(t, count, mobulav1.WaitReason_WAIT_REASON_ACTOR_BUSY,
		fmt.Sprintf("actor %s is busy with earlier calls", a))
	switch {
	case a.State() != lifecycle.Alive:
		x.Group.Reason, x.Group.Detail = mobulav1.WaitReason_WAIT_REASON_ACTOR_STARTING,
			fmt.Sprintf("actor %s %s", a, rp.describeStart(a))
	case t.Missing() > 0:
		x.Group.Reason, x.Group.Detail = mobulav1.WaitReason_WAIT_REASON_ARGUMENTS, describeMissing(t)
	}
	x.Group.Function = a.Template.Name
	add(x)
}

// callsBehind returns the calls that have left an actor's queue and still wait on this node: in the actor's worker, or
// because they have come back from a peer. A peer reports the calls that it has.
func callsBehind(a *kernel.Actor) []*lifecycle.Task {
	if x := a.Executor(); x != nil && kernel.LinkBehind(x) == nil {
		return a.InFlight()[len(a.Running()):]
	}
	return slices.DeleteFunc(slices.Clone(a.InFlight()), func(t *lifecycle.Task) bool {
		return t.Executor() != nil || t.Done()
	})
}

// beingLookedFor describes an actor to which this node has no route.
const beingLookedFor = "is on another node that is being looked for"

// describeStart says how far the start of an actor that is not alive has come.
func (rp *Reporter) describeStart(a *kernel.Actor) string {
	if a.Remote() {
		return beingLookedFor
	}
	switch t := kernel.TaskBehind(a.CreationTask()); {
	case t.ForwardedTo() != nil:
		return "is being created at " + t.ForwardedTo().Name()
	case t.Run != 0:
		return "runs its constructor"
	case rp.explainer.waitsForTransfer(t):
		return rp.explainer.explainPulledArgs(t)
	case t.Missing() > 0:
		return "waits for the arguments or the environment of its constructor"
	default:
		return "waits for resources or a worker"
	}
}

// addPendingGroup adds a placement group that this node manages and that does not have its resources yet.
func (rp *Reporter) addPendingGroup(p *kernel.Group, add func(stateapi.Waiting)) {
	if p.ManagedElsewhere || p.Info.GetState() != mobulav1.PlacementGroupInfo_STATE_PENDING {
		return
	}
	g := &mobulav1.WaitingGroup{
		JobId:  bytes.Clone(p.Job.ID[:]),
		Reason: mobulav1.WaitReason_WAIT_REASON_RESOURCES,
		Detail: rp.groups.WhyPending(p),
		Count:  1,
	}
	if rp.groups.Infeasible(p) {
		g.Reason = mobulav1.WaitReason_WAIT_REASON_INFEASIBLE
	}
	if p.Created != 0 {
		g.SinceUnixNs = rp.Wall(p.Created)
	}
	// The bundles were validated when the group was created.
	if total, err := rp.groups.TotalShape(p.Info.GetBundles()); err == nil {
		g.Resources = rp.amounts(total)
	}
	add(stateapi.Waiting{Group: g, Demand: unplacedBundles(p)})
}

// unplacedBundles returns a demand with the bundles that have no node, and the condition that excludes the nodes of the
// other bundles.
func unplacedBundles(p *kernel.Group) *mobulav1.Demand {
	d := &mobulav1.Demand{Strategy: p.Info.GetStrategy()}
	var taken []string
	for i, b := range p.Info.GetBundles() {
		if p.Plan != nil {
			if node, settled := p.Plan.SettledNode(i); settled {
				taken = append(taken, node.String())
				continue
			}
		}
		switch last := len(d.Bundles) - 1; {
		case last >= 0 && maps.Equal(d.Bundles[last].GetResources(), b.GetResources()) &&
			maps.Equal(d.Bundles[last].GetLabelSelector(), b.GetLabelSelector()):
			d.Bundles[last].Count++
		default:
			d.Bundles = append(d.Bundles, &mobulav1.Demand{
				Resources: maps.Clone(b.GetResources()), LabelSelector: maps.Clone(b.GetLabelSelector()), Count: 1,
			})
		}
	}
	if len(taken) > 0 && len(d.Bundles) > 0 {
		slices.Sort(taken)
		d.LabelSelector = map[string]string{
			"mobula.dev/node-id": "!in(" + strings.Join(slices.Compact(taken), ",") + ")",
		}
	}
	return d
}
