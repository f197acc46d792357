package execution

import (
	"cmp"
	"context"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// ReplaceMethod is the method of the StateCall with which a client asks its node to kill an orphan whose name a new
// actor wants. Its request is a GetActor, and its response is empty.
const ReplaceMethod = "ReplaceOrphan1"

// NameReclaimer handles a name that is taken. If an orphan of the same job has the name, the orphan is killed, even if
// it is held.
//
// The node that has marked the orphan decides. It marks an orphan before the orphan's creator restarts, so a claim
// never comes too early.
type NameReclaimer struct {
	*kernel.Shared
	queries  *kernel.QueryServer
	actors   *ActorTable
	orphans  *OrphanTable
	resolver *ActorResolver
}

// replaceOrphan kills the actor that has a name, if it is an orphan of the job. It calls then under the lock.
func (nr *NameReclaimer) replaceOrphan(j *kernel.Job, holder id.Actor, then func(replaced bool)) {
	outcome := nr.ReplaceHere(j.ID, holder)
	if outcome != mobulav1.NameOutcome_NAME_OUTCOME_UNSPECIFIED || nr.Config.Network == nil {
		then(outcome == mobulav1.NameOutcome_NAME_OUTCOME_REPLACED)
		return
	}
	nr.Loop.GoBackground(func() {
		replaced := nr.Cluster.Actors.ReplaceOrphan(j, holder)
		nr.Loop.Locked(func() { then(replaced) })
	})
}

// ReplaceHere kills an actor if this node knows that it is an orphan of a job.
func (nr *NameReclaimer) ReplaceHere(jid id.Job, holder id.Actor) mobulav1.NameOutcome {
	switch a := nr.actors.Get(holder); {
	case a == nil || a.Creation == nil || a.ID != holder || isEnding(a):
		return mobulav1.NameOutcome_NAME_OUTCOME_UNSPECIFIED
	case isOrphan(a.Creation) && a.Job.ID == jid:
		nr.orphans.stop(a.Creation, "its creator had died, and its job created another actor with its name")
		return mobulav1.NameOutcome_NAME_OUTCOME_REPLACED
	case a.Creation.ForwardedHere(): // The mark may be on its way.
		return mobulav1.NameOutcome_NAME_OUTCOME_UNSPECIFIED
	default:
		return mobulav1.NameOutcome_NAME_OUTCOME_STAYS
	}
}

// OnClientQuery handles the request of a client that is about to look a name up, and to create an actor if the name is
// free.
func (nr *NameReclaimer) OnClientQuery(s *kernel.Session, q *mobulav1.Query, r *mobulav1.Reply) {
	name := new(mobulav1.GetActor)
	if err := name.UnmarshalVT(q.GetState().GetRequest()); err != nil {
		r.Error = kernel.BadRequest(err.Error())
		nr.queries.Reply(s, r)
		return
	}
	nr.queries.AnswerLater(s, q, r, func(context.Context) error {
		holder, record, err := nr.resolver.readActor(&mobulav1.GetActor{
			Name: name.GetName(), Namespace: cmp.Or(name.GetNamespace(), s.Job.Namespace),
		})
		if err != nil || record == nil || record.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_DEAD {
			return err
		}
		outcome := mobulav1.NameOutcome_NAME_OUTCOME_UNSPECIFIED
		nr.Loop.Locked(func() { outcome = nr.ReplaceHere(s.Job.ID, holder) })
		if outcome == mobulav1.NameOutcome_NAME_OUTCOME_UNSPECIFIED && nr.Config.Network != nil {
			nr.Cluster.Actors.ReplaceOrphan(s.Job, holder)
		}
		return nil
	})
}
