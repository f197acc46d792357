package service

import (
	"context"
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// nameRetry is the pause before the control plane is asked again for a name whose actor is about to die.
const nameRetry = 10 * time.Millisecond

// listNames answers with the living named actors of the cluster, ordered by namespace and name.
func (ab *actorTable) listNames(ctx context.Context, s *session, q *mobulav1.ListNamedActors, r *mobulav1.Reply) error {
	if err := ab.recorder.Flush(ctx); err != nil {
		return err
	}
	prefix := &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NAMES}
	if !q.GetAllNamespaces() {
		prefix.Namespace = s.job.namespace
	}
	return ab.recorder.List(ctx, prefix, nil, func(records []*mobulav1.Record) {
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
func (ab *actorTable) claimName(a *actor) {
	ab.claim(a, limitClaim(ab.loop, a, ab.limits.claim, ab.recorder.TimeoutError), false)
}

// limitClaim starts the timer that fails an actor whose name is still undecided.
func limitClaim(el *eventLoop, a *actor, limit time.Duration, why func() *mobulav1.ErrorValue) *time.Timer {
	return time.AfterFunc(limit, func() {
		el.locked(func() {
			if !el.closing() {
				el.lifecycle.NameTimedOut(&a.Actor, why(), el.now())
				el.applyLifecycleEffects()
			}
		})
	})
}

// holderUnreachable returns the error of a creation whose name belongs to an actor that this node cannot reach.
func (a *actor) holderUnreachable() *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE,
		Message: fmt.Sprintf("an actor with the name %q exists in namespace %q, and its node did not answer in time",
			a.name, a.namespace),
		Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		Hint:      "check the network between the two nodes, and try again",
	}
}

// claim sends one claim for a name. If an orphan of the job has the name, claim kills the orphan and tries again.
// searched says that an earlier claim has looked for a holder.
func (ab *actorTable) claim(a *actor, late *time.Timer, searched bool) {
	ab.recordCreation(a, func(r *mobulav1.CommandResult, failed *mobulav1.ErrorValue) {
		holder, err := id.FromBytes[id.Actor](r.GetActorId())
		if err != nil || r.GetCode() != mobulav1.ResultCode_RESULT_CODE_ALREADY_EXISTS || holder == a.id ||
			a.creation.Done() || a.creation.mark() != nil {
			ab.onClaimAnswered(a, r, failed, late, searched)
			return
		}
		ab.resolver.replaceOrphan(a.job, holder, func(replaced bool) {
			if replaced {
				ab.claimAgain(a, late, searched)
			} else {
				ab.onClaimAnswered(a, r, failed, late, searched)
			}
		})
	})
}

// onClaimAnswered handles the answer to a claim. If the name's holder is on another node, this node first gets a handle
// of it. If the holder is dead or about to die, the name is claimed again after nameRetry.
func (ab *actorTable) onClaimAnswered(
	a *actor, r *mobulav1.CommandResult, failed *mobulav1.ErrorValue, late *time.Timer, searched bool,
) {
	decide := func() bool {
		if !ab.lifecycle.NameDecided(&a.Actor, ab.claimResult(a, r, failed), ab.loop.now()) {
			return false
		}
		late.Stop()
		ab.loop.applyLifecycleEffects()
		ab.durable.onCreation(a)
		return true
	}
	if decide() {
		return
	}
	if ab.cfg.Network == nil || len(r.GetActorId()) != id.TaskSize {
		ab.claimAgain(a, late, searched)
		return
	}
	if !searched { // The holder's node may be lost, and then the search takes longer than a claim.
		late.Stop()
		late = limitClaim(ab.loop, a, ab.limits.claim+lookupTimeout(ab.shared), a.holderUnreachable)
	}
	ab.resolver.findHolder(a.job,
		&mobulav1.GetActor{Name: a.name, Namespace: a.namespace, ActorId: r.GetActorId()}, func() {
			if !decide() {
				ab.claimAgain(a, late, true)
			}
		})
}

// claimAgain calls claim after nameRetry.
func (ab *actorTable) claimAgain(a *actor, late *time.Timer, searched bool) {
	time.AfterFunc(nameRetry, func() {
		ab.loop.locked(func() {
			if !ab.loop.closing() && !a.creation.Done() {
				ab.claim(a, late, searched)
			}
		})
	})
}

// claimResult translates the control plane's answer to a claim for the lifecycle machine.
func (ab *actorTable) claimResult(
	a *actor, r *mobulav1.CommandResult, failed *mobulav1.ErrorValue,
) lifecycle.NameClaim {
	taken := r.GetCode() == mobulav1.ResultCode_RESULT_CODE_ALREADY_EXISTS
	switch {
	case failed != nil:
		return lifecycle.NameClaim{Error: failed}
	case taken:
		return lifecycle.NameClaim{Error: a.nameTaken(), Taken: true, Holder: ab.nameHolder(r.GetActorId())}
	case r.GetCode() != mobulav1.ResultCode_RESULT_CODE_OK:
		return lifecycle.NameClaim{Error: a.creation.invalid(r.GetMessage())}
	default:
		return lifecycle.NameClaim{Taken: r.GetExisted(), Holder: ab.nameHolder(r.GetActorId())}
	}
}

// nameHolder returns the actor that has a name. It returns nil if that actor is dead or about to die, which the control
// plane learns soon. It also returns nil if the actor must be looked up first.
func (ab *actorTable) nameHolder(actorID []byte) *lifecycle.Actor {
	aid, err := id.FromBytes[id.Actor](actorID)
	if err != nil {
		return nil
	}
	a := ab.byID[aid]
	if a == nil || a.ending() || a.lacksClass() {
		return nil
	}
	return &a.Actor
}

// ending reports whether an actor is permanently dead or about to be: nobody can reach it, or its node has been told to
// kill it.
func (a *actor) ending() bool {
	f, ok := a.handle.Producer.(*borrowedObject)
	return a.State() == lifecycle.Dead || !a.handle.Live() || ok && f.state.Stopped()
}

// nameTaken returns the error of a creation whose name belongs to another actor.
func (a *actor) nameTaken() *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_ALREADY_EXISTS,
		Message:   fmt.Sprintf("an actor with the name %q exists in namespace %q", a.name, a.namespace),
		Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		Hint:      "get it by its name, or use the option GetIfExists",
	}
}

