package service

import (
	"fmt"
	"strings"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestCallsThatWaitForARouteAreListedAndExplained(t *testing.T) {
	t.Parallel()
	c := openLentHandle(t)
	caller, third := c.nodes["third"], c.worker("third")
	method := third.template(aMethod, callRetries(1))
	explain := func(subject []byte) string {
		return strings.Join(caller.n.explainer.explain(subject, false).Lines, "\n")
	}
	interrupted := third.submit(method, on(c.actor))
	c.nodes["middle"].awaitCalls(c.actor, 1)
	if text := explain(c.actor.id[:]); !strings.Contains(text, "is on another node, with 0 calls waiting") {
		t.Errorf("the actor that has a route is explained as %q", text)
	}
	c.nodes["middle"].locked(func(*Node) { // The actor's owner does not answer meanwhile.
		caller.locked(func(n *Node) {
			r := n.router.byHandle[n.actors.get(c.actor.id).handle][0]
			n.locator.forget(r.id)
			n.lifecycle.Routing().Suspend(&r.Actor, holdLost(), n.loop.now())
		})
		queued := third.submit(method, on(c.actor))
		wait.UntilMet(t, func() string {
			waiting, _, err := caller.n.reporter.Waiting(t.Context(), nil)
			for _, x := range waiting {
				if x.Group.GetCount() == 2 && x.Group.GetReason() == mobulav1.WaitReason_WAIT_REASON_ACTOR_STARTING &&
					strings.HasSuffix(x.Group.GetDetail(), beingLookedFor) {
					return ""
				}
			}
			return fmt.Sprintf("the waiting work is %v, %v", waiting, err)
		})
		for _, subject := range []call{interrupted, queued, c.actor} {
			if text := explain(subject.id[:]); !strings.Contains(text, beingLookedFor) {
				t.Errorf("the explanation is %q", text)
			}
		}
		if text := explain(c.actor.id[:]); !strings.Contains(text, "with 2 calls waiting") {
			t.Errorf("the actor is explained as %q", text)
		}
	})
}
