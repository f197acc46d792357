package service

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
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/resource"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/stateapi"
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
func (rp *activityReporter) Waiting(
	ctx context.Context, only *id.Job,
) ([]stateapi.Waiting, []*mobulav1.Deadlock, error) {
	var found []stateapi.Waiting
	wanted := func(job []byte) bool { return only == nil || bytes.Equal(only[:], job) }
	add := func(x stateapi.Waiting) {
		if wanted(x.Group.GetJobId()) {
			x.Group.NodeId, x.Group.Detail = bytes.Clone(rp.id[:]), stateapi.Shorten(x.Group.GetDetail())
			found = append(found, x)
		}
	}
	rp.loop.beginEvent()
	classes := rp.sched.Stats().Classes
	blocked := rp.blockedTasks()
	for _, t := range blocked {
		add(rp.waitingLike(t, 1, mobulav1.WaitReason_WAIT_REASON_GET, "waits in a get"))
	}
	deadlocks := slices.DeleteFunc(rp.explainer.lastingDeadlocks(blocked, deadlocksMax),
		func(d *mobulav1.Deadlock) bool { return !wanted(d.GetJobId()) })
	rp.loop.unlock()
	seen := make(map[*actor]bool)
	err := cmp.Or(
		scan(ctx, rp.loop, slices.Values(classes), rowPiece,
			func(c scheduler.ClassStats) { rp.addQueued(c.Class, add) }, nil),
		scan(ctx, rp.loop, rp.jobs.values(), 2, func(j *job) { rp.addAwaiting(j, add) }, nil),
		scan(ctx, rp.loop, rp.actors.values(), rowPiece, func(a *actor) {
			if !seen[a] { // An actor with aliases has several entries.
				seen[a] = true
				rp.addCalls(a, add)
			}
		}, nil),
		scan(ctx, rp.loop, rp.router.records, rowPiece, func(a *actor) { rp.addCalls(a, add) }, nil),
		scan(ctx, rp.loop, rp.groups.values(), rowPiece, func(p *placementGroup) { rp.addPendingGroup(p, add) }, nil),
	)
	return found, deadlocks, err
}

// blockedTasks returns the tasks that wait in a get on this node's workers.
func (rp *activityReporter) blockedTasks() []*task {
	var blocked []*task
	for w := range rp.workers.values() {
		for t := range w.begunTasks {
			if t.blocks() {
				blocked = append(blocked, t)
			}
		}
	}
	slices.SortFunc(blocked, byID)
	return blocked
}

// waitingLike returns a group of count tasks for which t stands.
func (rp *activityReporter) waitingLike(
	t *task, count int, reason mobulav1.WaitReason, detail string,
) stateapi.Waiting {
	x := t.tmpl.waiting(count, reason, detail)
	x.Group.SinceUnixNs, x.Group.TaskId = rp.wall(t.submitted), bytes.Clone(t.idBytes())
	return x
}

// waiting returns a group of count tasks of the template.
func (t *template) waiting(count int, reason mobulav1.WaitReason, detail string) stateapi.Waiting {
	return stateapi.Waiting{Group: &mobulav1.WaitingGroup{
		JobId:    bytes.Clone(t.job.id[:]),
		Function: t.name,
		Kind:     t.kind,
		Reason:   reason,
		Detail:   detail,
		Count:    uint64(count),
	}}
}

