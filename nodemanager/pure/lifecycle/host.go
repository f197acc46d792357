package lifecycle

import mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

// When the link to an actor's host closes, the owner does not know whether the actor still runs. It neither restarts
// the actor nor sends it calls until one of the events HostFound, HostLost and TerminateActor. Routing.Unreached limits
// how long calls wait.

// AwaitsHost reports whether this node owns the actor, and has lost the link to the node that runs it or its
// constructor.
func (a *Actor) AwaitsHost() bool { return a.hostUnknown }

// awaitHost begins that wait. The calls of peers go back to them, because they may still reach the host.
func (r Routing) awaitHost(a *Actor, cause *mobulav1.ErrorValue) {
	if a.state == Dead {
		return
	}
	r.Suspend(a, cause, r.m.now)
	a.hostUnknown = true
	r.RefuseQueued(a, r.m.cfg.FromPeer, r.m.now)
}

// HostFound records that the remote node x runs an incarnation of an actor that awaits its host.
func (r Routing) HostFound(a *Actor, x *Executor, incarnation uint32, now int64) {
	interrupted := a.Record.Identity().Disconnected
	if incarnation > a.incarnation {
		a.SetIncarnation(incarnation)
		interrupted = a.Record.Identity().Restarting
	}
	a.hostUnknown, a.restartTask, a.onTrial = false, nil, false
	r.m.emit(Effect{Kind: ActorStarted, Actor: a, Executor: x})
	r.Routed(a, x, a.incarnation, a.class.CallRetries, interrupted, now)
	if a.unreachable {
		r.m.Unreachable(a, now)
	}
}

// HostLost records that an actor which awaits its host no longer runs there. incarnation is the latest one that is
// known to have begun. The actor restarts if it may. If spared is set, that uses none of its restarts.
func (r Routing) HostLost(a *Actor, incarnation uint32, spared bool, cause *mobulav1.ErrorValue, now int64) {
	r.m.now, a.hostUnknown = now, false
	if incarnation > a.incarnation {
		a.SetIncarnation(incarnation)
	}
	if spared {
		a.addUncountedRestarts(1)
	}
	r.m.crashed(a, cause)
}
