package simulator

import (
	"testing"
	"time"

	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// The invariants allow a node to stop a cycle of idle actors, but none of them requires it.
func TestACycleOfIdleActorsThroughSeveralNodesStops(t *testing.T) {
	t.Parallel()
	script := ops{
		// A script holds each ref that it has passed on until it ends, so a task makes the cycle.
		{ID: 7, Kind: scenario.Task, On: 5, Body: ops{
			isolated(1, 2), isolated(2, 3), isolated(3, 4), give(4, 1, 2), give(5, 2, 3), give(6, 3, 1),
		}},
		pause(10, time.Minute),
		{ID: 11, Kind: scenario.Task, On: 5},
		get(12, 11),
		{ID: 99, Kind: scenario.Settle},
	}
	r := newRunner(t)
	for seed := range uint64(5) {
		outcome, trace := r.run(&scenario.Scenario{
			Seed: seed + 1, Nodes: 5, Jobs: []scenario.Job{{Node: 1, Script: script}},
		}, Events)
		for _, stop := range []string{"actor v1 in w1@n2 stops", "actor v2 in w1@n3 stops", "actor v3 in w1@n4 stops"} {
			c := orphanCase{want: []string{stop, "job1@n1 gets v11"}, never: []string{"job1@n1 gets an error"}}
			if problem := c.check(outcome, trace); problem != "" {
				t.Fatalf("seed %d: %s\n%s", seed+1, problem, trace)
			}
		}
	}
}
