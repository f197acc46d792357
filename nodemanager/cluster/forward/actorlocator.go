package forward

import (
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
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

// ActorLocator finds the node to which the calls of an actor must go, and answers that question for peers. A search
// starts on this node, and follows the nodes that each answer names. If that takes long or fails, it also asks the
// nodes that the actor's record names. So no single node can delay a search, and a search needs the control plane only
// after a failure.
//
// The methods of actorSearch run without the lock.
type ActorLocator struct {
	*kernel.Shared
	actors  *execution.ActorTable
	peers   *peers.Links
	remote  *remoteobjects.Table
	aliases *remoteobjects.Aliases

	waiting WaitingActors

	latest map[id.Actor]located // where actors were last found; an entry may be outdated
}

// WaitingActors restarts the actors that wait for a node. Package recovery implements it.
type WaitingActors interface {
	// Hasten lets an actor restart before the others, and reports whether it is offered to this node.
	Hasten(aid id.Actor) (offered bool)
	// TryAgain restarts an actor that all nodes have declined, if this node can run it by now.
	TryAgain(aid id.Actor)
}

// Connect completes the locator.
func (al *ActorLocator) Connect(waiting WaitingActors) { al.waiting = waiting }

// located is the result of one round of a search. If no field but actor is set, the search must continue.
type located struct {
	actor    id.Actor
	location *mobulav1.ActorLocation
	link     *kernel.Link // leads to the node that takes the calls
	here     bool         // this node takes the calls
	at       int64        // when the answer has arrived

	death       *mobulav1.ErrorValue
	unreachable error // why the actor has not been found for execution.LookupTimeout
}

// answer says what this node knows about an actor.
func (al *ActorLocator) answer(aid id.Actor) (*mobulav1.ActorLocation, *mobulav1.ErrorValue) {
	a, handle := al.actors.Get(aid), al.Dir.Lookup(aid.Object(0))
	if a != nil {
		aid, handle = a.ID, a.Handle
	}
	m := &mobulav1.ActorLocation{ActorId: aid[:]}
	switch {
	case (a == nil || a.Remote() || a.State() == lifecycle.Dead) && al.waiting.Hasten(aid):
		m.State = mobulav1.ActorLocation_STATE_PENDING
		return m, nil
	case a == nil || a.Remote():
	case a.TakesPeerCalls():
		m.State, m.Incarnation, m.Name = mobulav1.ActorLocation_STATE_STARTING, a.Incarnation(), a.Name
		m.Durable = a.HasDurableCalls()
		if m.CallRetries = a.Template.Lifecycle.Class.CallRetries; a.State() == lifecycle.Alive {
			m.State = mobulav1.ActorLocation_STATE_RUNNING
		}
		return m, nil
	case a.AwaitsHost():
		m.State, m.Next = mobulav1.ActorLocation_STATE_PENDING, append(m.Next, a.Placement.Host.Encode())
		return m, nil
	case a.AwaitsConnection(), a.OnTrial():
		m.State = mobulav1.ActorLocation_STATE_PENDING
		return m, nil
	case a.State() == lifecycle.Alive:
		m.Next = append(m.Next, peerAddressOf(kernel.LinkBehind(a.Executor())))
		return m, nil
	default:
		if m.State = mobulav1.ActorLocation_STATE_DEAD; a.MayRunElsewhere() {
			m.State = mobulav1.ActorLocation_STATE_STOPPED
		}
		return m, a.DeathError(mobulav1.Execution_EXECUTION_NOT_EXECUTED)
	}
	if l := al.latest[aid].link; l != nil && l.Session != nil {
		m.Next = append(m.Next, peerAddressOf(l))
	}
	if handle == nil { // The owner of an alias has the handle, or this node gets it after that owner's death.
		handle = al.aliases.AliasOf(aid)
	}
	switch {
	case handle == nil:
	case kernel.OwnerLost(handle):
		m.State = mobulav1.ActorLocation_STATE_PENDING
	case al.remote.UpstreamOf(handle) != nil:
		m.Next = append(m.Next, peerAddressOf(al.remote.UpstreamOf(handle)))
	case a == nil && !kernel.IsBorrowed(handle) && handle.Value() != nil && handle.Value().Failed:
		m.State = mobulav1.ActorLocation_STATE_DEAD
		return m, execution.NotCreated(aid, handle)
	default: // The handle's owner may be out of reach. Only that node knows whether the id is an alias.
		if b, ok := handle.Producer.(*remoteobjects.Borrowed); ok && b.Owner.Known() && !al.peers.HasDied(b.Owner) {
			m.Next = append(m.Next, b.Owner.Encode())
		}
	}
	return m, nil
}

// tryAgain asks this node to restart an actor that all nodes have declined.
func (al *ActorLocator) tryAgain(aid id.Actor) { al.waiting.TryAgain(aid) }

// peerAddressOf names the peer of a link for another node.
func peerAddressOf(l *kernel.Link) *mobulav1.PeerAddress {
	return &mobulav1.PeerAddress{NodeId: l.Node[:], Address: l.Address}
}

// OnQuery answers a peer.
func (al *ActorLocator) OnQuery(question []byte, r *mobulav1.Reply) {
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
func (al *ActorLocator) remember(found located) {
	if len(al.latest) >= locationsMax {
		clear(al.latest)
	}
	found.at = al.Loop.Now()
	al.latest[found.actor] = found
}

// forget notes that an actor may no longer be where it was found.
func (al *ActorLocator) forget(aid id.Actor) { delete(al.latest, aid) }

// recall returns where an actor was last found, if a job has an open link to that node.
func (al *ActorLocator) recall(j *kernel.Job, aid id.Actor) (located, bool) {
	found, ok := al.latest[aid]
	starting := found.location.GetState() == mobulav1.ActorLocation_STATE_STARTING
	if !ok || found.link.Session == nil || starting && al.Loop.Now()-found.at > int64(startingLifetime) {
		return found, false
	}
	found.link = j.LinkTo(found.link.Node)
	return found, found.link != nil && found.link.Session != nil
}

// LinkEnded forgets the locations that were found over a closed link, so that they do not keep it in memory.
func (al *ActorLocator) LinkEnded(l *kernel.Link) {
	for aid, found := range al.latest {
		if found.link == l {
			delete(al.latest, aid)
		}
	}
}

// Prepare looks for an actor once, so that a job's first call can be sent at once. It runs without the lock.
func (al *ActorLocator) Prepare(j *kernel.Job, aid id.Actor) {
	needed := false
	al.Loop.Locked(func() {
		_, known := al.recall(j, aid)
		a := al.actors.Get(aid)
		needed = !known && (a == nil || a.Remote() || a.State() == lifecycle.Dead)
	})
	if needed {
		al.newSearch(j, aid).next()
	}
}
