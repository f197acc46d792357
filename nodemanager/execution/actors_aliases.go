package execution

import (
	"cmp"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/kernel"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/objects"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// AliasTo handles get_if_exists when the name is taken: the handle of a becomes a handle of target.
func (at *ActorTable) AliasTo(a, target *kernel.Actor) {
	t := a.Creation
	if has, wanted := target.Template.Frame.GetClass(), a.Template.Frame.GetClass(); has != wanted {
		at.tasks.Fail(t, invalidSpec(fmt.Sprintf("the actor %q is a %s, not a %s", a.Name, has, wanted)))
		return
	}
	warnOfOtherCode(at.jobs, a.Template, lookupAnswer(target))
	a.BecomeAliasOf(target)
	if t.From.Reconnects { // The alias is valid only on this node.
		at.Loop.Send(t.From, mobulav1.FrameKind_FRAME_KIND_NOTICE,
			&mobulav1.Notice{Kind: mobulav1.Notice_KIND_WARNING, Alias: append(a.ID[:], target.ID[:]...)})
	}
	kernel.MarkShared(kernel.JobOf(target.Handle), a.Job, []*ownership.Object{target.Handle})
	at.DropSpec(a)
	at.Dir.Retain(target.Handle)
	at.releaseHandle(a)
	at.byID[a.ID] = target
	at.Lifecycle.Routing().RefuseQueued(&a.Actor, func(call *lifecycle.Task) bool {
		return kernel.TaskBehind(call).ForwardedHere()
	}, at.Loop.Now())
	callee := cmp.Or(at.Cluster.Actors.Aliased(a, target), target)
	defer at.Cluster.Actors.CallQueued(callee)
	for range at.Lifecycle.RedirectCalls(&a.Actor, &callee.Actor,
		&mobulav1.ErrorValue{Message: "another actor of that name is used"}, at.Loop.Now()) {
		at.Dir.Retain(callee.Handle) // Each redirected call now holds the target.
		at.Dir.Drop(a.Handle)
	}
	at.objects.Resolve(t.Object(), objects.EmptyValue())
	at.Lifecycle.Finished(&t.Task, nil, at.Loop.Now())
	at.tasks.Finish(t, nil, 0)
	at.Loop.ApplyLifecycleEffects()
}

// inheritAliases makes the aliases of a remote actor's record stand for this node's own record of that actor.
func (at *ActorTable) inheritAliases(remote, own *kernel.Actor) {
	for _, other := range remote.Alias.Of {
		other.BecomeAliasOf(own)
		at.byID[other.ID] = own
	}
}
