package execution

import (
	"slices"

	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/orphan"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// idleView describes the idle actors of one job to package orphan. It explains no hold of a task, a call or another
// job, so all that those hold is reachable. Whatever else it does not understand is pinned.
type idleView struct {
	*kernel.Shared
	actors *ActorTable
	job    *kernel.Job
}

// PeerOf implements orphan.Node.
func (iv idleView) PeerOf(number ownership.Session) orphan.Peer {
	if s := iv.Loop.Session(number); s != nil && s.Link != nil && s.Link.Job == iv.job {
		return orphanPeer(s.Link)
	}
	return ""
}

// MayLeadToWork implements orphan.Node.
func (iv idleView) MayLeadToWork(o *ownership.Object) bool {
	return iv.actorOf(o) != nil || kernel.IsBorrowed(o) && kernel.MayBeHandle(o)
}

// Holder implements orphan.Node. No warning names the holder of an idle actor.
func (idleView) Holder(*ownership.Object, []ownership.Session) string { return "" }

// actorOf returns the actor whose handle an object is, if this node owns or runs it. Otherwise it returns nil.
func (iv idleView) actorOf(o *ownership.Object) *kernel.Actor {
	if a := iv.actors.Get(o.ID.Task()); a != nil && a.Handle == o && livesHere(a) {
		return a
	}
	return nil
}

// livesHere reports whether this node owns or runs an actor that has neither died nor lost its last handle.
func livesHere(a *kernel.Actor) bool {
	return !a.Remote() && a.State() != lifecycle.Dead && a.Handle.Live()
}

// Describe implements orphan.Node.
func (iv idleView) Describe(o *ownership.Object) (d orphan.Description) {
	holders, _ := o.Holders()
	if iv.Dir.Lookup(o.ID) != o || slices.ContainsFunc(holders, iv.isRoot) {
		return orphan.Description{Needed: true} // Most actors are held by their driver, and need no search.
	}
	from, lender := iv.Cluster.Objects.Source(o.ID), iv.Cluster.Objects.Lender(o)
	if from.Object == o {
		iv.addPeer(&d, from.Link, from.Held)
	}
	if lender != nil {
		iv.addPeer(&d, lender, true)
	}
	if a := iv.actorOf(o); a != nil {
		iv.describeActor(&d, a)
	} else if kernel.IsBorrowed(o) && from.Object != o && lender == nil {
		d.Pinned = true // No peer can be asked what the object leads to.
	}
	return d
}

// isRoot reports whether a session is neither a link of the job nor the process of a single actor.
func (iv idleView) isRoot(number ownership.Session) bool {
	s := iv.Loop.Session(number)
	return s == nil || iv.PeerOf(number) == "" && (s.Worker == nil || s.Worker.SoleActor() == nil)
}

// addPeer gives the peer of a link a say about an object. The search cannot follow a link that has closed or belongs to
// another job, and such a link may lead to a named actor.
func (iv idleView) addPeer(d *orphan.Description, l *kernel.Link, held bool) {
	if l.Session == nil || l.Job != iv.job {
		d.Pinned = true
		return
	}
	addPeer(d, l, held)
}

// describeActor describes an actor that this node owns or runs.
func (iv idleView) describeActor(d *orphan.Description, a *kernel.Actor) {
	if a.Job != iv.job || a.State() != lifecycle.Alive {
		d.Pinned = true
		return
	}
	d.Retained, d.Pinned = retainedBy(a), d.Pinned || a.Name != ""
	w := a.OwnWorker()
	if w == nil {
		return
	}
	s := w.Session
	held := iv.Dir.HeldBy(s.ID)
	if len(held) > reclaimHoldsMax {
		d.Pinned = true
		return
	}
	// The session's number makes a restart count as work.
	d.Session, d.Work = s.ID, uint64(s.ID)<<32+s.Flow.ReceivedCount
	d.Pinned = d.Pinned || hasTasks(w) ||
		slices.ContainsFunc(held, func(o *ownership.Object) bool { return o.AwaitedBy(s.ID) })
}
