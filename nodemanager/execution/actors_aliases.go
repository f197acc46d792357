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
func (ab *ActorTable) AliasTo(a, target *kernel.Actor) {
	t := a.Creation
	if has, wanted := target.Template.Frame.GetClass(), a.Template.Frame.GetClass(); has != wanted {
		ab.tasks.Fail(t, invalidSpec(fmt.Sprintf("the actor %q is a %s, not a %s", a.Name, has, wanted)))
		return
	}
	warnOfOtherCode(ab.jobs, a.Template, lookupAnswer(target))
	a.BecomeAliasOf(target)
	if t.From.Reconnects { // The alias is valid only on this node.
		ab.Loop.Send(t.From, mobulav1.FrameKind_FRAME_KIND_NOTICE,
			&mobulav1.Notice{Kind: mobulav1.Notice_KIND_WARNING, Alias: append(a.ID[:], target.ID[:]...)})
	}
	kernel.MarkShared(kernel.JobOf(target.Handle), a.Job, []*ownership.Object{target.Handle})
	ab.DropSpec(a)
	ab.Dir.Retain(target.Handle)
	ab.releaseHandle(a)
	ab.byID[a.ID] = target
	ab.Lifecycle.Routing().RefuseQueued(&a.Actor, func(call *lifecycle.Task) bool {
		return kernel.TaskBehind(call).ForwardedHere()
	}, ab.Loop.Now())
	callee := cmp.Or(ab.Cluster.Actors.Aliased(a, target), target)
	defer ab.Cluster.Actors.CallQueued(callee)
	for range ab.Lifecycle.RedirectCalls(&a.Actor, &callee.Actor,
		&mobulav1.ErrorValue{Message: "another actor of that name is used"}, ab.Loop.Now()) {
		ab.Dir.Retain(callee.Handle) // Each redirected call now holds the target.
		ab.Dir.Drop(a.Handle)
	}
	ab.objects.Resolve(t.Object(), objects.EmptyValue())
	ab.Lifecycle.Finished(&t.Task, nil, ab.Loop.Now())
	ab.tasks.Finish(t, nil, 0)
	ab.Loop.ApplyLifecycleEffects()
}

// inheritAliases makes the aliases of a remote actor's record stand for this node's own record of that actor.
func (ab *ActorTable) inheritAliases(remote, own *kernel.Actor) {
	for _, other := range remote.Alias.Of {
		other.BecomeAliasOf(own)
		ab.byID[other.ID] = own
	}
}
