package recovery

import (
	"context"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/nodemanager/cluster/forward"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownertransfer"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
)

// redirectsMax is how often one renewal follows a node's advice to ask its upstream.
const redirectsMax = 64

// HoldRenewer gets new holds for those that were on a link that has closed (ADR 54). The peer keeps the old holds
// meanwhile, and so does its own upstream if the peer is dead. See remoteobjects.HoldKeeper.
//
// A renewal asks the owner. If the owner is gone, objectClaimer looks for a new one. If there is none, it asks the
// peers that have named the object. holdrenewer_causes.go starts renewals, and holdrenewer_answer.go answers those of
// other nodes.
//
// Invariants:
//   - An object has at most one renewal. A renewal is in one queue, in one query, or in one ownership transfer.
//   - Readers wait for a renewal for at most kernel.Limits.Answer in each phase. They then get an error, but the
//     renewal continues while the owner lives. That time begins again after an outage of the servers, which is limited.
//   - Holds form no cycle, because a node lends an object only if it holds that object nowhere else.
//
// run and ask run without the lock.
type HoldRenewer struct {
	*kernel.Shared
	objects        *objects.Table
	aliases        *remoteobjects.Aliases
	actors         *execution.ActorTable
	peers          *peers.Links
	remote         *remoteobjects.Table
	remoteActors   *forward.RemoteActors
	lenders        *remoteobjects.Lenders
	settler        *peers.DeathSettler
	copies         *remoteobjects.CopyFinder
	lineage        *remoteobjects.Lineage
	claimer        *objectClaimer
	ownerTransfers *OwnerTransfers
	handover       *ActorHandover
	upstreams      *upstreamWatcher

	byObject map[*ownership.Object]*renewal
	queues   map[peerref.Ref][]*renewal // a peer has an entry while a goroutine asks it
	// undeclaredUntil is until when an owner may be dead without a declaration, because the servers have had no leader.
	undeclaredUntil int64
}

// renewalPhase says whom a renewal asks.
type renewalPhase uint8

const (
	askingOwner renewalPhase = iota
	takingOver
	askingOthers
)

// renewal is the request for a new hold on one object.
type renewal struct {
	object  *ownership.Object
	owner   peerref.Ref
	from    *kernel.Link         // the link of the old hold, which is released at the end if the link is open
	cause   *mobulav1.ErrorValue // why the old hold is of no use
	lasting bool                 // this node keeps the ref, and does not just read an argument

	phase     renewalPhase
	others    []peerref.Ref // the nodes that are left to ask if the owner does not have the object
	lost      []peerref.Ref // the earlier owners, which are gone
	counted   bool          // peers.DeathSettler waits for the renewal
	redirects int
	deadline  int64
	suspended *remoteobjects.Borrowed // set while readers wait for the renewal
}

// IsRenewing implements remoteobjects.HoldMover.
func (hr *HoldRenewer) IsRenewing(o *ownership.Object) bool { return hr.byObject[o] != nil }

// start begins a renewal. If the object has no local value and no other source, its readers wait.
func (hr *HoldRenewer) start(x *renewal) {
	hr.byObject[x.object] = x
	hr.count(x, true)
	if peers.WasOpened(x.from) && x.from.Node != x.owner.Node {
		x.others = append(x.others, x.from.Ref())
	}
	hr.suspend(x)
	hr.enter(x, askingOwner, x.owner)
}

// suspend makes the readers of a borrowed object without a source wait, even if they have got an error before.
func (hr *HoldRenewer) suspend(x *renewal) {
	o := x.object
	b, ok := o.Producer.(*remoteobjects.Borrowed)
	if !ok || x.suspended != nil || hr.remote.UpstreamOf(o) != nil || o.Value() != nil && o.Value().Stored {
		return
	}
	if kernel.IsLossError(o.Value()) {
		b.Loss = hr.remote.ClearLoss(o)
	}
	b.State.Apply(ownertransfer.OwnerLost)
	b.SuppressRequests()
	x.suspended, b.Renewing, x.deadline = b, true, hr.Loop.Now()+int64(hr.Limits.Answer)
}

