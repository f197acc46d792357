package execution

import (
	"context"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/errorreason"
)

// The methods in this file run without the lock.

// search gives holder a hold on an object of an earlier session of s, or returns why that is impossible.
func (rr *Reconnector) search(
	ctx context.Context, s *kernel.Session, oid id.Object, holder *kernel.Session,
) (isActor bool, failure *mobulav1.ErrorValue) {
	if loan := rr.Cluster.Jobs.BorrowFromPrevious(ctx, s, oid, holder); loan.Lent {
		return loan.IsActor, loan.Failure
	}
	return true, rr.findDetached(holder, oid.Task())
}

// findDetached gives holder a hold on the handle of a detached actor.
func (rr *Reconnector) findDetached(holder *kernel.Session, aid id.Actor) *mobulav1.ErrorValue {
	q, r := &mobulav1.GetActor{ActorId: aid[:]}, new(mobulav1.Reply)
	_, record, err := rr.resolver.readActor(q)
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
		err = rr.resolver.find(holder, q, r)
	}
	if err != nil {
		return errorreason.UnreachedInLookup(q, err)
	}
	return r.GetError()
}

// GetActor answers a lookup by name. If the driver has moved, the answer waits for the driver's earlier calls of the
// actor.
func (rr *Reconnector) GetActor(s *kernel.Session, q *mobulav1.GetActor, r *mobulav1.Reply) error {
	err := rr.resolver.find(s, q, r)
	if aid, missing := id.FromBytes[id.Actor](r.GetActor().GetActorId()); missing == nil && s.Reconnects {
		rr.Cluster.Jobs.AwaitEarlierCalls(rr.Ctx, s, aid.Object(0))
	}
	return err
}
