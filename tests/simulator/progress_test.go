package simulator

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// lasting returns a fault that is healed after some time.
func lasting(d time.Duration, f scenario.Fault) scenario.Fault {
	f.Duration = d
	return f
}

// withChild is a driver on node 1 whose restartable actor v1 on node 2 creates the restartable actor v2 there, and
// keeps it. The driver runs a script, and node 2 is then drained.
func withChild(script ...op) raceCase {
	child := with(isolated(2, 2), restarts)
	parent := with(isolated(1, 2, child, keep(3, 2)), restarts)
	return raceCase{
		jobs: []scenario.Job{{Node: 1, Script: slices.Concat(
			ops{parent, {ID: 4, Kind: scenario.Call, Target: 1}, get(5, 4)}, script,
			ops{pause(6, time.Second), settle(7), call(8, 1, 0), get(9, 8), call(10, 2, 0), get(11, 10)},
		)}},
		faults: []scenario.Fault{fault(scenario.Drain, 6, 0, 2, 1)},
		want:   []string{"n2 has exited", `v8 in \S+ returns`},
		never:  []string{"gets an error"},
	}
}

func TestADrainMovesTheRestartableChildOfARestartableActor(t *testing.T) {
	t.Parallel()
	held := withChild(op{ID: 20, Kind: scenario.Call, Target: 1, Returns: vars{2}}, get(21, 20))
	held.want = append(held.want, `v10 in \S+ returns`)
	spent := withChild(op{ID: 20, Kind: scenario.Call, Target: 1, Returns: vars{2}}, get(21, 20),
		call(22, 2, 0), get(23, 22), op{ID: 24, Kind: scenario.Kill, Target: 2}, pause(25, time.Second))
	spent.want = held.want
	runRaces(t, map[string]raceCase{
		"only its parent holds it": withChild(), "the driver holds it too": held, "it has no restart left": spent,
	})
}

// passedOn has the ref of a put travel from node 2 through an actor on node 3 to an actor on node 4. That actor reads
// it after node 3 has fallen silent.
func passedOn(stored bool) raceCase {
	forward := op{
		ID:     6,
		Kind:   scenario.Call,
		Target: 1,
		Refs:   vars{2, 4},
		Body:   ops{keep(7, 4), give(8, 2, 4), get(9, 8)},
	}
	script := ops{{ID: 4, Kind: scenario.Put, Stored: stored}, forward, get(10, 6)}
	return raceCase{
		jobs: []scenario.Job{{Node: 1, Script: ops{
			isolated(1, 3), isolated(2, 4), {ID: 3, Kind: scenario.Task, On: 2, Refs: vars{1, 2}, Body: script},
			get(11, 3), pause(12, time.Second), call(13, 2, 0, get(14, 4)), get(15, 13),
		}}},
		faults: []scenario.Fault{lasting(7*time.Second, fault(scenario.Pause, 12, 500*time.Millisecond, 3, 1))},
		want:   []string{"FAULT", `v13 in \S+ returns`, "HEALED"},
		never:  []string{"gets an error"},
	}
}

func TestAGetDoesNotWaitForASilentNodeThatHasOnlyPassedTheRefOn(t *testing.T) {
	t.Parallel()
	runRaces(t, map[string]raceCase{"a small value": passedOn(false), "a large value": passedOn(true)})
}

func TestANewGroupDoesNotWaitForASilentNode(t *testing.T) {
	t.Parallel()
	cases := make(map[string]raceCase)
	for _, silentFor := range []time.Duration{time.Millisecond, 3 * time.Second} {
		cases[fmt.Sprint("after ", silentFor)] = raceCase{
			jobs: []scenario.Job{{Node: 1, Script: ops{
				pause(1, silentFor), {ID: 2, Kind: scenario.Group, Bundles: 4}, inGroup(3, 2), get(4, 3),
			}}},
			faults: []scenario.Fault{lasting(8*time.Second, fault(scenario.Pause, 1, 0, 2, 1))},
			want:   []string{"FAULT", `v3 in \S+ returns`, "HEALED"},
		}
	}
	runRaces(t, cases)
}

func TestAValueThatWasKeptDuringAnOutageSurvivesItsOwner(t *testing.T) {
	t.Parallel()
	script := ops{pause(3, time.Second), isolated(9, 2), pause(4, 5500*time.Millisecond), {ID: 5, Kind: scenario.Put}}
	runRaces(t, map[string]raceCase{"a put": {
		jobs: []scenario.Job{{Node: 1, Script: ops{
			{ID: 1, Kind: scenario.Task, On: 2, Body: script, Returns: vars{5}}, get(2, 1),
			pause(6, 15*time.Second), pause(7, time.Second), settle(10), get(8, 5),
		}}},
		faults: []scenario.Fault{
			lasting(7*time.Second, fault(scenario.Outage, 3, 500*time.Millisecond, 1, 2)),
			fault(scenario.KillNode, 7, 0, 2, 1),
		},
		want:  []string{"n2 is declared dead", "job1@n1 gets v5"},
		never: []string{"gets an error"},
	}})
}

