package service

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// Locality-aware scheduling sends a task with large arguments to the node that stores most of their bytes, even if this
// node has room. Pulling the bytes would take longer. If that node has no free capacity, the task is scheduled as
// usual.

// localityMinBytes is how many more bytes of the arguments a peer must store than this node. A fast network transfers
// that much in a millisecond.
const localityMinBytes = 1 << 20

// forwardByPreference forwards a task to a peer that it prefers, or defers it until the peer has reported
// (spillback_preference.go). It reports whether it did either. The task's arguments must be ready, or its last argument
// must have just been resolved.
func (sb *spillback) forwardByPreference(t *task) bool {
	possible := t.Args > 0 && sb.remote.count() > 0 || len(sb.nodes.plain) > 0 && len(sb.nodes.accelerated) > 0
	return possible && sb.peering.forwardOrDefer(sb, t)
}

// peerWithArguments returns the link to the peer that stores the most bytes of a task's arguments. It returns nil
// unless that peer stores at least localityMinBytes more than this node.
func peerWithArguments(t *task, objects *remoteObjects) *link {
	if t.Args == 0 || t.tmpl.kind != mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION {
		return nil
	}
	local, remote := uint64(localityMinBytes), make(map[*link]uint64)
	var best *link
	for _, o := range t.refs[:t.Args] {
		v := o.Value()
		switch x := objects.get(o.ID); {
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
	if failed || t.Missing() != 1 || !sb.forwardByPreference(t) {
		sb.lifecycle.ArgResolved(&t.Task, failed, sb.loop.now())
	}
	sb.loop.applyLifecycleEffects()
}
