package forward

import (
	"context"
	"errors"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownertransfer"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
)

// Resolver gets the handle of an actor from another node, for a lookup that this node cannot answer.
//
// It has no state. Its methods run without the lock and may block, except onHandleReceived and onFoundAt.
type Resolver struct {
	*kernel.Shared
	objects      *objects.Table
	resolver     *execution.ActorResolver
	peers        *peers.Links
	remote       *remoteobjects.Table
	remoteActors *RemoteActors
}

// FindAtOwner asks an actor's owner for the handle, because a route through the owner survives the loss of the node
// that runs the actor. If the owner does not answer, it asks the node that runs the actor. asked is false if there was
// no peer to ask, for example because this node is the owner.
func (rv *Resolver) FindAtOwner(
	ctx context.Context, s *kernel.Session, a *mobulav1.ActorRecord, q *mobulav1.GetActor, r *mobulav1.Reply,
) (asked bool, err error) {
	owner := peerref.OfRecord(a.GetHome())
	if rv.Config.Network == nil || owner.Node == rv.ID && owner.Epoch == rv.Config.Epoch {
		return false, nil
	}
	for l, failed := range rv.peers.ToOwnerAndHost(ctx, s.Job, a) {
		if failed == nil {
			failed = rv.askForActor(ctx, s, l, q, r)
		}
		if failed == nil {
			return true, nil
		}
		asked, err = true, errors.Join(err, failed)
	}
	return asked, err
}

// askForActor asks the peer of a link for the handle of a named actor.
func (rv *Resolver) askForActor(
	ctx context.Context, s *kernel.Session, l *kernel.Link, q *mobulav1.GetActor, r *mobulav1.Reply,
) error {
	found, err := rv.peers.Ask(ctx, l, &mobulav1.Query{Kind: &mobulav1.Query_GetActor{GetActor: q}})
	if err != nil {
		return err
	}
	rv.Loop.Locked(func() {
		if l.Session == nil { // The handle's hold was lost with the link.
			err = fmt.Errorf("%s was lost", l.Name())
			return
		}
		rv.onHandleReceived(s, l, q, found, r)
	})
	return err
}

// onHandleReceived gives a session the handle that a peer has returned for its lookup.
func (rv *Resolver) onHandleReceived(
	s *kernel.Session, l *kernel.Link, q *mobulav1.GetActor, found, r *mobulav1.Reply,
) {
	r.Error, r.Actor = found.GetError(), found.GetActor()
	aid, err := id.FromBytes[id.Actor](found.GetActor().GetActorId())
	if err != nil {
		return
	}
	handle := aid.Object(0)
	o := rv.objects.Find(l.Session, handle, false)
	if o != nil {
		rv.onFoundAt(l, o, q, found.GetActor())
	}
	if o != nil && rv.resolver.IsOpen(s) {
		rv.Dir.Hold(o, s.ID)
		kernel.MarkShared(kernel.JobOf(o), s.Job, []*ownership.Object{o})
	}
	rv.remote.DropTemporaryHolds()
	// The reply came with a hold.
	rv.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: handle[:]})
}

// onFoundAt records that a peer has returned a handle for a name. If the handle has no link, it is held at that peer
// from now on.
func (rv *Resolver) onFoundAt(
	l *kernel.Link, o *ownership.Object, name *mobulav1.GetActor, found *mobulav1.ActorFound,
) {
	b, ok := o.Producer.(*remoteobjects.Borrowed)
	if !ok {
		return
	}
	options := found.GetTemplate().GetOptions()
	if b.NoteFound(found); options.GetLifetime() == mobulav1.Lifetime_LIFETIME_DETACHED {
		b.Name = name
	}
	if rv.remote.Get(o.ID) != nil {
		return
	}
	action := b.UpstreamFound(l.Ref())
	rv.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_HOLD, &mobulav1.Hold{ObjectIds: o.ID[:]})
	rv.remote.TrackLent(l, o, true)
	rv.remote.RequestFromOwner(o)
	if action == ownertransfer.KillActor {
		rv.remoteActors.KillAt(l, o.ID.Task())
	}
}
