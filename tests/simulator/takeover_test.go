package simulator

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

func lookUp(id scenario.Var) op { return op{ID: id, Kind: scenario.Lookup, Name: "child"} }

// heldByAnotherJob is a driver on node 1 with the restorable actor v1 on node 3. A job on node 4 makes that actor
// create v20, and gets its ref. Node 3 is lost, and the second job then runs a script. The first driver waits for the
// rest, unless it exits.
func heldByAnotherJob(exits bool, created op, script ...op) raceCase {
	first := ops{with(named(1, 3), restorable), call(2, 1, 0), get(3, 2)}
	if !exits {
		first = append(first, settle(4), pause(5, time.Second))
	}
	create := with(call(8, 7, 0, created), func(o *op) { o.Returns = vars{20} })
	return raceCase{
		jobs: []scenario.Job{{Node: 1, Script: first}, {Node: 4, Script: slices.Concat(
			ops{pause(6, time.Second), lookUp(7), create, get(9, 8), pause(10, 20*time.Second)}, script,
		)}},
		faults: []scenario.Fault{fault(scenario.KillNode, 10, 3*time.Second, 3, 1)},
		want:   []string{`v20 in \S+@n3 starts`, "n3 is declared dead", `v20 in \S+ starts`},
		never:  []string{"gets an error"},
	}
}

func TestWorkThatOnlyAnotherJobHoldsOutlivesItsOwner(t *testing.T) {
	t.Parallel()
	task, actor := op{ID: 20, Kind: scenario.Task, Retries: 1, Stored: true}, with(isolated(20, 3), restarts)
	runRaces(t, map[string]raceCase{
		"a task of a running driver":       heldByAnotherJob(false, task, get(11, 20)),
		"a task after the driver's exit":   heldByAnotherJob(true, task, get(11, 20)),
		"an actor of a running driver":     heldByAnotherJob(false, actor, call(11, 20, 0), get(12, 11)),
		"an actor after the driver's exit": heldByAnotherJob(true, actor, call(11, 20, 0), get(12, 11)),
	})
}

// The task has two retries. It crashes, is lost with its owner, and crashes again.
func TestANewOwnerCountsTheEarlierAttemptsOfATask(t *testing.T) {
	t.Parallel()
	child := op{ID: 2, Kind: scenario.Task, Retries: 2, Isolated: true, Body: ops{pause(3, 5*time.Second)}}
	during := func(run int, kind scenario.FaultKind) scenario.Fault {
		f := fault(kind, 2, 2*time.Second, scenario.Here, 1)
		f.Run = run
		return f
	}
	runRaces(t, map[string]raceCase{"three attempts": {
		jobs: []scenario.Job{
			{
				Node: 1,
				Script: ops{
					{ID: 1, Kind: scenario.Task, On: 2, Body: ops{child}, Returns: vars{2}}, get(4, 1), get(5, 2),
				},
			},
		},
		faults: []scenario.Fault{
			during(1, scenario.CrashWorker), during(2, scenario.KillNode), during(3, scenario.CrashWorker),
		},
		want: []string{"n2 is declared dead", `v2 in \S+@n1 starts`, "gets an error for v2: WORKER_CRASHED"},
	}})
}

// The task has one retry, and actors on nodes 3 and 4 hold its ref. Its owner is lost, and the new owner is lost as
// soon as the task starts again.
func TestANewOwnerCountsItsAttemptBeforeItStarts(t *testing.T) {
	t.Parallel()
	child := op{ID: 20, Kind: scenario.Task, Retries: 1, Body: ops{pause(3, 5*time.Second)}}
	parent := op{
		ID:   4,
		Kind: scenario.Task,
		On:   2,
		Refs: vars{1, 2},
		Body: ops{child, give(5, 1, 20), give(6, 2, 20), get(7, 5), get(8, 6)},
	}
	script := ops{
		{ID: 1, Kind: scenario.Actor, On: 3}, {ID: 2, Kind: scenario.Actor, On: 4}, parent, pause(9, time.Minute),
		call(10, 1, 0, get(11, 20)), call(12, 2, 0, get(13, 20)), get(14, 10), get(15, 12),
	}
	cases := make(map[string]raceCase)
	for name, kind := range map[string]scenario.FaultKind{
		"killed": scenario.KillNode, "powered off": scenario.PowerOff,
	} {
		second := fault(kind, 20, 0, scenario.Here, 1)
		second.Run = 2
		cases[name] = raceCase{
			jobs:      []scenario.Job{{Node: 1, Script: script}},
			faults:    []scenario.Fault{fault(scenario.KillNode, 20, 2*time.Second, 2, 1), second},
			want:      []string{"n2 is declared dead", `v20 in \S+@n[34] starts`, "gets an error for v20"},
			schedules: 40,
		}
	}
	runRaces(t, cases)
}