// Node 4 cannot report the death of node 2, so node 3 keeps the holds of that node meanwhile.
func TestARestartedActorGetsTheNameOfItsOrphanWithoutWaitingForASilentNode(t *testing.T) {
	t.Parallel()
	runRaces(t, map[string]raceCase{"the orphan runs on a third node": {
		jobs: []scenario.Job{{Node: 1, Script: ops{
			with(isolated(1, 2, named(2, 3), keep(3, 2)), restarts), pause(4, time.Second), pause(5, time.Second),
			settle(6),
		}}},
		faults: []scenario.Fault{
			lasting(3*time.Second, fault(scenario.Pause, 5, 0, 4, 1)),
			fault(scenario.KillNode, 5, 10*time.Millisecond, 2, 1),
		},
		want: []string{"n2 is declared dead", `v2b in \S+ starts`, "HEALED"},
	}})
}

// silentHolder has node 3 store a result without retries, and keep its ref. Node 3 is then cut off from the reader.
func silentHolder(d time.Duration, want ...string) raceCase {
	return raceCase{
		jobs: []scenario.Job{{Node: 1, Script: ops{
			{ID: 6, Kind: scenario.Task, Body: ops{pause(7, 300*time.Millisecond)}}, // The ref reaches node 3 first.
			{ID: 1, Kind: scenario.Task, On: 3, Hard: true, Stored: true, Args: vars{6}},
			{ID: 2, Kind: scenario.Actor, On: 3, Hard: true, Refs: vars{1}, Body: ops{keep(3, 1)}},
			pause(4, 2*time.Second), get(5, 1),
		}}},
		faults: []scenario.Fault{
			lasting(d, fault(scenario.Cut, 2, time.Second, 3, 1)),
			fault(scenario.Reset, 2, time.Second+time.Millisecond, 3, 1),
		},
		want: want,
	}
}

// With the lease of the simulator, the two attempts take six seconds, and the search ends after ten.
func TestTheSearchForACopyWaitsForASilentHolder(t *testing.T) {
	t.Parallel()
	runRaces(t, map[string]raceCase{
		"it answers again": silentHolder(8*time.Second, "HEALED", "gets v1"),
		"it stays silent":  silentHolder(20*time.Second, "gets an error for v1: OBJECT_LOST", "HEALED"),
	})
}

// cutOffHolder has an actor on node 3 keep a large put of node 2. Node 2 is cut off from node 3, and then drained.
func cutOffHolder(more []scenario.Fault, want ...string) raceCase {
	return raceCase{
		jobs: []scenario.Job{{Node: 1, Script: ops{
			isolated(1, 3),
			{ID: 2, Kind: scenario.Task, On: 2, Hard: true, Refs: vars{1}, Body: ops{
				{ID: 3, Kind: scenario.Put, Stored: true},
				{ID: 4, Kind: scenario.Call, Target: 1, Refs: vars{3}, Body: ops{keep(5, 3)}},
			}},
			pause(6, 30*time.Second), call(7, 1, 0, get(8, 3)), get(9, 7),
		}}},
		faults: append([]scenario.Fault{
			lasting(20*time.Second, fault(scenario.Cut, 4, time.Second, 2, 3)),
			fault(scenario.Drain, 4, 2*time.Second, 2, 1),
		}, more...),
		want: want,
	}
}

func TestADrainWaitsForAHolderThatIsCutOff(t *testing.T) {
	t.Parallel()
	killed := []scenario.Fault{fault(scenario.KillNode, 4, 10*time.Second, 3, 1)}
	runRaces(t, map[string]raceCase{
		"it connects again": cutOffHolder(nil, "HEALED", "n2 shuts down", "gets v3"),
		"it dies":           cutOffHolder(killed, "n3 is declared dead", "n2 shuts down", "HEALED"),
		"it is drained too": cutOffHolder([]scenario.Fault{fault(scenario.Drain, 4, 2*time.Second, 3, 1)},
			"HEALED", "n2 shuts down", "gets v3"),
	})
}

func TestADrainDoesNotWaitForACutOffHolderThatNeedsNothing(t *testing.T) {
	t.Parallel()
	// A task keeps node 2 busy until the cut has closed the link.
	copied := cutOffHolder(nil, "n2 shuts down", "HEALED", "gets v3")
	copied.jobs[0].Script[1].Body = append(copied.jobs[0].Script[1].Body, pause(10, 14*time.Second))
	copied.faults[0].Delay = 5 * time.Second
	ended := cutOffHolder(nil, "job1@n1 exits", "n2 shuts down", "HEALED")
	ended.jobs[0].Script = append(ended.jobs[0].Script[:2], pause(6, 10*time.Second))
	runRaces(t, map[string]raceCase{"it has reported its copy": copied, "its job has ended": ended})
}
