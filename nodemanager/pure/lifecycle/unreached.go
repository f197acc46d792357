package lifecycle

import mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

// Work that is bound to certain nodes cannot start while those nodes are alive but unreachable. That wait uses retries,
// as the wait of a call for an unreachable actor does.

// NodesUnreached records that all nodes which may run a queued task have been unreachable for too long. A function task
// uses a retry, or fails with e. A constructor keeps waiting, because a partition must not kill an actor, and the
// actor's calls use a retry or fail instead.
func (r Routing) NodesUnreached(t *Task, e *mobulav1.ErrorValue, now int64) {
	switch r.m.now = now; {
	case t.Spec.Kind == Creation:
		t.actor.unreachedTask = t
		r.RefuseQueued(t.actor, r.m.cfg.FromPeer, now) // Only a caller's own node counts its retries.
		r.Unreached(t.actor, e, now)
	case t.retries > 0:
		t.retries--
	case t.retries == 0:
		r.m.Fail(t, e, now)
	}
}

// NodesReached records that a node which may run a queued task is reachable again.
func (r Routing) NodesReached(t *Task) {
	if t.Spec.Kind == Creation {
		t.actor.unreachedTask = nil
	}
}

// AwaitsConnection reports whether the actor's constructor still waits after NodesUnreached.
func (a *Actor) AwaitsConnection() bool {
	t := a.unreachedTask
	return t != nil && t.executor == nil && t.phase != done
}
