package service

import (
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// awaitCalls waits until that many calls are queued at an actor.
func (w *world) awaitCalls(actor call, count int) {
	w.t.Helper()
	wait.UntilMet(w.t, func() (why string) {
		w.locked(func(n *Node) {
			if n.actors.get(actor.id).Waiting() != count {
				why = "the calls have not arrived"
			}
		})
		return why
	})
}

func TestAStreamThatComesBackToItsNodeGivesItsItemsBeforeItsEnd(t *testing.T) {
	t.Parallel()
	c := openRelayedHandle(t)
	third := c.worker("third")
	stream := third.submit(third.template(aMethod, options(func(o *mobulav1.Options) { o.Streaming = true })), on(c.actor))
	c.nodes["middle"].awaitCalls(c.actor, 1)
	host, e := c.construct()
	host.done(e, "made")
	e = host.executes(stream)
	host.yield(e, 1, "item")
	host.done(e, "1")
	if item, end := third.result(stream, 1), third.result(stream, 0); item != "item" || end != "1" {
		t.Errorf("the stream gives %q and then %q", item, end)
	}
	c.dropHandle()
}

func TestCallsThatComeBackKeepTheirOrderIfAPeerAwaitsOneResult(t *testing.T) {
	t.Parallel()
	c := openRelayedHandle(t)
	parent, running := c.start("third")
	third := c.worker("third")
	method := third.template(aMethod)
	var calls []call
	for range 5 {
		calls = append(calls, third.submit(method, on(c.actor)))
	}
	c.nodes["middle"].awaitCalls(c.actor, len(calls))
	awaited := calls[3].object(0)
	c.returnRef("third", parent, running, awaited)
	c.d.get(awaited)
	c.d.silence()
	host, e := c.construct()
	host.done(e, "made")
	for _, called := range append(calls, third.submit(method, on(c.actor))) {
		third.expectCallRuns(called, host)
	}
	if got := c.d.answer(awaited); got != "called" {
		t.Errorf("the driver gets %q", got)
	}
	c.dropHandle()
}

func TestCallsOfADetachedActorOutliveThePeerThatHasThem(t *testing.T) {
	t.Parallel()
	c := openThreeNodes(t)
	c.start("third")
	c.start("middle")
	middle, third := c.worker("middle"), c.worker("third")
	argument := middle.submit(middle.template(aFunction, only("middle")))
	running := middle.executes(argument)
	detached := options(func(o *mobulav1.Options) { o.Lifetime = mobulav1.Lifetime_LIFETIME_DETACHED })
	actor := middle.submit(middle.template(anActor, only("third"), detached), refs(argument.object(0)))
	c.lendToThird(actor.object(0))
	fails := third.submit(third.template(aMethod), on(actor))
	repeats := third.submit(third.template(aMethod, options(func(o *mobulav1.Options) { o.MaxTaskRetries = new(int32(1)) })), on(actor))
	c.nodes["middle"].awaitCalls(actor, 2)
	middle.done(running, "argument")
	host := c.nodes["third"].worker()
	e := host.executes(actor)
	c.nodes["middle"].cut()
	third.failure(fails, mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE)
	host.done(e, "made")
	third.expectCallRuns(repeats, host)
}