// addQueued adds the tasks in the queue of a class.
func (rp *activityReporter) addQueued(c *scheduler.Class, add func(stateapi.Waiting)) {
	if c.First() == nil {
		return
	}
	t, ok := c.First().Record.(*task)
	if !ok {
		return // It is a placement group, which addPendingGroup adds.
	}
	reason, detail := rp.explainer.whyQueued(t)
	x := rp.waitingLike(t, c.Queued(), reason, detail)
	x.Group.Resources = rp.amounts(c.Spec().Shape)
	x.Ahead = t.tmpl.workAhead(rp.sched, rp.loop.now())
	if t.tmpl.options.GetSchedulingStrategy().GetPlacementGroup() == nil &&
		reason != mobulav1.WaitReason_WAIT_REASON_WORKER {
		x.Demand = restrictionsOf(t.tmpl.options)
	}
	if reason == mobulav1.WaitReason_WAIT_REASON_INFEASIBLE {
		x.Constraint = c.Spec().UnmetConstraint
		if rp.cfg.Network != nil && !c.Spec().LocalOnly && t.tmpl.class != nil {
			x.Needs = demandOf(t.tmpl, rp.shared)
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
func (rp *activityReporter) amounts(shape *resource.Shape) map[string]int64 {
	amounts := make(map[string]int64, shape.Len())
	for i := range shape.Len() {
		c, amount := shape.At(i)
		amounts[rp.resources.Name(c)] = amount
	}
	return amounts
}

// addAwaiting adds the tasks of a job that wait for their arguments or their environment. It leaves out calls, which
// addCalls adds.
func (rp *activityReporter) addAwaiting(j *job, add func(stateapi.Waiting)) {
	oldest, visited := make(map[*template]*task), 0
	for s := range j.sched.Waiting {
		if t, ok := s.Record.(*task); ok && oldest[t.tmpl] == nil {
			oldest[t.tmpl] = t
		}
		if visited++; visited == awaitingScanMax {
			break
		}
	}
	for _, tmpl := range j.templates.byNumber {
		count, latest := tmpl.lifecycle.Awaiting()
		if count == 0 || tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
			continue
		}
		t := oldest[tmpl]
		if t == nil && latest != nil {
			t = taskBehind(latest)
		}
		switch {
		case t == nil:
			add(tmpl.waiting(count, mobulav1.WaitReason_WAIT_REASON_ARGUMENTS, "waits for its arguments"))
		case rp.explainer.waitsForEnv(t):
			add(rp.waitingLike(t, count, mobulav1.WaitReason_WAIT_REASON_RUNTIME_ENV, rp.envs.explain(t)))
		default:
			add(rp.waitingLike(t, count, mobulav1.WaitReason_WAIT_REASON_ARGUMENTS, describeMissing(t)))
		}
	}
}

// describeMissing says which function produces the first missing argument of a task.
func describeMissing(t *task) string {
	for _, o := range t.refs[:t.Args] {
		if producer := taskOfObject(o); producer != nil && o.Value() == nil {
			return "waits for a result of " + producer.tmpl.name
		}
	}
	return "waits for its arguments"
}

// addCalls adds the calls that wait for an actor, on this node or in the actor's worker. The first of them gives the
// reason for all.
func (rp *activityReporter) addCalls(a *actor, add func(stateapi.Waiting)) {
	count, first := a.Waiting(), a.FirstWaiting()
	if behind := a.callsBehind(); len(behind) > 0 {
		count, first = count+len(behind), behind[0]
	}
	if first == nil {
		return
	}
	t := taskBehind(first)
	x := rp.waitingLike(t, count, mobulav1.WaitReason_WAIT_REASON_ACTOR_BUSY,
		fmt.Sprintf("actor %s is busy with earlier calls", a))
	switch {
	case a.State() != lifecycle.Alive:
		x.Group.Reason, x.Group.Detail = mobulav1.WaitReason_WAIT_REASON_ACTOR_STARTING,
			fmt.Sprintf("actor %s %s", a, describeStart(a))
	case t.Missing() > 0:
		x.Group.Reason, x.Group.Detail = mobulav1.WaitReason_WAIT_REASON_ARGUMENTS, describeMissing(t)
	}
	x.Group.Function = a.tmpl.name
	add(x)
}

// callsBehind returns the calls that have left an actor's queue and still wait on this node: in the actor's worker, or
// because they have come back from a peer. A peer reports the calls that it has.
func (a *actor) callsBehind() []*lifecycle.Task {
	if x := a.Executor(); x != nil && linkBehind(x) == nil {
		return a.InFlight()[len(a.Running()):]
	}
	return slices.DeleteFunc(slices.Clone(a.InFlight()), func(t *lifecycle.Task) bool {
		return t.Executor() != nil || t.Done()
	})
}

// beingLookedFor describes an actor to which this node has no route.
const beingLookedFor = "is on another node that is being looked for"

// describeStart says how far the start of an actor that is not alive has come.
func describeStart(a *actor) string {
	if a.Remote() {
		return beingLookedFor
	}
	switch t := taskBehind(a.CreationTask()); {
	case t.forwardedTo() != nil:
		return "is being created at " + t.forwardedTo().name()
	case t.Run != 0:
		return "runs its constructor"
	case t.Missing() > 0:
		return "waits for the arguments or the environment of its constructor"
	default:
		return "waits for resources or a worker"
	}
}

// addPendingGroup adds a placement group that this node manages and that does not have its resources yet.
func (rp *activityReporter) addPendingGroup(p *placementGroup, add func(stateapi.Waiting)) {
	if p.managedElsewhere || p.info.GetState() != mobulav1.PlacementGroupInfo_STATE_PENDING {
		return
	}
	g := &mobulav1.WaitingGroup{
		JobId:  bytes.Clone(p.job.id[:]),
		Reason: mobulav1.WaitReason_WAIT_REASON_RESOURCES,
		Detail: rp.groups.whyPending(p),
		Count:  1,
	}
	if p.plan != nil && p.plan.infeasible || p.plan == nil && p.reservation.task.Class.Infeasible() {
		g.Reason = mobulav1.WaitReason_WAIT_REASON_INFEASIBLE
	}
	if p.created != 0 {
		g.SinceUnixNs = rp.wall(p.created)
	}
	// The bundles were validated when the group was created.
	if total, err := rp.groups.totalShape(p.info.GetBundles()); err == nil {
		g.Resources = rp.amounts(total)
	}
	add(stateapi.Waiting{Group: g, Demand: p.unplacedBundles()})
}

// unplacedBundles returns a demand with the bundles that have no node, and the condition that excludes the nodes of the
// other bundles.
func (p *placementGroup) unplacedBundles() *mobulav1.Demand {
	d := &mobulav1.Demand{Strategy: p.info.GetStrategy()}
	var taken []string
	for i, b := range p.info.GetBundles() {
		switch last := len(d.Bundles) - 1; {
		case p.plan != nil && p.plan.Settled(i):
			taken = append(taken, p.plan.Nodes()[i].String())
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