// A task on node 2 creates an actor with one restart on node 3. Both nodes are lost, and node 3 is declared dead first.
func TestTheLossOfAHostAndItsOwnerUsesOneRestart(t *testing.T) {
	t.Parallel()
	cases := make(map[string]raceCase)
	for name, detached := range map[string]bool{"detached": true, "held": false} {
		actor := with(named(1, 3), func(o *op) { o.Detached, o.Retries = detached, 1 })
		cases[name] = raceCase{
			jobs: []scenario.Job{{Node: 1, Script: ops{
				{ID: 2, Kind: scenario.Task, On: 2, Body: ops{actor}, Returns: vars{1}}, get(3, 2),
				pause(4, 20*time.Second), call(5, 1, 0), get(6, 5),
			}}},
			faults: []scenario.Fault{
				fault(scenario.PowerOff, 4, 3*time.Second, 2, 1),
				fault(scenario.KillNode, 4, 3100*time.Millisecond, 3, 1),
			},
			want: []string{"n3 is declared dead", "n2 is declared dead", `v5 in \S+ returns`},
		}
	}
	runRaces(t, cases)
}

func TestARestorableActorRestartsInAGroupThatIsNotDetached(t *testing.T) {
	t.Parallel()
	actor := with(named(1, 0), func(o *op) { restorable(o); o.Group = packed.ID })
	runRaces(t, map[string]raceCase{"its only node is lost": {
		jobs: []scenario.Job{
			{Node: 2, Script: ops{packed, actor, call(3, 1, 0), get(4, 3)}},
			{Node: 1, Script: ops{pause(5, 20*time.Second), lookUp(6), call(7, 6, 0), get(8, 7)}},
		},
		faults: []scenario.Fault{fault(scenario.KillNode, 5, 3*time.Second, 2, 1)},
		want:   []string{`v1 in \S+@n2 starts`, "n2 is declared dead", `v7 in \S+ returns`},
	}})
}

// A task of the second job puts a value on node 3, and gives its ref to the first job's actor on node 4. The second job
// has only that call on node 4, so it ends there with its link.
func TestASmallValueThatCameWithACallOutlivesItsOwner(t *testing.T) {
	t.Parallel()
	task := op{
		ID:   6,
		Kind: scenario.Task,
		On:   3,
		Body: ops{lookUp(7), {ID: 20, Kind: scenario.Put}, give(8, 7, 20), get(9, 8)},
	}
	runRaces(t, map[string]raceCase{"its job has ended on the holder's node": {
		jobs: []scenario.Job{
			{Node: 4, Script: ops{named(1, 4), pause(2, 20*time.Second), call(3, 1, 0, get(11, 20)), get(4, 3)}},
			{Node: 2, Script: ops{pause(5, time.Second), task, settle(10)}},
		},
		faults: []scenario.Fault{fault(scenario.KillNode, 2, 5*time.Second, 3, 1)},
		want:   []string{"n3 is declared dead", "gets v20"},
	}})
}

// A task on node 2 creates v20, and a task v21 that needs it. Actors on nodes 3 and 4 hold v21, so both nodes claim
// both records when node 2 is lost. Each claim may have another winner.
func TestHoldersRecoverATaskWhoseClaimsAreSplit(t *testing.T) {
	t.Parallel()
	cases := make(map[string]raceCase)
	for name, c := range map[string]struct {
		needed op
		use    ops
	}{
		"a value":  {op{ID: 20, Kind: scenario.Put}, ops{get(22, 20)}},
		"a task":   {op{ID: 20, Kind: scenario.Task, On: 2, Retries: 3, Stored: true}, ops{get(22, 20)}},
		"an actor": {with(isolated(20, 2), restarts), ops{call(22, 20, 3), get(23, 22)}},
	} {
		// The task has finished on its owner's node, or still runs on the node of a holder.
		for on, work := range map[scenario.Node]time.Duration{2: time.Millisecond, 3: 5 * time.Second} {
			user := op{
				ID: 21, Kind: scenario.Task, On: on, Retries: 3, Stored: true, Refs: vars{20},
				Body: append(c.use, pause(24, work)),
			}
			if c.needed.Kind == scenario.Actor {
				user.Returns = vars{20} // Otherwise the actor stops when the task has finished.
			}
			cases[fmt.Sprint(name, " for ", on)] = raceCase{
				jobs:      heldByTwoNodes(c.needed, user),
				faults:    []scenario.Fault{fault(scenario.KillNode, 9, 2*time.Second, 2, 1)},
				want:      []string{"n2 is declared dead", "gets v21", "gets v21"},
				never:     []string{"gets an error"},
				schedules: 30, commitDelay: 100 * time.Millisecond,
			}
		}
	}
	runRaces(t, cases)
}

// heldByTwoNodes is a task on node 2 that creates two things, and gives the ref of v21 to actors on nodes 3 and 4. The
// driver sleeps in v9, and both actors then read the ref.
func heldByTwoNodes(first, second op) []scenario.Job {
	parent := op{
		ID: 3, Kind: scenario.Task, On: 2, Refs: vars{1, 2},
		Body: ops{first, second, give(4, 1, 21), give(5, 2, 21), get(6, 4), get(7, 5)},
	}
	return []scenario.Job{{Node: 1, Script: ops{
		isolated(1, 3), isolated(2, 4), parent, get(8, 3), pause(9, 20*time.Second),
		call(10, 1, 0, get(11, 21)), call(12, 2, 0, get(13, 21)), get(14, 10), get(15, 12),
	}}}
}

