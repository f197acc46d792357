package execution

import (
	"cmp"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/contract"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// AliasTo handles get_if_exists and replace when the name is taken: the handle of a becomes a handle of target. The
// classes of the two may be in different modules, because programs of two releases run side by side.
func (at *ActorTable) AliasTo(a, target *kernel.Actor) {
	t := a.Creation
	if e := checkClass(a, target.Template.Frame.GetClass()); e != nil {
		at.tasks.Fail(t, e)
		return
	}
	if !a.Template.Options.GetReplace() {
		warnOfOtherCode(at.jobs, a.Template, lookupAnswer(target))
	} else if !a.IsReplacing() {
		at.replaceCode(a, target)
		return
	}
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

// checkClass returns an error unless the creation a may stand for an actor of a class.
func checkClass(a *kernel.Actor, class string) *mobulav1.ErrorValue {
	if wanted := a.Template.Frame.GetClass(); !contract.SameClass(class, wanted) {
		return invalidSpec(fmt.Sprintf("the actor %q is a %s, not a %s", a.Name, class, wanted))
	}
	return nil
}

// inheritAliases makes the aliases of a remote actor's record stand for this node's own record of that actor.
func (at *ActorTable) inheritAliases(remote, own *kernel.Actor) {
	for _, other := range remote.Alias.Of {
		other.BecomeAliasOf(own)
		at.byID[other.ID] = own
	}
}

// replaceCode gives target the code of the creation a, and then makes a its alias.
func (at *ActorTable) replaceCode(a, target *kernel.Actor) {
	aid, handle := target.ID, target.Handle
	a.NoteReplacing()
	at.Dir.Retain(handle) // It keeps some entry of the actor in the table.
	then := func(e *mobulav1.ErrorValue) {
		defer at.Dir.Drop(handle)
		switch now := at.byID[aid]; {
		case a.Creation.Done():
		case e != nil:
			at.tasks.Fail(a.Creation, e)
		case now == nil:
			at.tasks.Fail(a.Creation, UnknownActor(aid))
		default:
			at.AliasTo(a, now)
		}
	}
	if !at.Cluster.Actors.Replace(a, aid, then) {
		then(invalidSpec(fmt.Sprintf(`the code of the actor %q can be replaced only on a node that "mobula up" or `+
			`"mobula join" has started`, a.Name)))
	}
}

// MakeRemote replaces the dead record of an actor that lives on elsewhere. Its handle must be borrowed by now.
func (at *ActorTable) MakeRemote(dead *kernel.Actor) {
	remote := kernel.NewRemoteActor(dead.ID, dead.Job, dead.Handle, dead.Template.Frame.GetClass())
	for _, key := range at.SortedIDs() {
		if at.byID[key] != dead {
			continue
		}
		if o := at.Dir.Lookup(key.Object(0)); key == dead.ID {
			at.byID[key] = remote
		} else if o != nil { // Otherwise the alias is being freed, which removes its entry.
			at.byID[key] = remote
			kernel.TaskOfObject(o).Target().BecomeAliasOf(remote)
		}
	}
}
