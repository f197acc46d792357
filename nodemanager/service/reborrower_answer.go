package service

import (
	"context"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// reborrowPathMax is how many nodes may pass a Reborrow query on.
const reborrowPathMax = 64

// lending is the state of the answer to one Reborrow query.
type lending struct {
	session   *session
	path      []byte // the ids of the nodes that the routes must avoid; the last one has sent the query
	undecided []*ownership.Object
	lent      []*ownership.Object
}

// answer answers a peer's Reborrow query. If an object awaits a new owner, the answer waits. If it is borrowed, this node asks its upstream.
func (rb *reborrower) answer(s *session, q *mobulav1.Reborrow, r *mobulav1.Reply) {
	ids, err := id.Objects(q.GetObjectIds())
	if err != nil || len(q.GetObjectIds()) > reborrowMax*id.ObjectSize || len(q.GetPath()) > reborrowPathMax*len(id.Node{}) {
		r.Error = &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, Message: "the query Reborrow is malformed"}
		return
	}
	x := &lending{session: s, path: slices.Concat(q.GetPath(), s.link.node[:])}
	rb.loop.locked(func() {
		seen := make(map[*ownership.Object]bool)
		for oid := range ids {
			if o := rb.objects.lookup(s, oid); o != nil && !seen[o] {
				x.undecided, seen[o] = append(x.undecided, o), true
			}
		}
	})
	ctx, cancel := context.WithTimeout(rb.ctx, lookupTimeout(rb.shared))
	defer cancel()
	for retry := backoff.New(recordRetry, reresolvePause); ; {
		var upstreams map[*link][]*ownership.Object
		rb.loop.locked(func() { upstreams = rb.decide(x) })
		for l, objects := range upstreams {
			rb.askUpstream(ctx, x, l, objects)
		}
		if len(x.undecided) == 0 || !retry.Wait(ctx) {
			break
		}
	}
	rb.loop.locked(func() {
		for _, o := range x.lent {
			if rb.dir.Lookup(o.ID) != o || rb.loop.session(s.id) != s {
				continue
			}
			if r.ObjectIds = append(r.ObjectIds, o.ID[:]...); len(q.GetPath()) == 0 { // A node that passes the query on has its hold already.
				rb.dir.Hold(o, s.id)
			}
		}
	})
}

// decide lends or refuses the undecided objects for which this node knows the answer. It returns those for which an upstream knows it.
func (rb *reborrower) decide(x *lending) map[*link][]*ownership.Object {
	upstreams := make(map[*link][]*ownership.Object)
	x.undecided = slices.DeleteFunc(x.undecided, func(o *ownership.Object) bool {
		b, borrowed := o.Producer.(*borrowedObject)
		a, upstream := rb.actors.get(o.ID.Task()), rb.remote.upstreamOf(o)
		switch {
		case !o.Live():
		case ownerLost(o):
			return b.reborrows > 0 // Two nodes that both ask for an object must not wait for each other.
		case isLossError(o.Value()), a != nil && a.handle == o && a.State() == lifecycle.Dead:
		case upstream != nil && x.avoids(upstream.node) && borrowed:
		case upstream != nil && borrowed:
			upstreams[upstream] = append(upstreams[upstream], o)
		default:
			x.lent = append(x.lent, o)
		}
		return true
	})
	return upstreams
}

// avoids reports whether the routes must avoid a node.
func (x *lending) avoids(node id.Node) bool {
	for on := range slices.Chunk(x.path, len(node)) {
		if string(on) == string(node[:]) {
			return true
		}
	}
	return false
}

// askUpstream passes a query on. If the link closes in the meantime, the objects are undecided again, because this node may become their
// owner. The caller must not hold the lock.
func (rb *reborrower) askUpstream(ctx context.Context, x *lending, l *link, objects []*ownership.Object) {
	lent := rb.query(ctx, l, objects, x.path)
	rb.loop.locked(func() {
		for _, o := range objects {
			if rb.remote.upstreamOf(o) != l {
				x.undecided = append(x.undecided, o)
			} else if lent[o.ID] {
				x.lent = append(x.lent, o)
			}
		}
	})
}
