package forward

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// Locality-aware scheduling sends a task with large arguments to the node that stores most of their bytes, even if this
// node has room. Pulling the bytes would take longer. If that node has no free capacity, the task is scheduled as
// usual.

// localityMinBytes is how many more bytes of the arguments a peer must store than this node. A fast network transfers
// that much in a millisecond.
const localityMinBytes = 1 << 20

// ForwardByPreference forwards a task to a peer that it prefers, or defers it until the peer has reported
// (spillback_preference.go). It reports whether it did either. The task's arguments must be ready, or its last argument
// must have just been resolved.
func (sb *Spillback) ForwardByPreference(t *kernel.Task) bool {
	possible := t.Args > 0 && sb.remote.Count() > 0 || sb.nodes.mayPreferPlain()
	return possible && sb.forwardOrDefer(t)
}

// namesNodes reports whether the program has said which nodes it prefers. That counts more than the arguments do.
func namesNodes(t *kernel.Template) bool {
	strategy := t.Options.GetSchedulingStrategy()
	return strategy.GetNodeAffinity() != nil && !t.Routing.Anywhere || len(strategy.GetNodeLabels().GetSoft()) > 0
}

// peerWithArguments returns the link to the peer that stores the most bytes of a task's arguments. It returns nil
// unless that peer stores at least localityMinBytes more than this node.
func peerWithArguments(t *kernel.Task, table *remoteobjects.Table) *kernel.Link {
	if t.Args == 0 || t.Template.Kind != mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION || namesNodes(t.Template) {
		return nil
	}
	local, remote := uint64(localityMinBytes), make(map[*kernel.Link]uint64)
	var best *kernel.Link
	for _, o := range t.Refs[:t.Args] {
		v := o.Value()
		switch x := table.Get(o.ID); {
		case v == nil || !v.Stored:
		case x == nil:
			local += v.Size
		default:
			if remote[x.Link] += v.Size; best == nil || remote[x.Link] > remote[best] {
				best = x.Link
			}
		}
	}
	if best != nil && remote[best] < local {
		return nil
	}
	return best
}
