package service

import (
	"context"
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/life"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// nameRetry is the pause before the control plane is asked again for a name whose actor is ending.
const nameRetry = 10 * time.Millisecond

// listNames answers with the actors of the cluster that have a name and have not ended, in the order of their namespaces and names.
func (n *Node) listNames(ctx context.Context, s *session, q *mobulav1.ListNamedActors, r *mobulav1.Reply) error {
	if err := n.recorded(ctx); err != nil {
		return err
	}
	prefix := &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NAMES}
	if !q.GetAllNamespaces() {
		prefix.Namespace = s.job.namespace
	}
	return n.records(ctx, prefix, nil, func(records []*mobulav1.Record) {
		for _, record := range records {
			if a := record.GetName(); a.GetActor().GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_DEAD {
				r.NamedActors = append(r.NamedActors, &mobulav1.NamedActor{Name: a.GetName(), Namespace: a.GetNamespace()})
			}
		}
	})
}

// claimName takes the name for an actor before it is made: the control plane decides who has it. An actor whose name is not decided on
// in time fails; its end is recorded behind its claim, which then gives the name back.
func (n *Node) claimName(a *actor) {
	late := time.AfterFunc(n.limits.claim, func() {
		n.locked(func() {
			if !n.closed {
				n.life.Unnamed(&a.Actor, n.unanswered(), n.now)
				n.carry()
			}
		})
	})
	n.claim(a, late)
}

// claim asks the control plane for the name of an actor. One whose holder is ending is waited for.
func (n *Node) claim(a *actor, late *time.Timer) {
	n.recordActor(a, func(r *mobulav1.CommandResult, failed *mobulav1.ErrorValue) {
		if n.life.Named(&a.Actor, n.claimed(a, r, failed), n.now) {
			late.Stop()
			n.carry()
			return
		}
		time.AfterFunc(nameRetry, func() {
			n.locked(func() {
				if !n.closed && !a.creation.Done() {
					n.claim(a, late)
				}
			})
		})
	})
}

// claimed is what the control plane's answer means for the name of an actor.
func (n *Node) claimed(a *actor, r *mobulav1.CommandResult, failed *mobulav1.ErrorValue) life.Claim {
	taken := r.GetCode() == mobulav1.ResultCode_RESULT_CODE_ALREADY_EXISTS
	switch {
	case failed != nil:
		return life.Claim{Error: failed}
	case taken:
		return life.Claim{Error: a.nameTaken(), Taken: true, Holder: n.holder(r.GetActorId())}
	case r.GetCode() != mobulav1.ResultCode_RESULT_CODE_OK:
		return life.Claim{Error: a.creation.invalid(r.GetMessage())}
	default:
		return life.Claim{Taken: r.GetExisted(), Holder: n.holder(r.GetActorId())}
	}
}

// holder returns the actor that has a name, nil when it has ended, or is about to: the control plane hears of it next.
func (n *Node) holder(actorID []byte) *life.Actor {
	aid, err := id.FromBytes[id.Actor](actorID)
	if err != nil {
		return nil
	}
	a := n.actors[aid]
	if a == nil || a.ending() {
		return nil
	}
	return &a.Actor
}

// ending reports whether an actor is dead for good, or will be: nobody can reach it, or its node has been told to kill it.
func (a *actor) ending() bool {
	f, ok := a.handle.Maker.(*foreign)
	return a.State() == life.Dead || !a.handle.Live() || ok && f.stopped
}

// nameTaken is the outcome of a creation whose name another actor has.
func (a *actor) nameTaken() *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_ALREADY_EXISTS,
		Message:   fmt.Sprintf("an actor with the name %q exists in namespace %q", a.name, a.namespace),
		Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		Hint:      "get it by its name, or use the option GetIfExists",
	}
}

// useOther makes the handle of a creation that found an actor of its name a handle of that actor.
func (n *Node) useOther(a, target *actor) {
	t := a.creation
	if target.tmpl.frame.GetClass() != a.tmpl.frame.GetClass() {
		n.fail(t, t.invalid(fmt.Sprintf("the actor %q is a %s, not a %s", a.name, target.tmpl.frame.GetClass(), a.tmpl.frame.GetClass())))
		return
	}
	a.alias = target
	if target.Foreign() {
		target.aliases = append(target.aliases, a)
	}
	n.unuse(a.tmpl)
	n.dir.Retain(target.handle)
	n.letGo(a)
	n.actors[a.id] = target
	for range n.life.HandOver(&a.Actor, &target.Actor, &mobulav1.ErrorValue{Message: "another actor of that name is used"}, n.now) {
		n.dir.Retain(target.handle) // what was a call's hold on the one is its hold on the other
		n.dir.Drop(a.handle)
	}
	n.resolve(t.object(), emptyValue())
	n.life.Finished(&t.Task, nil, n.now)
	n.finish(t, nil, 0)
	n.carry()
}

// emptyValue is the outcome of what has no result: an encoded nil.
func emptyValue() *ownership.Value {
	v := mobulav1.Value{Format: mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK, Meta: []byte{0xc0}}
	encoded, err := v.MarshalVT()
	if err != nil {
		panic("invariant: a Value encodes: " + err.Error())
	}
	return &ownership.Value{Encoded: encoded, Size: uint64(len(encoded))}
}
