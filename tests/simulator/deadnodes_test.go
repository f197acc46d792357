package simulator

import (
	"testing"
	"time"

	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// deployed is a job on node 1. Its task v1 on node 2 creates a detached actor on node 3. The driver calls that actor,
// starts the sleep v7, and calls the actor again when the faults are over.
var deployed = []scenario.Job{{Node: 1, Script: []scenario.Op{
	{ID: 1, Kind: scenario.Task, On: 2, Body: []scenario.Op{
		{ID: 2, Kind: scenario.Actor, On: 3, Name: "name1", Detached: true, Retries: 5},
		{ID: 3, Kind: scenario.Call, Target: 2},
		{ID: 4, Kind: scenario.Get, Target: 3},
	}},
	{ID: 5, Kind: scenario.Get, Target: 1},
	{ID: 6, Kind: scenario.Lookup, Name: "name1"},
	{ID: 7, Kind: scenario.Sleep, Duration: time.Second},
	{ID: 8, Kind: scenario.Settle},
	{ID: 9, Kind: scenario.Lookup, Name: "name1"},
	{ID: 10, Kind: scenario.Call, Target: 9, Retries: 1},
	{ID: 11, Kind: scenario.Get, Target: 10},
}}}

// forwarding is a job on node 1 that sleeps in v1, and then sends the task v2 to node 2.
var forwarding = []scenario.Job{{Node: 1, Script: []scenario.Op{
	{ID: 1, Kind: scenario.Sleep, Duration: 100 * time.Millisecond},
	{ID: 2, Kind: scenario.Task, On: 2, Retries: 3},
	{ID: 3, Kind: scenario.Get, Target: 2},
}}}

// Each scenario must have its race under some schedule, and no violation under any.
func TestADeadNodeChangesNothing(t *testing.T) {
	t.Parallel()
	const long = 2 * scenario.Lease
	for name, c := range map[string]struct {
		jobs  []scenario.Job
		fault scenario.Fault
		race  string
	}{
		"the frozen creator of an actor wakes": {
			deployed, scenario.Fault{Kind: scenario.Pause, Trigger: 7, Node: 2, Duration: long}, leaseEnds,
		},
		"the frozen host of an actor wakes": {
			deployed, scenario.Fault{Kind: scenario.Pause, Trigger: 7, Node: 3, Duration: long}, leaseEnds,
		},
		"a command arrives after the death of its sender": {
			deployed, scenario.Fault{Kind: scenario.CutServers, Trigger: 2, Node: 3, Duration: long}, commandOfDeadNode,
		},
		"a dead creator sees its links close": {
			deployed, scenario.Fault{Kind: scenario.DeclareDead, Trigger: 7, Node: 2}, helloOfDeadNode,
		},
		"a dead host sees its workers exit": {
			deployed, scenario.Fault{Kind: scenario.DeclareDead, Trigger: 7, Node: 3}, commandOfDeadNode,
		},
		"a dead node opens a link": {
			forwarding, scenario.Fault{
				Kind: scenario.DeclareDead, Trigger: 1, Delay: 99 * time.Millisecond, Node: 1,
			}, helloOfDeadNode,
		},
		"a dead node accepts a link": {
			forwarding, scenario.Fault{
				Kind: scenario.DeclareDead, Trigger: 1, Delay: 100 * time.Millisecond, Node: 2,
			}, welcomeOfDeadNode,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, races := newRunner(t), 0
			c.fault.Run, c.fault.Peer = 1, 4
			for seed := range uint64(20) {
				c.fault.Delay += 100 * time.Microsecond
				s := &scenario.Scenario{Seed: seed, Nodes: 4, Jobs: c.jobs, Faults: []scenario.Fault{c.fault}}
				races += requireNoViolation(t, r, s).Counts[c.race]
			}
			if races == 0 {
				t.Errorf("no schedule has the %s", c.race)
			}
		})
	}
}