// resume ends the wait of the readers. They get an error unless the object has found a source.
func (hr *HoldRenewer) resume(x *renewal) {
	b, o := x.suspended, x.object
	if b == nil {
		return
	}
	x.suspended, b.Renewing = nil, false
	if o.Producer == b {
		hr.ownerTransfers.endWait(o, b, func() *mobulav1.ErrorValue { return unrenewedError(x, b) })
	}
	b.Loss = nil
}

// enter begins a phase, and queues the renewal for a peer.
func (hr *HoldRenewer) enter(x *renewal, phase renewalPhase, peer peerref.Ref) {
	x.phase, x.deadline = phase, hr.Loop.Now()+int64(hr.Limits.Answer)
	hr.queue(x, peer)
}

func (hr *HoldRenewer) queue(x *renewal, peer peerref.Ref) {
	waiting, running := hr.queues[peer]
	if hr.queues[peer] = append(waiting, x); !running {
		hr.Loop.GoBackground(func() { hr.run(peer) })
	}
}

// finish ends a renewal, whether it has succeeded or not.
func (hr *HoldRenewer) finish(x *renewal) {
	delete(hr.byObject, x.object)
	hr.resume(x)
	remoteobjects.ReleaseAt(hr.Loop, x.from, x.object.ID)
	hr.count(x, false)
}

// count tells peers.DeathSettler whether it must wait for a renewal.
func (hr *HoldRenewer) count(x *renewal, counted bool) {
	switch was := x.counted; {
	case counted && !was:
		x.counted = true
		hr.settler.Begin(x.from)
	case !counted && was:
		x.counted = false
		hr.settler.End(x.from)
	}
}

// isNeeded reports whether this node still needs a hold on an object. It may have become the owner.
func (hr *HoldRenewer) isNeeded(o *ownership.Object) bool {
	return hr.Dir.Lookup(o.ID) == o &&
		(kernel.IsBorrowed(o) || remoteobjects.SubmitterOf(o) != nil && !remoteobjects.IsHandleOfLocal(o))
}

// run asks a peer for the holds in its queue, until the queue is empty or the node closes.
func (hr *HoldRenewer) run(peer peerref.Ref) {
	hr.settler.Repeat(backoff.New(kernel.RecordRetry, kernel.RecordRetryMax), func(change context.Context) bool {
		for again := false; !again && change.Err() == nil; {
			var batch []*renewal
			if hr.Loop.Locked(func() { batch = hr.take(peer) }); len(batch) == 0 {
				return true
			}
			again = hr.ask(change, peer, batch)
		}
		return false
	})
}

// ask sends one query, and handles its outcome. It reports whether some renewals must ask again after a pause.
func (hr *HoldRenewer) ask(ctx context.Context, peer peerref.Ref, batch []*renewal) (again bool) {
	m := new(mobulav1.RenewHolds)
	for _, x := range batch {
		m.ObjectIds = append(m.ObjectIds, x.object.ID[:]...)
	}
	// The dial continues, but deadlines are checked meanwhile.
	opening, cancel := context.WithTimeout(ctx, kernel.RecordRetryMax)
	defer cancel()
	l, reply, err := hr.peers.AskNode(opening, peer, &mobulav1.Query{Kind: &mobulav1.Query_RenewHolds{RenewHolds: m}})
	hr.Loop.Locked(func() {
		if err == nil && l.Session != nil {
			again = hr.onReply(peer, l, batch, reply)
		} else {
			again = hr.onFailure(peer, batch)
		}
	})
	return again
}

// take removes the renewals for the next query from a peer's queue. If it returns none, the goroutine of the queue must
// return.
func (hr *HoldRenewer) take(peer peerref.Ref) (batch []*renewal) {
	for len(batch) == 0 && len(hr.queues[peer]) > 0 && !hr.Loop.Closing() {
		all := hr.queues[peer]
		count := min(len(all), remoteobjects.RenewalsMax)
		hr.queues[peer] = all[count:]
		var ownerless []*renewal
		for _, x := range all[:count] {
			switch gone := !peer.Known() || peer.Node == hr.ID || hr.peers.HasDied(peer); {
			case !hr.isNeeded(x.object):
				hr.finish(x)
			case !gone:
				batch = append(batch, x)
			case x.phase == askingOwner:
				ownerless = append(ownerless, x)
			default:
				hr.askNext(x)
			}
		}
		hr.onOwnerGone(ownerless)
	}
	if len(batch) == 0 {
		delete(hr.queues, peer)
	}
	return batch
}