// ownedTwice is a task on node 2 that submits v3 with a large result, and gives the ref to the actors v1 on node 1 and
// v2 on node 3. The actor v2 runs a script, and node 2 is then lost. Node 1 reads v3 only in the end.
func ownedTwice(retries int, script ...op) raceCase {
	task := op{
		ID: 3, Kind: scenario.Task, On: 2, Retries: retries, Stored: true, Isolated: true,
		Body: ops{pause(4, 100*time.Millisecond)},
	}
	return raceCase{
		jobs: []scenario.Job{{Node: 1, Script: ops{
			isolated(1, 1), isolated(2, 3),
			{ID: 5, Kind: scenario.Task, On: 2, Refs: vars{1, 2}, Body: ops{task, give(6, 1, 3), give(7, 2, 3)}},
			pause(8, time.Second), call(9, 2, 0, script...), pause(10, 10*time.Second), settle(11),
			call(12, 1, 0, get(13, 3)), get(14, 12),
		}}},
		faults: []scenario.Fault{
			fault(scenario.KillNode, 10, time.Second, 2, 1), fault(scenario.KillNode, 10, 6*time.Second, 3, 1),
		},
	}
}

func TestAResultOutlivesItsSecondOwnerWithinItsRetries(t *testing.T) {
	t.Parallel()
	copied, crashing := ownedTwice(2, get(20, 3)), ownedTwice(2)
	copied.want, copied.never = []string{"n3 is declared dead", `v12 in \S+ gets v3`}, []string{"gets an error"}
	crash := fault(scenario.CrashWorker, 4, 50*time.Millisecond, scenario.Here, 1)
	crash.Run = 2
	crashing.faults, crashing.commitDelay = append(crashing.faults, crash), 10*time.Millisecond
	runRaces(t, map[string]raceCase{"that owner has only had a copy": copied, "it has used the last retry": crashing})
}

// Node 3 holds the put of node 2 through node 1, but gets its value straight from node 2, as an argument.
func TestAValueWithoutARecordSurvivesOnANodeThatHoldsItThroughTheReader(t *testing.T) {
	t.Parallel()
	put, reader := op{ID: 3, Kind: scenario.Put, Padding: 2 * recordedValueMax}, op{ID: 9, Kind: scenario.Task, On: 3}
	reader.Args = vars{3}
	runRaces(t, map[string]raceCase{"a put": {
		jobs: []scenario.Job{{Node: 1, Script: ops{
			isolated(1, 2, put, keep(4, 3)), isolated(2, 3), {ID: 5, Kind: scenario.Call, Target: 1, Returns: vars{3}},
			get(6, 5), give(7, 2, 3), get(8, 7), call(10, 1, 0, reader, get(11, 9)), get(12, 10),
			pause(13, time.Second), settle(14), get(15, 3),
		}}},
		faults: []scenario.Fault{fault(scenario.KillNode, 13, 0, 2, 1)},
		want:   []string{"n2 is declared dead", "job1@n1 gets v3"},
	}})
}

// The last call of the owner, node 2, passes the handle to an actor on that node. The call's result and the handle
// may arrive together, so the owner gives the actor up and holds it again at once.
func TestAnActorRestartsAfterItsOwnerHasReleasedItAndGotItBack(t *testing.T) {
	t.Parallel()
	passes := call(7, 1, 0, keep(8, 3))
	passes.Refs = vars{3}
	onOwner := op{ID: 5, Kind: scenario.Task, On: 2, Refs: vars{1, 3}, Body: ops{passes}, Retries: 3, Isolated: true}
	// An earlier task of the same kind lets node 3 send this one without a round trip.
	first := call(4, 3, 0, with(onOwner, func(o *op) { o.ID, o.Refs, o.Body = 9, nil, nil }))
	last := with(call(6, 3, 0, onOwner), func(o *op) { o.Refs = vars{1, 3} })
	runRaces(t, map[string]raceCase{"its host is lost": {
		jobs: []scenario.Job{{Node: 1, Script: ops{
			isolated(1, 2),
			{ID: 2, Kind: scenario.Task, On: 2, Hard: true, Refs: vars{1}, Body: ops{
				with(isolated(3, 3), restarts), first, pause(10, time.Second/2), last,
			}},
			pause(11, 4*time.Second), call(12, 1, 0, call(13, 3, 0), get(14, 13)), get(16, 12),
		}}},
		faults:    []scenario.Fault{fault(scenario.KillNode, 8, 2*time.Second, 3, 1)},
		want:      []string{"n3 is declared dead", "gets v13"},
		schedules: 30,
	}})
}
