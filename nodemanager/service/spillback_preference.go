package service

import (
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/accelerator"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/resource"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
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

// nodeKinds says which live nodes have accelerators.
type nodeKinds struct {
	plain       map[id.Node]*mobulav1.NodeRecord
	accelerated map[id.Node]bool
	version     int // changes with each record
}

// onRecord notes the record of a node. r is nil if the record was deleted.
func (k *nodeKinds) onRecord(node id.Node, r *mobulav1.NodeRecord) {
	if k.plain == nil {
		k.plain, k.accelerated = make(map[id.Node]*mobulav1.NodeRecord), make(map[id.Node]bool)
	}
	k.version++
	delete(k.plain, node)
	delete(k.accelerated, node)
	switch {
	case r.GetStatus() != mobulav1.NodeStatus_NODE_STATUS_ALIVE:
	case slices.ContainsFunc(r.GetResources(), func(q *mobulav1.Quantity) bool {
		return q.GetUnits() > 0 && accelerator.Is(q.GetName())
	}):
		k.accelerated[node] = true
	default:
		k.plain[node] = r
	}
}

// preference is a template's state of its preferred peers.
type preference struct {
	plain       map[id.Node]string // the addresses of the other plain nodes that could run its tasks
	version     int                // that of nodeKinds when plain was computed
	firstUse    int64              // when its first task preferred a plain node, or 0
	nextConnect int64              // the earliest time at which it connects to further plain nodes

	deferred  []*task // oldest first
	since     int64   // when the oldest of them was deferred
	nextDefer int64   // no task is deferred before this time
}

// plainNodes returns the plain nodes that the tasks of a template prefer to nodes with accelerators.
func (p *preference) plainNodes(t *template, k *nodeKinds, sh *shared) map[id.Node]string {
	if p.version == k.version {
		return p.plain
	}
	p.version, p.plain = k.version, nil
	shape, strategy := t.class.Spec().Shape, t.options.GetSchedulingStrategy()
	if shape.Need(resource.CPU) == 0 || strategy.GetSpread() || strategy.GetNodeAffinity() != nil ||
		strategy.GetNodeLabels() != nil || t.groupID() != nil {
		return nil
	}
	p.plain = make(map[id.Node]string)
	for node, r := range k.plain {
		if node != sh.id && hasResources(r, shape, sh.resources) && t.selects(labelsOf(r)) {
			p.plain[node] = r.GetAddress()
		}
	}
	return p.plain
}

// hasResources reports whether a node would have room for a shape if it were idle.
func hasResources(r *mobulav1.NodeRecord, shape *resource.Shape, set *resource.Set) bool {
	for i := range shape.Len() {
		c, need := shape.At(i)
		if !slices.ContainsFunc(r.GetResources(), func(q *mobulav1.Quantity) bool {
			return q.GetName() == set.Name(c) && q.GetUnits() >= need
		}) {
			return false
		}
	}
	return true
}

func labelsOf(r *mobulav1.NodeRecord) map[string]string {
	has := make(map[string]string, len(r.GetLabels()))
	for _, l := range r.GetLabels() {
		has[l.GetName()] = l.GetValue()
	}
	return has
}

// nodesToConnect returns the next plain nodes to which a job should connect. The order begins at this node, so that
// nodes choose different ones.
func (p *preference) nodesToConnect(j *job, self id.Node, now int64) (nodes []id.Node) {
	if now < p.nextConnect || len(j.links) >= plainLinksMax {
		return nil
	}
	p.nextConnect = now + int64(plainConnectPause)
	all, search := sortedIDs(p.plain), &j.spillback.selection
	first, _ := slices.BinarySearchFunc(all, self, func(a, b id.Node) int { return slices.Compare(a[:], b[:]) })
	for _, node := range slices.Concat(all[first:], all[:first]) {
		if len(nodes) < selectNodesMax && now >= search.unavailableUntil[node] && search.refusedJob[node] == nil &&
			!slices.ContainsFunc(j.links, func(l *link) bool { return l.node == node }) {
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
func (p *preference) add(t *task, now int64) (first bool) {
	if first = len(p.deferred) == 0; first {
		p.since = now
	}
	p.deferred = append(p.deferred, t)
	return first
}

// take removes and returns the deferred tasks. overdue says that they may not be deferred any longer.
func (p *preference) take(now int64) (tasks []*task, overdue bool) {
	if overdue = now >= p.since+int64(deferMax); overdue {
		p.nextDefer = now + int64(deferPause)
	}
	tasks, p.deferred = p.deferred, nil
	return tasks, overdue
}

// keep reverses take for a task that must still wait.
func (p *preference) keep(t *task) { p.deferred = append(p.deferred, t) }

// awaitsReport reports whether it is not known yet if the peer of a link has had room for a template since some time.
// Call it after capacityAt.
func (l *link) awaitsReport(t *template, since int64) bool {
	if l.session == nil {
		return true
	}
	p := l.capacity[t]
	return p.asked && !p.declined && !l.draining && (!p.reported || p.reportedAt < since)
}

// preferredPeer returns a peer that a task prefers and that has room. If there is none, unknown says that one may still
// report room.
func (sb *spillback) preferredPeer(t *task, since int64) (l *link, unknown bool) {
	tmpl := t.tmpl
	if l = peerWithArguments(t, sb.remote); l != nil {
		if l.session != nil && sb.capacityAt(l, tmpl) > 0 {
			return l, false
		}
		if l.session != nil && l.awaitsReport(tmpl, since) {
			return nil, true
		}
	}
	if !sb.nodes.accelerated[sb.id] || tmpl.class.Queued() > 0 || t.hasLargeLocalArgs() {
		return nil, false
	}
	return sb.plainPeer(tmpl, since)
}

// plainPeer is preferredPeer for the plain nodes. If none has room, it connects to further ones.
func (sb *spillback) plainPeer(t *template, since int64) (_ *link, unknown bool) {
	p := &t.routing.preference
	plain := p.plainNodes(t, sb.nodes, sb.shared)
	if len(plain) == 0 {
		return nil, false
	}
	for _, l := range t.job.links {
		if _, ok := plain[l.node]; !ok {
			continue
		}
		if l.session != nil && sb.capacityAt(l, t) > 0 {
			return l, false
		}
		unknown = unknown || l.awaitsReport(t, since)
	}
	if !unknown {
		for _, node := range p.nodesToConnect(t.job, sb.id, sb.loop.now()) {
			sb.peers.connect(t.job, node, plain[node], 0)
			unknown = true
		}
	}
	return nil, unknown
}

// forwardOrDefer is forwardByPreference on a node with peers.
func (sb *spillback) forwardOrDefer(t *task) bool {
	p, now := &t.tmpl.routing.preference, sb.loop.now()
	if !mayPrefer(t) {
		return false
	}
	l, unknown := sb.preferredPeer(t, now)
	switch {
	case l != nil:
		sb.lifecycle.ForwardedDirectly(&t.Task, &l.Executor, now)
		l.useCapacity(t.tmpl)
		sb.forward(l, t)
		return true
	case !unknown || now < p.nextDefer:
		return false
	}
	if p.add(t, now) {
		time.AfterFunc(deferCheck, func() { sb.loop.locked(func() { sb.resumeDeferred(t.tmpl, true) }) })
	}
	if t.Missing() == 0 { // Otherwise its last argument has just been resolved, and still counts as missing.
		t.Await()
		sb.lifecycle.Schedule(&t.Task, now)
	}
	return true
}

// mayPrefer reports whether a task that is ready, or whose last argument has just been resolved, may go to a peer of
// its choice.
func mayPrefer(t *task) bool {
	r, c := &t.tmpl.routing, t.tmpl.class
	switch {
	case t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD || t.ArgFailed || t.Missing() > 1 ||
		t.Executor() != nil || t.Done() || t.tmpl.job.Ended():
		return false
	case t.Missing() == 1 && t.Sched.State() != scheduler.Waiting: // An actor may still wait for its name.
		return false
	default:
		return (t.Sched.Class == nil || t.Sched.Class == c) && !c.Spec().LocalOnly && !r.undecided &&
			len(r.targets) == 0 && !r.spread
	}
}

// resumeDeferred forwards or schedules the deferred tasks of a template, except for those that must still wait. byTimer
// says that the caller is the timer of these tasks.
func (sb *spillback) resumeDeferred(tmpl *template, byTimer bool) {
	p, now := &tmpl.routing.preference, sb.loop.now()
	if len(p.deferred) == 0 || sb.loop.closing() {
		return
	}
	since := p.since
	tasks, overdue := p.take(now)
	for _, t := range tasks {
		var l *link
		var unknown bool
		if mayPrefer(t) {
			l, unknown = sb.preferredPeer(t, since)
		}
		switch {
		case l != nil:
			sb.lifecycle.ForwardedDirectly(&t.Task, &l.Executor, now)
			l.useCapacity(tmpl)
			sb.forward(l, t)
		case unknown && !overdue:
			p.keep(t)
		default:
			sb.lifecycle.ArgResolved(&t.Task, false, now)
		}
	}
	if byTimer && len(p.deferred) > 0 {
		time.AfterFunc(deferCheck, func() { sb.loop.locked(func() { sb.resumeDeferred(tmpl, true) }) })
	}
	sb.loop.applyLifecycleEffects()
}
