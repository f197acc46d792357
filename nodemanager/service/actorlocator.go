package service

import (
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
)

const (
	// recordDelay is how long a round of a search waits for the nodes before it also reads the actor's record.
	recordDelay = 20 * time.Millisecond
	// roundTimeout limits the first round of a search. It doubles up to roundTimeoutMax, so that a slow node can answer
	// too.
	roundTimeout, roundTimeoutMax = time.Second, 8 * time.Second
	// recordGrace is how long the record of a new actor may be missing, because its creator writes it in the
	// background.
	recordGrace = time.Second
	// startingLifetime is how long this node remembers a node that was still starting an actor.
	startingLifetime = time.Second
	// locationsMax limits the locations that this node remembers.
	locationsMax = 4096
)

// actorLocator finds the node to which the calls of an actor must go, and answers that question for peers. A search
// starts on this node, and follows the nodes that each answer names. If that takes long or fails, it also asks the
// nodes that the actor's record names. So no single node can delay a search, and a search needs the control plane only
// after a failure.
//
// The methods of actorSearch run without the lock.
type actorLocator struct {
	*shared
	loop   *eventLoop
	actors *actorTable
	peers  *peerLinks
	remote *remoteObjects

	latest map[id.Actor]located // where actors were last found; an entry may be outdated
}

// located is the result of one round of a search. If no field but actor is set, the search must continue.
type located struct {
	actor    id.Actor
	location *mobulav1.ActorLocation
	link     *link // leads to the node that takes the calls
	here     bool  // this node takes the calls
	at       int64 // when the answer has arrived

	death       *mobulav1.ErrorValue
	unreachable error // why the actor has not been found for lookupTimeout
}

// answer says what this node knows about an actor.
func (al *actorLocator) answer(aid id.Actor) (*mobulav1.ActorLocation, *mobulav1.ErrorValue) {
	a, handle := al.actors.get(aid), al.dir.Lookup(aid.Object(0))
	if a != nil {
		aid, handle = a.id, a.handle
	}
	m := &mobulav1.ActorLocation{ActorId: aid[:]}
	switch {
	case a == nil || a.Remote():
	case a.TakesPeerCalls():
		m.State, m.Incarnation, m.Name = mobulav1.ActorLocation_STATE_STARTING, a.Incarnation(), a.name
		if m.CallRetries = a.tmpl.lifecycle.Class.CallRetries; a.State() == lifecycle.Alive {
			m.State = mobulav1.ActorLocation_STATE_RUNNING
		}
		return m, nil
	case a.AwaitsHost():
		m.State, m.Next = mobulav1.ActorLocation_STATE_PENDING, append(m.Next, a.placement.host.Encode())
		return m, nil
	case a.AwaitsConnection():
		m.State = mobulav1.ActorLocation_STATE_PENDING
		return m, nil
	case a.State() == lifecycle.Alive:
		m.Next = append(m.Next, linkBehind(a.Executor()).peerAddress())
		return m, nil
	default:
		if m.State = mobulav1.ActorLocation_STATE_DEAD; a.mayRunElsewhere() {
			m.State = mobulav1.ActorLocation_STATE_STOPPED
		}
		return m, a.DeathError(mobulav1.Execution_EXECUTION_NOT_EXECUTED)
	}
	if l := al.latest[aid].link; l != nil && l.session != nil {
		m.Next = append(m.Next, l.peerAddress())
	}
	switch {
	case handle == nil:
	case ownerLost(handle):
		m.State = mobulav1.ActorLocation_STATE_PENDING
	case al.remote.upstreamOf(handle) != nil:
		m.Next = append(m.Next, al.remote.upstreamOf(handle).peerAddress())
	case a == nil && !isBorrowed(handle) && handle.Value() != nil && handle.Value().Failed:
		m.State = mobulav1.ActorLocation_STATE_DEAD
		return m, notCreated(aid, handle)
	default: // The handle's owner may be out of reach. Only that node knows whether the id is an alias.
		if b, ok := handle.Producer.(*borrowedObject); ok && b.owner.Known() && !al.peers.hasDied(b.owner) {
			m.Next = append(m.Next, b.owner.Encode())
		}
	}
	return m, nil
}

// peerAddress names the peer of a link for another node.
func (l *link) peerAddress() *mobulav1.PeerAddress {
	return &mobulav1.PeerAddress{NodeId: l.node[:], Address: l.address}
}

// onQuery answers a peer.
func (al *actorLocator) onQuery(question []byte, r *mobulav1.Reply) {
	aid, err := id.FromBytes[id.Actor](question)
	if err != nil {
		r.Error = &mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT,
			Message:   "the query locate_actor is malformed: " + err.Error(),
			Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		}
		return
	}
	r.Location, r.Error = al.answer(aid)
}

// remember notes where an actor was found.
func (al *actorLocator) remember(found located) {
	if len(al.latest) >= locationsMax {
		clear(al.latest)
	}
	found.at = al.loop.now()
	al.latest[found.actor] = found
}

// forget notes that an actor may no longer be where it was found.
func (al *actorLocator) forget(aid id.Actor) { delete(al.latest, aid) }

// recall returns where an actor was last found, if a job has an open link to that node.
func (al *actorLocator) recall(j *job, aid id.Actor) (located, bool) {
	found, ok := al.latest[aid]
	starting := found.location.GetState() == mobulav1.ActorLocation_STATE_STARTING
	if !ok || found.link.session == nil || starting && al.loop.now()-found.at > int64(startingLifetime) {
		return found, false
	}
	found.link = j.linkTo(found.link.node)
	return found, found.link != nil && found.link.session != nil
}

// linkEnded forgets the locations that were found over a closed link, so that they do not keep it in memory.
func (al *actorLocator) linkEnded(l *link) {
	for aid, found := range al.latest {
		if found.link == l {
			delete(al.latest, aid)
		}
	}
}

// prepare looks for an actor once, so that a job's first call can be sent at once. It runs without the lock.
func (al *actorLocator) prepare(j *job, aid id.Actor) {
	needed := false
	al.loop.locked(func() {
		_, known := al.recall(j, aid)
		a := al.actors.get(aid)
		needed = !known && (a == nil || a.Remote())
	})
	if needed {
		al.newSearch(j, aid).next()
	}
}
