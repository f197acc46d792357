package recovery_test

import (
	"slices"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

var alwaysRestarts = nodetest.Options(func(o *mobulav1.Options) { o.MaxRestarts = new(int32(-1)) })

// hosted is an actor of the driver that runs on the second node.
type hosted struct {
	here, there *nodetest.World
	d, far      *nodetest.Peer
	actor       nodetest.Call
}

func openHosted(t *testing.T, change ...func(*mobulav1.Template)) *hosted {
	t.Helper()
	h := new(hosted)
	h.here, h.there = nodetest.OpenTwo(t, nodetest.OnlyThere)
	jobs := nodetest.NewJobRecords()
	for _, w := range []*nodetest.World{h.here, h.there} {
		w.Control.Locked(func() { w.Control.Jobs = jobs })
	}
	h.d = h.here.Driver()
	h.actor = h.d.Submit(h.d.Template(nodetest.AnActor, append(change, nodetest.OnFarNode)...))
	return h
}

func (h *hosted) start() {
	h.far = h.there.Worker()
	h.far.Done(h.far.Executes(h.actor), "made")
	h.d.Result(h.actor, 0)
}

// expectCall makes a call, which must reach the first incarnation.
func (h *hosted) expectCall() {
	h.d.T.Helper()
	called := h.d.Submit(h.d.Template(nodetest.AMethod), nodetest.On(h.actor))
	h.far.Done(h.far.Executes(called), "called")
	if got := h.d.Result(called, 0); got != "called" {
		h.d.T.Errorf("the call gives %q", got)
	}
}

func (h *hosted) claims(kind mobulav1.ClaimActor_Kind) int {
	return len(h.there.Control.Sent(func(c *mobulav1.Command) bool { return c.GetClaimActor().GetKind() == kind }))
}

// cutAndWait is Cut, and waits until the node has handled the end of those links.
func cutAndWait(w *nodetest.World) {
	w.T.Helper()
	var links []*kernel.Link
	w.Locked(func(n *nodetest.Node) {
		for _, s := range n.Loop.AllSessions() {
			if s.Link != nil {
				links = append(links, s.Link)
			}
		}
	})
	w.Cut()
	wait.UntilMet(w.T, func() (unmet string) {
		w.Locked(func(*nodetest.Node) {
			if slices.ContainsFunc(links, func(l *kernel.Link) bool { return l.Session != nil }) {
				unmet = "a link is still open"
			}
		})
		return unmet
	})
}

func TestAnActorKeepsRunningWhenTheLinkToItsOwnerCloses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := openHosted(t)
		h.start()
		cutAndWait(h.here)
		h.expectCall()
		awaitKeptLinks(h.there, 0)
		h.d.Release(h.actor.Object(0))
		nodetest.Expect[*mobulav1.ActorGone](h.far)
		if h.claims(mobulav1.ClaimActor_KIND_HOST) != 1 || h.claims(mobulav1.ClaimActor_KIND_OWN) != 0 {
			t.Errorf("the host has sent %v", h.there.Control.Sent(func(*mobulav1.Command) bool { return true }))
		}
	})
}

func TestAConstructorContinuesWhenTheLinkToItsOwnerCloses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := openHosted(t)
		h.far = h.there.Worker()
		e := h.far.Executes(h.actor)
		cutAndWait(h.here)
		h.far.Done(e, "made")
		h.d.Result(h.actor, 0)
		h.expectCall()
	})
}

func TestARestartableActorStartsOnlyOnceItsHostHasClaimedIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t, nodetest.OnlyThere)
		answer := there.Control.Hold()
		d := here.Driver()
		created := d.Submit(d.Template(nodetest.AnActor, nodetest.OnFarNode, alwaysRestarts))
		wait.UntilMet(t, func() (unmet string) {
			there.Locked(func(n *nodetest.Node) {
				if a := n.Actors.Get(created.ID); a == nil || a.CreationTask().Missing() != 1 {
					unmet = "the constructor does not wait on its host"
				}
			})
			return unmet
		})
		answer()
		there.Worker().Executes(created)
	})
}

func TestAnAliasReachesAnActorOnAnotherNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenBoth(t)
		d := here.Driver()
		class := d.Template(nodetest.AnActor, nodetest.OnFarNode,
			nodetest.Options(func(o *mobulav1.Options) { o.GetIfExists = true }),
			nodetest.Options(func(o *mobulav1.Options) { o.Name = "one" }))
		first := d.Submit(class)
		host := there.Worker()
		host.Done(host.Executes(first), "made")
		d.Result(first, 0)
		alias := d.Submit(class)
		d.Result(alias, 0)
		called := d.Submit(d.Template(nodetest.AMethod), nodetest.On(alias))
		host.Done(host.Executes(called), "called")
		if got := d.Result(called, 0); got != "called" {
			t.Errorf("the call gives %q", got)
		}
	})
}
