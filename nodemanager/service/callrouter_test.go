package service

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// awaitCalls waits until that many calls are queued at an actor.
func (w *world) awaitCalls(actor call, count int) {
	w.t.Helper()
	wait.UntilMet(w.t, func() (why string) {
		w.locked(func(n *Node) {
			if a := n.actors.get(actor.id); a == nil || a.Waiting() != count {
				why = "the calls have not arrived"
			}
		})
		return why
	})
}

// openLentHandle is like openPassedHandle, but the third node has the handle straight from its owner.
func openLentHandle(t *testing.T, change ...func(*mobulav1.Template)) *passedHandle {
	t.Helper()
	c := &passedHandle{threeNodes: openThreeNodes(t)}
	c.start("third")
	c.start("middle")
	middle := c.worker("middle")
	argument := middle.submit(middle.template(aFunction, only("middle")))
	c.argument = middle.executes(argument)
	c.actor = middle.submit(middle.template(anActor, append(change, only("third"))...), refs(argument.object(0)))
	c.lendToThird(c.actor.object(0))
	return c
}

func TestAStreamThatWaitedAtTheOwnerGivesItsItemsBeforeItsEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openLentHandle(t)
		third := c.worker("third")
		stream := third.submit(third.template(aMethod, options(func(o *mobulav1.Options) { o.Streaming = true })),
			on(c.actor))
		c.nodes["middle"].awaitCalls(c.actor, 1)
		host, e := c.construct()
		host.done(e, "made")
		e = host.executes(stream)
		host.send(&mobulav1.Yield{Handle: e.GetHandle(), Index: 1, Value: value("item")},
			&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{value("1")}})
		if item, end := third.result(stream, 1), third.result(stream, 0); item != "item" || end != "1" {
			t.Errorf("the stream gives %q and then %q", item, end)
		}
		c.end()
	})
}

func TestCallsThatWaitedAtTheOwnerKeepTheirOrderIfAPeerAwaitsOneResult(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openPassedHandle(t)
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
	})
}

func TestCallsOfADetachedActorOutliveThePeerThatHasThem(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openLentHandle(t, options(func(o *mobulav1.Options) { o.Lifetime = mobulav1.Lifetime_LIFETIME_DETACHED }))
		third, actor := c.worker("third"), c.actor
		fails := third.submit(third.template(aMethod), on(actor))
		repeats := third.submit(third.template(aMethod,
			options(func(o *mobulav1.Options) { o.MaxTaskRetries = new(int32(1)) })), on(actor))
		c.nodes["middle"].awaitCalls(actor, 2)
		host, e := c.construct()
		c.nodes["middle"].cut()
		third.failure(fails, mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE)
		host.done(e, "made")
		third.expectCallRuns(repeats, host)
	})
}

// refuseOnly makes a node handle, as one event, some items and then the refusal of the only call that it has sent to an
// actor. prepare is called first.
func (w *world) refuseOnly(actor call, prepare func(*Node, *task), items ...string) {
	w.locked(func(n *Node) {
		t := taskBehind(n.router.byHandle[n.actors.get(actor.id).handle][0].InFlight()[0])
		s := t.forwardedTo().session
		s.link.forwarded[t.Run].left++ // The peer still has the call, and its own answer must not close the link.
		prepare(n, t)
		var results []*mobulav1.Result
		refusal := &mobulav1.ErrorValue{
			Kind: mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE, Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		}
		for i, item := range items {
			results = append(results, &mobulav1.Result{Sequence: t.Run, Index: uint32(i + 1), Value: value(item)})
		}
		for _, m := range append(results, &mobulav1.Result{
			Sequence: t.Run, Value: errorvalue.Encode(refusal), Returned: mobulav1.CallReturn_CALL_RETURN_REFUSED,
		}) {
			if err := n.spillback.onResult(s, m); err != nil {
				w.t.Error(err)
			}
		}
	})
}

func TestACancelledCallDoesNotFailWithItsRefusal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openPassedHandle(t)
		third := c.worker("third")
		called := third.submit(third.template(aMethod), on(c.actor))
		c.nodes["middle"].awaitCalls(c.actor, 1)
		c.nodes["third"].refuseOnly(c.actor, func(n *Node, t *task) {
			t.Spec.CooperativeCancel = true // as for a Python method
			n.tasks.cancel(t, false, false, cancelledByProgram)
		})
		if e := third.failure(called,
			mobulav1.ErrorKind_ERROR_KIND_CANCELLED); e.GetExecution() != mobulav1.Execution_EXECUTION_NOT_EXECUTED {
			t.Errorf("the error says %v", e.GetExecution())
		}
	})
}

func TestARefusalDoesNotOvertakeTheItemsOfItsStream(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openPassedHandle(t)
		third := c.worker("third")
		stream := third.submit(third.template(aMethod, options(func(o *mobulav1.Options) { o.Streaming = true })),
			on(c.actor))
		c.nodes["middle"].awaitCalls(c.actor, 1)
		c.nodes["third"].refuseOnly(c.actor, func(*Node, *task) {}, "item")
		if got := third.result(stream, 1); got != "item" {
			t.Errorf("the stream gives %q", got)
		}
	})
}

func TestTheOwnerOfAnActorGetsALaterResultOfACallThatItHasRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openPassedHandle(t)
		middle, third := c.worker("middle"), c.worker("third")
		called := third.submit(third.template(aMethod, returns(2)), on(c.actor))
		c.nodes["middle"].awaitCalls(c.actor, 1)
		middle.hold(called.object(1))
		host, e := c.construct()
		host.done(e, "made")
		host.done(host.executes(called), "first", "second")
		middle.silenceOrResult()
		middle.expectValue(called.object(1), "second")
	})
}

func TestAnExceptionOnAnotherNodeIsRetriedByTheCallersNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openTwo(t, onlyThere)
		d := here.driver()
		actor := d.submit(d.template(anActor, options(farActor)))
		host := there.worker()
		host.done(host.executes(actor), "made")
		d.result(actor, 0)
		method := d.template(aMethod, options(func(o *mobulav1.Options) {
			o.MaxTaskRetries, o.RetryExceptions, o.RetryExceptionNames, o.RetryDelayNs = new(int32(1)), true,
				[]string{"ValueError"}, new(int64(0))
		}))
		for name, attempts := range map[string]uint32{"ValueError": 2, "KeyError": 1} {
			called := d.submit(method, on(actor))
			for attempt := range attempts {
				host.failed(host.executesAttempt(called, attempt+1), name)
			}
			if e := d.failure(called, mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED); e.GetAttempt() != attempts {
				t.Errorf("%s is the error of attempt %d", name, e.GetAttempt())
			}
		}
	})
}

func TestTheDriverIsWarnedIfALinkClosesUnderAKillThatAllowsARestart(t *testing.T) {
	t.Parallel()
	c := openLentHandle(t, restarts(1))
	host, e := c.construct()
	host.done(e, "made")
	owner, sender := c.nodes["middle"], c.nodes["third"]
	owner.locked(func(*Node) { // The peer cannot answer before the link has closed.
		sender.locked(func(n *Node) {
			for j := range n.jobs.values() {
				l := j.linkTo(owner.n.id)
				n.router.confirmKill(j, l, c.actor.id, new(mobulav1.KillActor))
				l.session.conn.Fail(errors.New("the connection breaks"))
			}
		})
	})
	if got := c.d.warning(); !strings.Contains(got, "may not have been killed") {
		t.Errorf("the warning is %q", got)
	}
}