// onReply handles a peer's answer. It reports whether some renewals must ask again after a pause.
func (hr *HoldRenewer) onReply(peer peerref.Ref, l *kernel.Link, batch []*renewal, reply *mobulav1.Reply) (again bool) {
	lent, pending, elsewhere := peers.IDSet(reply.GetObjectIds()), peers.IDSet(reply.GetPendingObjectIds()),
		remoteobjects.PeersByObject(reply.GetElsewhere())
	var unknown []*renewal
	for _, x := range batch {
		next := elsewhere[x.object.ID]
		// The peer will notice that.
		outdated := next.Known() && (hr.peers.HasDied(next) || x.phase == askingOthers && next == x.owner)
		switch waits := pending[x.object.ID] || outdated; {
		case lent[x.object.ID]:
			hr.attach(x, l)
		case waits && hr.Loop.Now() < x.deadline:
			hr.queue(x, peer)
			again = true
		case !waits && next.Known() && next.Node != hr.ID && x.redirects < redirectsMax:
			if x.redirects++; x.phase == askingOwner {
				x.owner, x.others = next, append(x.others, peer)
			}
			hr.queue(x, next)
		case x.phase == askingOwner:
			unknown = append(unknown, x)
		default:
			hr.askNext(x)
		}
	}
	hr.onOwnerGone(unknown)
	return again
}

// OnOutage is called repeatedly while the servers have no leader. Only a declared death starts a takeover, so readers
// wait until the next leader has had time to declare one.
func (hr *HoldRenewer) OnOutage() { hr.undeclaredUntil = hr.Loop.Now() + int64(hr.Limits.Answer) }

// onFailure handles a query without an answer. It reports whether some renewals must ask again after a pause.
func (hr *HoldRenewer) onFailure(peer peerref.Ref, batch []*renewal) (again bool) {
	for _, x := range batch {
		if late := hr.Loop.Now() >= max(x.deadline, hr.undeclaredUntil); late && x.phase == askingOthers {
			hr.askNext(x)
			continue
		} else if late {
			hr.resume(x)
		}
		hr.queue(x, peer)
		again = true
	}
	return again
}

// attach uses a hold that the peer of a link has given.
func (hr *HoldRenewer) attach(x *renewal, l *kernel.Link) {
	o := x.object
	defer hr.finish(x)
	b, borrowed := o.Producer.(*remoteobjects.Borrowed)
	switch v := o.Value(); {
	case !hr.isNeeded(o):
		remoteobjects.ReleaseAt(hr.Loop, l, o.ID)
	case borrowed && hr.remote.Get(o.ID) == nil && (v == nil || !v.Stored):
		if kernel.IsLossError(v) {
			hr.remote.ClearLoss(o)
		}
		action := b.UpstreamFound(l.Ref())
		b.NoteFormerOwners(x.lost)
		hr.remote.TrackLent(l, o, x.lasting)
		hr.remote.RequestFromOwner(o)
		// A client has stopped the task or the actor. The peer ignores the frame that does not apply.
		if action == ownertransfer.KillActor {
			hr.remoteActors.KillAt(l, o.ID.Task())
			hr.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_CANCEL,
				&mobulav1.Cancel{ObjectId: o.ID[:], Recursive: true})
		}
	case x.lasting && !hr.remote.HasLastingHold(o):
		hr.lenders.Add(o, l, l.Ref())
		hr.lenders.OnReleased(o)
	default:
		remoteobjects.ReleaseAt(hr.Loop, l, o.ID)
	}
}

// askNext asks the next node that may know a new owner. If none is left, the object is lost.
func (hr *HoldRenewer) askNext(x *renewal) {
	if last := len(x.others) - 1; last >= 0 && hr.isNeeded(x.object) && kernel.OwnerLost(x.object) {
		peer := x.others[last]
		x.others = x.others[:last]
		hr.enter(x, askingOthers, peer)
		return
	}
	x.phase = askingOthers
	hr.finish(x)
}

// Leftovers returns the number of renewals.
func (hr *HoldRenewer) Leftovers() int { return len(hr.byObject) }
