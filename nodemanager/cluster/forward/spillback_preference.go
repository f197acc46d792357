package forward

import (
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// A task may prefer a peer although it could start here. It prefers the peer that stores its large arguments
// (spillback_locality.go). On a node with accelerators, it also prefers the plain nodes, which have none, so that it
// does not take the CPUs that work for the accelerators needs.
//
// A preferred peer gets the task only if it has reported room. While the link is opening or a report is on its way, the
// task is deferred: it waits as if it had one more argument. It is scheduled as usual if every preferred peer has
// reported since then that it is full.

const (
	// deferMax is how long tasks are deferred at most. It allows for a new peer that must fetch the job's program.
	deferMax = 3 * time.Second
	// deferPause is how long no task of a template is deferred after some have waited for deferMax.
	deferPause = 30 * time.Second
	// deferCheck is how often deferred tasks are examined, in addition to each capacity report.
	deferCheck = 10 * time.Millisecond
	// plainLinksMax is the number of links above which a job connects to no further plain nodes.
	plainLinksMax = 64
	// plainConnectPause is the delay before a template whose plain peers are full connects to further ones.
	plainConnectPause = 100 * time.Millisecond
)

// preference is a template's state of its preferred peers.
type preference struct {
	plain       map[id.Node]string // the addresses of the other plain nodes that could run its tasks
	version     int                // that of NodeDirectory when plain was computed
	firstUse    int64              // when its first task preferred a plain node, or 0
	nextConnect int64              // the earliest time at which it connects to further plain nodes

	deferred  []*kernel.Task // oldest first
	since     int64          // when the oldest of them was deferred
	nextDefer int64          // no task is deferred before this time
}

// plainNodes returns the plain nodes that the tasks of a template prefer to nodes with accelerators. They are
// not known until the first such template of this node has had them read.
func (p *preference) plainNodes(
	t *kernel.Template, k *NodeDirectory, sh *kernel.Shared,
) (plain map[id.Node]string, known bool) {
	if p.plain != nil && p.version == k.currentVersion() {
		return p.plain, true
	}
	shape, strategy := t.Class.Spec().Shape, t.Options.GetSchedulingStrategy()
	if shape.Need(resource.CPU) == 0 || strategy.GetSpread() || strategy.GetNodeAffinity() != nil ||
		strategy.GetNodeLabels() != nil || t.GroupID() != nil || needsAccelerator(shape, sh.Resources) {
		return nil, true
	}
	records, known := k.plainRecords()
	if !known {
		return nil, false
	}
	p.version, p.plain = k.currentVersion(), make(map[id.Node]string)
	for node, r := range records {
		if node != sh.ID && hasResources(r, shape, sh.Resources) && execution.Selects(t, labelsOf(r)) {
			p.plain[node] = r.GetAddress()
		}
	}
	return p.plain, true
}

// nodesToConnect returns the next plain nodes to which a job should connect. The order begins at this node, so that
// nodes choose different ones.
func (p *preference) nodesToConnect(j *kernel.Job, self id.Node, now int64) (nodes []id.Node) {
	if now < p.nextConnect || len(j.Links) >= plainLinksMax {
		return nil
	}
	p.nextConnect = now + int64(plainConnectPause)
	all := kernel.SortedIDs(p.plain)
	first, _ := slices.BinarySearchFunc(all, self, func(a, b id.Node) int { return slices.Compare(a[:], b[:]) })
	for _, node := range slices.Concat(all[first:], all[:first]) {
		if len(nodes) < execution.SelectNodesMax && !peers.Avoids(j, node, now) && peers.RefusalsOf(j)[node] == nil &&
			!slices.ContainsFunc(j.Links, func(l *kernel.Link) bool { return l.Node == node }) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// isNew reports whether the template has only just begun to prefer plain nodes.
func (p *preference) isNew(now int64) bool {
	if p.firstUse == 0 {
		p.firstUse = now
	}
	return now < p.firstUse+int64(deferMax)
}

// add defers a task, and reports whether it is the only one.
func (p *preference) add(t *kernel.Task, now int64) (first bool) {
	if first = len(p.deferred) == 0; first {
		p.since = now
	}
	p.deferred = append(p.deferred, t)
	return first
}

// take removes and returns the deferred tasks. overdue says that they may not be deferred any longer.
func (p *preference) take(now int64) (tasks []*kernel.Task, overdue bool) {
	if overdue = now >= p.since+int64(deferMax); overdue {
		p.nextDefer = now + int64(deferPause)
	}
	tasks, p.deferred = p.deferred, nil
	return tasks, overdue
}

// keep reverses take for a task that must still wait.
func (p *preference) keep(t *kernel.Task) { p.deferred = append(p.deferred, t) }

// awaitsReport reports whether it is not known yet if the peer of a link has had room for a template since some time.
// Call it after capacityAt.
func awaitsReport(l *kernel.Link, t *kernel.Template, since int64) bool {
	if l.Session == nil {
		return true
	}
	p := forwardingOf(l).capacity[t]
	return p.asked && !p.declined && !l.Draining && (!p.reported || p.reportedAt < since)
}

// forwardOrDefer is ForwardByPreference on a node with peers.
func (sb *Spillback) forwardOrDefer(t *kernel.Task) bool {
	p, now := &searchOf(t.Template).preference, sb.Loop.Now()
	if !mayPrefer(t) {
		return false
	}
	l, unknown := sb.rooms.preferredPeer(t, now)
	switch {
	case l != nil:
		sb.Lifecycle.ForwardedDirectly(&t.Task, &l.Executor, now)
		forwardingOf(l).useCapacity(t.Template)
		sb.Forward(l, t)
		return true
	case !unknown || now < p.nextDefer:
		return false
	}
	if p.add(t, now) {
		time.AfterFunc(deferCheck, func() { sb.Loop.Locked(func() { sb.resumeDeferred(t.Template, true) }) })
	}
	if t.Missing() == 0 { // Otherwise its last argument has just been resolved, and still counts as missing.
		t.Await()
		sb.Lifecycle.Schedule(&t.Task, now)
	}
	return true
}

// mayPrefer reports whether a task that is ready, or whose last argument has just been resolved, may go to a peer of
// its choice.
func mayPrefer(t *kernel.Task) bool {
	r, c := &t.Template.Routing, t.Template.Class
	switch {
	case t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD || t.ArgFailed || t.Missing() > 1 ||
		t.Executor() != nil || t.Done() || t.Template.Job.Ended():
		return false
	case t.Missing() == 1 && t.Sched.State() != scheduler.Waiting: // An actor may still wait for its name.
		return false
	default:
		return (t.Sched.Class == nil || t.Sched.Class == c) && !c.Spec().LocalOnly && !r.Undecided &&
			len(r.Targets) == 0 && !r.Spread
	}
}

// OnPlainNodesRead resumes the tasks that have waited for the records of the plain nodes. Later tasks would otherwise
// pass them.
func (sb *Spillback) OnPlainNodesRead() {
	for _, j := range sb.jobs.All() {
		for _, t := range j.SortedTemplates() {
			sb.resumeDeferred(t, false)
		}
	}
}

// resumeDeferred forwards or schedules the deferred tasks of a template, except for those that must still wait. byTimer
// says that the caller is the timer of these tasks.
func (sb *Spillback) resumeDeferred(tmpl *kernel.Template, byTimer bool) {
	p, now := &searchOf(tmpl).preference, sb.Loop.Now()
	if len(p.deferred) == 0 || sb.Loop.Closing() {
		return
	}
	since := p.since
	tasks, overdue := p.take(now)
	for _, t := range tasks {
		var l *kernel.Link
		var unknown bool
		if mayPrefer(t) {
			l, unknown = sb.rooms.preferredPeer(t, since)
		}
		switch {
		case l != nil:
			sb.Lifecycle.ForwardedDirectly(&t.Task, &l.Executor, now)
			forwardingOf(l).useCapacity(tmpl)
			sb.Forward(l, t)
		case unknown && !overdue:
			p.keep(t)
		default:
			sb.Lifecycle.ArgResolved(&t.Task, false, now)
		}
	}
	if byTimer && len(p.deferred) > 0 {
		time.AfterFunc(deferCheck, func() { sb.Loop.Locked(func() { sb.resumeDeferred(tmpl, true) }) })
	}
	sb.Loop.ApplyLifecycleEffects()
}
