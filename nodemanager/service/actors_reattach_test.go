package service

import (
	"slices"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

var onFarNode = options(func(o *mobulav1.Options) {
	o.NumCpus, o.Resources = new(int64), map[string]int64{"far": unit}
})

var alwaysRestarts = options(func(o *mobulav1.Options) { o.MaxRestarts = new(int32(-1)) })

// sent returns the commands that the control plane has received and that satisfy a condition.
func (c *control) sent(wanted func(*mobulav1.Command) bool) []*mobulav1.Command {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(c.commands), func(m *mobulav1.Command) bool { return !wanted(m) })
}

// hosted is an actor of the driver that runs on the second node.
type hosted struct {
	here, there *world
	d, far      *peer
	actor       call
}

func openHosted(t *testing.T, change ...func(*mobulav1.Template)) *hosted {
	t.Helper()
	h := new(hosted)
	h.here, h.there = openTwo(t, onlyThere)
	jobs := newJobRecords()
	for _, w := range []*world{h.here, h.there} {
		w.control.locked(func() { w.control.jobs = jobs })
	}
	h.d = h.here.driver()
	h.actor = h.d.submit(h.d.template(anActor, append(change, onFarNode)...))
	return h
}

func (h *hosted) start() {
	h.far = h.there.worker()
	h.far.done(h.far.executes(h.actor), "made")
	h.d.result(h.actor, 0)
}

// expectCall makes a call, which must reach the first incarnation.
func (h *hosted) expectCall() {
	h.d.t.Helper()
	called := h.d.submit(h.d.template(aMethod), on(h.actor))
	h.far.done(h.far.executes(called), "called")
	if got := h.d.result(called, 0); got != "called" {
		h.d.t.Errorf("the call gives %q", got)
	}
}

func (h *hosted) claims(kind mobulav1.ClaimActor_Kind) int {
	return len(h.there.control.sent(func(c *mobulav1.Command) bool { return c.GetClaimActor().GetKind() == kind }))
}

func TestAnActorKeepsRunningWhenTheLinkToItsOwnerCloses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := openHosted(t)
		h.start()
		h.here.cutAndWait()
		h.expectCall()
		h.there.awaitKeptLinks(0)
		h.d.release(h.actor.object(0))
		expect[*mobulav1.ActorGone](h.far)
		if h.claims(mobulav1.ClaimActor_KIND_HOST) != 1 || h.claims(mobulav1.ClaimActor_KIND_OWN) != 0 {
			t.Errorf("the host has sent %v", h.there.control.sent(func(*mobulav1.Command) bool { return true }))
		}
	})
}

func TestAConstructorContinuesWhenTheLinkToItsOwnerCloses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := openHosted(t)
		h.far = h.there.worker()
		e := h.far.executes(h.actor)
		h.here.cutAndWait()
		h.far.done(e, "made")
		h.d.result(h.actor, 0)
		h.expectCall()
	})
}

func TestARestartableActorStartsOnlyOnceItsHostHasClaimedIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openTwo(t, onlyThere)
		answer := there.control.hold()
		d := here.driver()
		created := d.submit(d.template(anActor, onFarNode, alwaysRestarts))
		wait.UntilMet(t, func() (unmet string) {
			there.locked(func(n *Node) {
				if a := n.actors.get(created.id); a == nil || a.CreationTask().Missing() != 1 {
					unmet = "the constructor does not wait on its host"
				}
			})
			return unmet
		})
		answer()
		there.worker().executes(created)
	})
}

// cutAndWait is cut, and waits until the node has handled the end of those links.
func (w *world) cutAndWait() {
	var closed []chan struct{}
	w.locked(func(n *Node) {
		for _, s := range n.loop.sessions {
			if s.link != nil {
				closed = append(closed, s.link.closed)
			}
		}
	})
	w.cut()
	for _, c := range closed {
		<-c
	}
}

func TestANodeThatDeclinesALaterIncarnationDoesNotEndTheActor(t *testing.T) {
	t.Parallel()
	owner := &link{session: new(session)}
	creation := &task{tmpl: &template{kind: mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR}, from: &session{link: owner}}
	creation.Init(new(lifecycle.Spec))
	creation.SetAttempt(2)
	encoded := bareNode().tasks.encodeError(creation,
		&mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE, CallSite: "here"})
	if e := errorvalue.Decode(encoded); !declines(e) {
		t.Errorf("the owner takes %v for a failure of the constructor", e)
	}
}

func TestAnAliasReachesAnActorOnAnotherNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openBoth(t)
		d := here.driver()
		class := d.template(anActor, onFarNode, options(func(o *mobulav1.Options) { o.GetIfExists = true }),
			options(func(o *mobulav1.Options) { o.Name = "one" }))
		first := d.submit(class)
		host := there.worker()
		host.done(host.executes(first), "made")
		d.result(first, 0)
		alias := d.submit(class)
		d.result(alias, 0)
		called := d.submit(d.template(aMethod), on(alias))
		host.done(host.executes(called), "called")
		if got := d.result(called, 0); got != "called" {
			t.Errorf("the call gives %q", got)
		}
	})
}

// The record of a final death would free the actor's name, although the actor runs again on another node.
func TestAClosingNodeLeavesTheRestartOfAnActorToItsOwner(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openTwo(t, onlyThere)
		d := here.driver()
		created := d.submit(d.template(anActor, options(farActor), restarts(1)))
		far := there.worker()
		far.done(far.executes(created), "made")
		d.result(created, 0)

		var a *actor
		// Close would stop the recorder before it has sent much.
		there.locked(func(n *Node) { a, n.loop.closed = n.actors.byID[created.id], true })
		defer there.locked(func(n *Node) { n.loop.closed = false })
		there.cut()
		wait.UntilMet(t, func() (why string) {
			there.locked(func(*Node) {
				if a.State() != lifecycle.Dead {
					why = "the actor has not stopped"
				}
			})
			return why
		})
		if err := there.n.recorder.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		if deaths := there.control.sent(func(c *mobulav1.Command) bool {
			return c.GetMarkActorDead().GetNoRestart()
		}); len(deaths) > 0 {
			t.Errorf("the closing node has recorded %v", deaths)
		}
	})
}
