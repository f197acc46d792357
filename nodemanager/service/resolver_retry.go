package service

import (
	"context"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/ownertransfer"
)

const (
	// reresolveTimeout is how long the search for a detached actor lasts. The cluster must first declare the lost node dead, possibly
	// after an election.
	reresolveTimeout = 20 * time.Second
	// reresolvePause is the time between two lookups.
	reresolvePause = 100 * time.Millisecond
)

// reresolve searches in the background for a detached actor, which may outlive the lost peer through which it was found. done is called under the lock when the actor has been found, is no longer needed, or cannot be found.
func (ar *actorResolver) reresolve(o *ownership.Object, j *job, lost id.Node, done func()) {
	s := ar.loop.internalSession(j)
	ar.loop.goBackground(func() {
		ctx, cancel := context.WithTimeout(ar.ctx, reresolveTimeout+ar.cfg.ExtraLease)
		defer cancel()
		for wanted := true; wanted && ctx.Err() == nil && ar.reresolveOnce(ctx, s, o.ID.Task(), lost); {
			select {
			case <-time.After(reresolvePause):
			case <-ctx.Done():
			}
			ar.loop.locked(func() { wanted = ownerLost(o) && o.Live() })
		}
		ar.loop.locked(func() {
			done()
			ar.dir.SessionGone(s.id)
		})
	})
}

// reresolveOnce looks up the actor once. It returns false if the actor is lost for good.
func (ar *actorResolver) reresolveOnce(ctx context.Context, s *session, aid id.Actor, lost id.Node) bool {
	ctx, cancel := context.WithTimeout(ctx, selectTimeout)
	defer cancel()
	resp, err := ar.cfg.ControlPlane.GetRecords(ctx, &mobulav1.GetRecordsRequest{Keys: []*mobulav1.RecordKey{
		{Table: mobulav1.Table_TABLE_ACTORS, Id: aid[:]}, {Table: mobulav1.Table_TABLE_KEYS, Namespace: keyspace.DurableActors, Name: aid.String()},
	}})
	if err != nil {
		return true
	}
	record, durable := resp.GetRecords()[0].GetActor(), resp.GetRecords()[1].GetKey() != nil
	if record == nil || record.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_DEAD {
		return durable
	}
	q := &mobulav1.GetActor{Name: record.GetName(), Namespace: record.GetNamespace(), ActorId: aid[:]}
	_, err = ar.findAtOwner(ctx, s, record, q, new(mobulav1.Reply))
	needs := record.GetNode() // The actor is lost if this node is lost.
	if !outlivesDriver(record) {
		needs = record.GetHome()
	}
	return err == nil || durable || string(needs.GetNodeId()) != string(lost[:])
}

// onFoundAt records that a peer has returned a handle for a name. If the handle has no link, it is held at that peer from now on.
func (ar *actorResolver) onFoundAt(l *link, o *ownership.Object, name *mobulav1.GetActor, found *mobulav1.ActorFound) {
	b, ok := o.Producer.(*borrowedObject)
	if !ok {
		return
	}
	options := found.GetTemplate().GetOptions()
	if b.found = found; options.GetLifetime() == mobulav1.Lifetime_LIFETIME_DETACHED {
		b.name = name
	}
	if ar.remote.get(o.ID) != nil {
		return
	}
	action := b.upstreamFound(l.ref())
	ar.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_HOLD, &mobulav1.Hold{ObjectIds: o.ID[:]})
	ar.remote.trackLent(l, o, true)
	ar.remote.requestFromOwner(o)
	if action == ownertransfer.KillActor {
		ar.remoteActors.killAt(l, o.ID.Task())
	}
}
