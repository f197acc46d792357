package service

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// Locality-aware scheduling sends a task with large arguments to the node that stores most of their bytes, even if this node has room.
// Pulling the bytes would take longer. If that node has no free capacity, the task is scheduled as usual.

// localityMinBytes is how many more bytes of the arguments a peer must store than this node. A fast network transfers that much in a
// millisecond.
const localityMinBytes = 1 << 20

// forwardByLocality forwards a task to the peer that stores most of its arguments' bytes, and reports whether it did. The task's arguments
// must be ready, or its last argument must have just been resolved.
func (sb *spillback) forwardByLocality(t *task) bool {
	if sb.remote.count() == 0 || t.Args == 0 || t.tmpl.kind != mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION || t.ArgFailed || t.Missing() > 1 || t.Executor() != nil || t.Done() {
		return false
	}
	c := t.tmpl.class
	if t.Sched.Class != nil && t.Sched.Class != c || c.Spec().LocalOnly || t.tmpl.routing.undecided || len(t.tmpl.routing.targets) > 0 || t.tmpl.routing.spread {
		return false
	}
	l := sb.nodeWithMostBytes(t.refs[:t.Args])
	if l == nil || l.session == nil || l.draining || sb.capacityAt(l, t.tmpl) == 0 {
		return false
	}
	sb.lifecycle.ForwardedDirectly(&t.Task, &l.Executor, sb.loop.now())
	l.useCapacity(t.tmpl)
	sb.peering.forward(sb, l, t)
	return true
}

// nodeWithMostBytes returns the link to the peer that stores the most bytes of the objects. It returns nil unless that peer stores at least
// localityMinBytes more than this node.
func (sb *spillback) nodeWithMostBytes(objects []*ownership.Object) *link {
	local, remote := uint64(localityMinBytes), make(map[*link]uint64)
	var best *link
	for _, o := range objects {
		v := o.Value()
		switch x := sb.remote.get(o.ID); {
		case v == nil || !v.Stored:
		case x == nil:
			local += v.Size
		default:
			if remote[x.link] += v.Size; best == nil || remote[x.link] > remote[best] {
				best = x.link
			}
		}
	}
	if best != nil && remote[best] < local {
		return nil
	}
	return best
}

// onArgReady records that an argument of a task has its outcome.
func (sb *spillback) onArgReady(t *task, v *ownership.Value) {
	failed := v != nil && v.Failed
	if failed || t.Missing() != 1 || !sb.forwardByLocality(t) {
		sb.lifecycle.ArgResolved(&t.Task, failed, sb.loop.now())
	}
	sb.loop.applyLifecycleEffects()
}
