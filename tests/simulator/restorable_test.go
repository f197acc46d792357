package simulator

import (
	"slices"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

func restorable(o *op) { o.Detached, o.Retries = true, 5 }

// lostWithItsOwner is a driver on node 2 whose task on node 3 runs a script, and then creates the restorable actor v1
// there. That actor keeps the ref v20, and reads it in its constructor. The driver waits for the rest, unless it exits.
// Node 3 is lost after v8, and a second job then calls v1.
func lostWithItsOwner(exits bool, before, inTask ops, faults ...scenario.Fault) raceCase {
	actor := with(named(1, 3), func(o *op) {
		restorable(o)
		o.Refs, o.Body = vars{20}, ops{keep(21, 20), get(22, 20)}
	})
	task := op{
		ID:   2,
		Kind: scenario.Task,
		On:   3,
		Refs: vars{20},
		Body: slices.Concat(inTask, ops{actor, call(3, 1, 0), get(4, 3)}),
	}
	script := slices.Concat(before, ops{task, get(5, 2)})
	if !exits {
		script = append(script, settle(6))
	}
	return raceCase{
		jobs: []scenario.Job{
			{Node: 2, Script: script},
			{
				Node: 4,
				Script: ops{
					pause(7, 4*time.Second), pause(8, time.Second), settle(9),
					{ID: 10, Kind: scenario.Lookup, Name: "child"}, call(11, 10, 0), get(12, 11),
				},
			},
		},
		faults: append(faults, fault(scenario.KillNode, 8, 0, 3, 1)),
		want:   []string{"n3 is declared dead", `v1 in \S+ starts`, `v11 in \S+ returns`},
		never:  []string{"gets an error"},
	}
}

func TestARestorableActorThatIsLostWithItsOwnerRestartsInItsJob(t *testing.T) {
	t.Parallel()
	small, large := ops{{ID: 20, Kind: scenario.Put}}, ops{{ID: 20, Kind: scenario.Put, Stored: true}}
	computed := ops{{ID: 20, Kind: scenario.Task, On: 3, Retries: 1, Stored: true}}
	runRaces(t, map[string]raceCase{
		"the driver runs":       lostWithItsOwner(false, small, nil),
		"the driver has exited": lostWithItsOwner(true, small, nil),
		"the driver's node is draining": lostWithItsOwner(false, small, nil,
			fault(scenario.Drain, 7, 3*time.Second, 2, 1)),
		"a draining node has a large argument": lostWithItsOwner(false, large, nil,
			fault(scenario.Drain, 7, 3*time.Second, 2, 1)),
		"a large argument is reconstructed": lostWithItsOwner(false, nil, computed),
		"the node that is asked first has stopped": lostWithItsOwner(false, small, nil,
			fault(scenario.PowerOff, 8, 0, 2, 1)),
	})
}

// holdsLargeArgument is lostWithItsOwner with a large argument that only the actor holds. If the driver still runs, the
// actor restarts on the node that owns the argument. Otherwise it restarts on node 1.
func holdsLargeArgument(exits bool, loss scenario.FaultKind, faults ...scenario.Fault) raceCase {
	c := lostWithItsOwner(exits, ops{{ID: 20, Kind: scenario.Put, Stored: true}}, nil)
	c.jobs[0].Script = slices.Insert(c.jobs[0].Script, 3, op{ID: 23, Kind: scenario.Drop, Target: 20})
	c.faults[0].Kind, c.commitDelay = loss, 100*time.Millisecond
	c.faults = append(c.faults, faults...)
	return c
}

func TestALargeArgumentThatOnlyARestorableActorHoldsSurvivesItsRestart(t *testing.T) {
	t.Parallel()
	cases := make(map[string]raceCase)
	for _, loss := range []scenario.FaultKind{scenario.KillNode, scenario.PowerOff, scenario.Drain} {
		cases[string(loss)+"/the driver runs"] = holdsLargeArgument(false, loss)
		cases[string(loss)+"/the driver has exited"] = holdsLargeArgument(true, loss)
	}
	for delay := 100 * time.Millisecond; delay < time.Second; delay += 100 * time.Millisecond {
		outage := fault(scenario.Outage, 8, delay, 1, 1)
		outage.Duration = 40 * time.Second
		cases["the servers fail after "+delay.String()] = holdsLargeArgument(true, scenario.KillNode, outage)
	}
	runRaces(t, cases)
}

func TestTwoRestorableActorsThatAreLostAtOnceKeepTheirLargeArguments(t *testing.T) {
	t.Parallel()
	// creator is a task that creates a restorable actor on its node. The actor keeps a large value of the driver.
	creator := func(v scenario.Var, on scenario.Node, name string) ops {
		actor := with(named(v+2, on), func(o *op) {
			restorable(o)
			o.Name, o.Refs, o.Body = name, vars{v}, ops{keep(v+3, v), get(v+4, v)}
		})
		body := ops{actor, call(v+5, v+2, 0), get(v+6, v+5)}
		return ops{
			{ID: v, Kind: scenario.Put, Stored: true},
			{ID: v + 1, Kind: scenario.Task, On: on, Refs: vars{v}, Body: body},
			get(v+7, v+1),
		}
	}
	cases := make(map[string]raceCase)
	for name, second := range map[string]scenario.Node{"on one node": 3, "on two nodes": 4} {
		c := raceCase{
			jobs: []scenario.Job{
				{Node: 2, Script: slices.Concat(creator(10, 3, "first"), creator(20, second, "second"))},
				{Node: 1, Script: ops{
					pause(1, 4*time.Second), pause(2, time.Second), settle(3),
					{ID: 4, Kind: scenario.Lookup, Name: "first"}, call(5, 4, 0), get(6, 5),
					{ID: 7, Kind: scenario.Lookup, Name: "second"}, call(8, 7, 0), get(9, 8),
				}},
			},
			faults:      []scenario.Fault{fault(scenario.KillNode, 2, 0, 3, 1)},
			want:        []string{"n3 is declared dead", "gets v5", "gets v8"},
			never:       []string{"gets an error"},
			commitDelay: 100 * time.Millisecond,
		}
		if second != 3 {
			c.faults = append(c.faults, fault(scenario.KillNode, 2, 0, second, 1))
		}
		cases[name] = c
	}
	runRaces(t, cases)
}
