package simulator

import (
	"slices"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// declined is a driver on node 1 whose actor v1 prefers node 3. The environment of that actor is broken on a node. The
// driver then runs a script. If waits is set, the constructor has a slow argument, so the handle reaches node 3 first.
func declined(environment scenario.Environment, broken scenario.Node, waits bool, script ...op) raceCase {
	actor := with(isolated(1, 3), func(o *op) { o.Environment, o.Retries = environment, 1 })
	start := ops{{ID: 80, Kind: scenario.Task}, get(81, 80)}
	if waits {
		start = append(start, op{ID: 82, Kind: scenario.Task, Body: ops{pause(83, 200*time.Millisecond)}})
		actor.Args = vars{82}
	}
	breaks := fault(scenario.BreakEnvironment, 80, 0, broken, 1)
	breaks.Duration = 40 * time.Second
	return raceCase{
		jobs:   []scenario.Job{{Node: 1, Script: slices.Concat(start, ops{actor}, script)}},
		faults: []scenario.Fault{breaks},
	}
}

// callsFrom is a task on a node that calls v1 at once, and again after the actor has started somewhere.
func callsFrom(n scenario.Node) ops {
	return ops{{
		ID: 2, Kind: scenario.Task, On: n, Hard: true, Refs: vars{1},
		Body: ops{call(3, 1, 0), get(4, 3), pause(5, 2*time.Second), call(6, 1, 0), get(7, 6)},
	}, get(8, 2)}
}

// keptOnNode3 leaves the only handle of v1 in an actor on node 3, which calls it much later.
var keptOnNode3 = ops{
	{ID: 2, Kind: scenario.Actor, On: 3, Hard: true, Refs: vars{1}, Body: ops{{ID: 3, Kind: scenario.Keep, Target: 1}}},
	{ID: 4, Kind: scenario.Drop, Target: 1},
	pause(5, 20*time.Second),
	call(9, 2, 0, call(6, 1, 0), get(7, 6)),
	get(10, 9),
}

func declineCases() map[string]raceCase {
	cases := make(map[string]raceCase)
	for _, environment := range []scenario.Environment{scenario.PlainEnvironment, scenario.BuiltEnvironment} {
		for order, waits := range map[string]bool{"constructor first": false, "handle first": true} {
			prefix := string(environment) + "/" + order + "/"
			for name, script := range map[string]ops{
				"that node calls it": callsFrom(3), "a third node calls it": callsFrom(4),
				"that node keeps it": keptOnNode3,
			} {
				c := declined(environment, 3, waits, script...)
				c.want, c.never = []string{`v1 in \S+@n[124] starts`, "gets v6"}, []string{"gets an error"}
				cases[prefix+name] = c
			}
			c := declined(environment, scenario.Everywhere, waits, callsFrom(3)...)
			c.want = []string{"gets an error for v3: ACTOR_DIED", "gets an error for v6: ACTOR_DIED"}
			cases[prefix+"no node can start it"] = c
		}
	}
	return cases
}

func TestAnActorOutlivesItsFailedStartOnOneNode(t *testing.T) {
	t.Parallel()
	runRaces(t, declineCases())
}
