package execution

import (
	"context"
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
)

// NameRetry is the pause before the control plane is asked again for a name whose actor is about to die.
const NameRetry = 10 * time.Millisecond

// ListNames answers with the living named actors of the cluster, ordered by namespace and name.
func (at *ActorTable) ListNames(
	ctx context.Context, s *kernel.Session, q *mobulav1.ListNamedActors, r *mobulav1.Reply,
) error {
	if err := at.recorder.Flush(ctx); err != nil {
		return err
	}
	prefix := &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NAMES}
	if !q.GetAllNamespaces() {
		prefix.Namespace = s.Job.Namespace
	}
	return at.recorder.List(ctx, prefix, nil, func(records []*mobulav1.Record) {
		for _, record := range records {
			if a := record.GetName(); a.GetActor().GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_DEAD {
				r.NamedActors = append(r.NamedActors,
					&mobulav1.NamedActor{Name: a.GetName(), Namespace: a.GetNamespace()})
			}
		}
	})
}

// claimName records an actor, and so claims its name if it has one, before the constructor runs. If no answer comes in
// time, the actor fails. Its death is recorded after its claim, so a late grant of the name is released again.
func (at *ActorTable) claimName(a *kernel.Actor) {
	at.claim(a, limitClaim(at.Loop, a, at.Limits.Claim, at.recorder.TimeoutError), false)
}

// limitClaim starts the timer that fails an actor whose name is still undecided.
func limitClaim(loop *kernel.Loop, a *kernel.Actor, limit time.Duration, why func() *mobulav1.ErrorValue) *time.Timer {
	return time.AfterFunc(limit, func() {
		loop.Locked(func() {
			if !loop.Closing() {
				loop.Lifecycle.NameTimedOut(&a.Actor, why(), loop.Now())
				loop.ApplyLifecycleEffects()
			}
		})
	})
}

// holderUnreachableError returns the error of a creation whose name belongs to an actor that this node cannot reach.
func holderUnreachableError(a *kernel.Actor) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE,
		Message: fmt.Sprintf("an actor with the name %q exists in namespace %q, and its node did not answer in time",
			a.Name, a.Namespace),
		Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		Hint:      "check the network between the two nodes, and try again",
	}
}

// claim sends one claim for a name. If an orphan of the job has the name, claim kills the orphan and tries again.
// searched says that an earlier claim has looked for a holder.
func (at *ActorTable) claim(a *kernel.Actor, late *time.Timer, searched bool) {
	at.RecordCreation(a, func(r *mobulav1.CommandResult, failed *mobulav1.ErrorValue) {
		holder, err := id.FromBytes[id.Actor](r.GetActorId())
		if err != nil || r.GetCode() != mobulav1.ResultCode_RESULT_CODE_ALREADY_EXISTS || holder == a.ID ||
			a.Creation.Done() || a.Creation.Mark() != nil {
			at.onClaimAnswered(a, r, failed, late, searched)
			return
		}
		at.names.replaceOrphan(a.Job, holder, func(replaced bool) {
			if replaced {
				at.claimAgain(a, late, searched)
			} else {
				at.onClaimAnswered(a, r, failed, late, searched)
			}
		})
	})
}

// onClaimAnswered handles the answer to a claim. If the name's holder is on another node, this node first gets a handle
// of it. If the holder is dead or about to die, the name is claimed again after NameRetry.
func (at *ActorTable) onClaimAnswered(
	a *kernel.Actor, r *mobulav1.CommandResult, failed *mobulav1.ErrorValue, late *time.Timer, searched bool,
) {
	decide := func() bool {
		if !at.Lifecycle.NameDecided(&a.Actor, at.claimResult(a, r, failed), at.Loop.Now()) {
			return false
		}
		late.Stop()
		at.Loop.ApplyLifecycleEffects()
		at.Cluster.Actors.Scheduled(a)
		return true
	}
	if decide() {
		return
	}
	if at.Config.Network == nil || len(r.GetActorId()) != id.TaskSize {
		at.claimAgain(a, late, searched)
		return
	}
	if !searched { // The holder's node may be lost, and then the search takes longer than a claim.
		late.Stop()
		late = limitClaim(at.Loop, a, at.Limits.Claim+LookupTimeout(at.Shared),
			func() *mobulav1.ErrorValue { return holderUnreachableError(a) })
	}
	findHolder := func() {
		at.resolver.findHolder(a.Job,
			&mobulav1.GetActor{Name: a.Name, Namespace: a.Namespace, ActorId: r.GetActorId()}, func() {
				if !decide() {
					at.claimAgain(a, late, true)
				}
			})
	}
	if a.Template.Options.GetReplace() && !a.IsReplacing() {
		at.replaceIfWaiting(a, id.Actor(r.GetActorId()), late, findHolder)
	} else {
		findHolder()
	}
}

// claimAgain calls claim after NameRetry.
func (at *ActorTable) claimAgain(a *kernel.Actor, late *time.Timer, searched bool) {
	time.AfterFunc(NameRetry, func() {
		at.Loop.Locked(func() {
			if !at.Loop.Closing() && !a.Creation.Done() {
				at.claim(a, late, searched)
			}
		})
	})
}

// claimResult translates the control plane's answer to a claim for the lifecycle machine.
func (at *ActorTable) claimResult(
	a *kernel.Actor, r *mobulav1.CommandResult, failed *mobulav1.ErrorValue,
) lifecycle.NameClaim {
	taken := r.GetCode() == mobulav1.ResultCode_RESULT_CODE_ALREADY_EXISTS
	switch {
	case failed != nil:
		return lifecycle.NameClaim{Error: failed}
	case taken:
		return lifecycle.NameClaim{Error: nameTakenError(a), Taken: true, Holder: at.nameHolder(r.GetActorId())}
	case r.GetCode() != mobulav1.ResultCode_RESULT_CODE_OK:
		return lifecycle.NameClaim{Error: invalidSpec(r.GetMessage())}
	default:
		return lifecycle.NameClaim{Taken: r.GetExisted(), Holder: at.nameHolder(r.GetActorId())}
	}
}

// nameHolder returns the actor that has a name. It returns nil if that actor is dead or about to die, which the control
// plane learns soon. It also returns nil if the actor must be looked up first.
func (at *ActorTable) nameHolder(actorID []byte) *lifecycle.Actor {
	aid, err := id.FromBytes[id.Actor](actorID)
	if err != nil {
		return nil
	}
	a := at.byID[aid]
	if a == nil || isEnding(a) || a.LacksClass() {
		return nil
	}
	return &a.Actor
}

// isEnding reports whether an actor is permanently dead or about to be: nobody can reach it, or its node has been told
// to kill it.
func isEnding(a *kernel.Actor) bool {
	b, ok := a.Handle.Producer.(kernel.Borrowed)
	return a.State() == lifecycle.Dead || !a.Handle.Live() || ok && b.Stopped()
}

// nameTakenError returns the error of a creation whose name belongs to another actor.
func nameTakenError(a *kernel.Actor) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_ALREADY_EXISTS,
		Message:   fmt.Sprintf("an actor with the name %q exists in namespace %q", a.Name, a.Namespace),
		Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		Hint:      "get it by its name, or use the option GetIfExists",
	}
}