// aliasTo handles get_if_exists when the name is taken: the handle of a becomes a handle of target.
func (ab *actorTable) aliasTo(a, target *actor) {
	t := a.creation
	if target.tmpl.frame.GetClass() != a.tmpl.frame.GetClass() {
		ab.tasks.fail(t, t.invalid(fmt.Sprintf("the actor %q is a %s, not a %s", a.name, target.tmpl.frame.GetClass(),
			a.tmpl.frame.GetClass())))
		return
	}
	warnOfOtherCode(ab.jobs, a.tmpl, target.found())
	a.becomeAliasOf(target)
	if t.from.reconnection != nil { // The alias is valid only on this node.
		ab.loop.send(t.from, mobulav1.FrameKind_FRAME_KIND_NOTICE,
			&mobulav1.Notice{Kind: mobulav1.Notice_KIND_WARNING, Alias: append(a.id[:], target.id[:]...)})
	}
	markShared(jobOf(target.handle), a.job, []*ownership.Object{target.handle})
	ab.dropSpec(a)
	ab.dir.Retain(target.handle)
	ab.releaseHandle(a)
	ab.byID[a.id] = target
	ab.lifecycle.Routing().RefuseQueued(&a.Actor, func(call *lifecycle.Task) bool {
		return taskBehind(call).forwardedHere()
	}, ab.loop.now())
	ab.announceToHolders(a.handle)
	callee := ab.router.callee(a.job, target.id, target.handle, target.tmpl.name)
	defer ab.router.queued(callee)
	for range ab.lifecycle.RedirectCalls(&a.Actor, &callee.Actor,
		&mobulav1.ErrorValue{Message: "another actor of that name is used"}, ab.loop.now()) {
		ab.dir.Retain(callee.handle) // Each redirected call now holds the target.
		ab.dir.Drop(a.handle)
	}
	ab.objects.resolve(t.object(), emptyValue())
	ab.lifecycle.Finished(&t.Task, nil, ab.loop.now())
	ab.tasks.finish(t, nil, 0)
	ab.loop.applyLifecycleEffects()
}
