package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// The methods in this file run without the lock.

// previousBytes is the length of Hello.previous.
const previousBytes = len(id.Node{}) + len(id.Job{})

// search gives holder a hold on an object of an earlier session of s, or returns why that is impossible.
func (ad *adopter) search(
	ctx context.Context, s *session, oid id.Object, holder *session,
) (isActor bool, failure *mobulav1.ErrorValue) {
	lending, cancel := context.WithTimeout(ctx, lookupTimeout(ad.shared))
	defer cancel()
	if l, r := ad.askPrevious(lending, s, oid, askToLend); len(r.GetObjectIds()) > 0 {
		ad.loop.locked(func() {
			if l.session == nil { // The hold was lost with the link.
				failure = unknownObject(oid)
				return
			}
			o := ad.objects.find(l.session, oid, false)
			ad.dir.Hold(o, holder.id)
			markShared(jobOf(o), s.job, []*ownership.Object{o})
			ad.remote.dropTemporaryHolds()
			// The reply came with a hold.
			ad.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: oid[:]})
		})
		return r.GetActor() != nil, failure
	}
	return true, ad.findDetached(holder, oid.Task())
}

// findDetached gives holder a hold on the handle of a detached actor.
func (ad *adopter) findDetached(holder *session, aid id.Actor) *mobulav1.ErrorValue {
	q, r := &mobulav1.GetActor{ActorId: aid[:]}, new(mobulav1.Reply)
	_, record, err := ad.resolver.readActor(q)
	if err == nil && !outlivesDriver(record) {
		hint := "create the actor again, or make it detached"
		if record != nil && record.GetMaxRestarts() == 0 {
			hint += " and give it max_restarts"
		}
		return &mobulav1.ErrorValue{
			Kind:    mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED,
			Reason:  mobulav1.ErrorReason_ERROR_REASON_ACTOR_OWNER_DIED,
			ActorId: aid[:],
			Message: fmt.Sprintf(
				"the handle of actor %s belongs to a session that was lost, "+
					"and the cluster has no such detached actor", aid,
			),
			Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
			Hint:      hint,
		}
	}
	if q.Name, q.Namespace = record.GetName(), record.GetNamespace(); err == nil {
		err = ad.resolver.find(holder, q, r)
	}
	if err != nil {
		return unreachableActorError(q, err)
	}
	return r.GetError()
}

// getActor answers a lookup by name. If the driver has moved, the answer waits for the driver's earlier calls of the
// actor.
func (ad *adopter) getActor(s *session, q *mobulav1.GetActor, r *mobulav1.Reply) error {
	err := ad.resolver.find(s, q, r)
	if aid, missing := id.FromBytes[id.Actor](r.GetActor().GetActorId()); missing == nil && s.reconnection != nil {
		ad.awaitEarlierCalls(ad.ctx, s, aid.Object(0))
	}
	return err
}

// awaitEarlierCalls returns when calls of s cannot overtake those of the previous session.
func (ad *adopter) awaitEarlierCalls(ctx context.Context, s *session, handle id.Object) {
	ad.askPrevious(ctx, s, handle, askForOrder)
	if ad.cfg.Network != nil {
		ad.loop.locked(func() { ad.peering.moveHold(ad, s, handle) })
	}
}

// moveHold moves the hold on a detached actor away from a link of the previous job, and makes the handle part of the
// new job. It needs the lock.
func (ad *adopter) moveHold(s *session, handle id.Object) {
	x := ad.remote.get(handle)
	if x == nil || s.job.Ended() || len(s.reconnection.previous) == 0 ||
		x.link.job.id != id.Job(s.reconnection.previous[len(id.Node{}):]) {
		return
	}
	if b, ok := x.object.Producer.(*borrowedObject); ok && b.name != nil {
		ad.ownerTransfers.moveHandle(x.object, b, s.job)
		ad.renewer.move(x, b, holdLost())
	}
}

// askPrevious asks the node of the previous session about an object, until that node has a final answer. The reply is
// nil if there is no such session, or if the node cannot be reached.
func (ad *adopter) askPrevious(ctx context.Context, s *session, oid id.Object, question byte) (*link, *mobulav1.Reply) {
	for retry, heard := backoff.New(nameRetry, lookupPause), time.Now(); ; {
		var previous []byte
		ad.loop.locked(func() { previous = s.reconnection.previous })
		if len(previous) == 0 {
			return nil, nil
		}
		var r *mobulav1.Reply
		l, err := ad.peers.linkTo(ctx, s.job, id.Node(previous))
		if err == nil {
			r, err = ad.peers.ask(ctx,
				l, &mobulav1.Query{
					Kind: &mobulav1.Query_Adopt{
						Adopt: slices.Concat(oid[:], previous[len(id.Node{}):], []byte{question}),
					},
				})
		}
		switch _, dead := errors.AsType[*noNodeError](err); {
		case r.GetError().GetKind() == mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE:
			heard = time.Now()
		case dead, r.GetError() != nil, err != nil && time.Since(heard) > ad.limits.answer:
			ad.loop.locked(func() { s.reconnection.previous = nil })
			return nil, nil
		case err == nil:
			return l, r
		}
		if !retry.Wait(ctx) {
			return nil, nil
		}
	}
}
