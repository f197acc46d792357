package simulator

import (
	"slices"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// unrecordedDeath is a driver on node 1 with the named actor v1 on node 3. That node loses the servers while the
// constructor runs, so it records neither the start nor the death that a script causes. It is killed three seconds
// later. The driver then gives the name to the new actor v20.
func unrecordedDeath(change func(*op), script ops, faults ...scenario.Fault) raceCase {
	actor := with(named(1, 3), func(o *op) { o.Body = ops{pause(2, 100*time.Millisecond)} })
	return raceCase{
		jobs: []scenario.Job{{Node: 1, Script: slices.Concat(ops{with(actor, change)}, script, ops{
			pause(18, 4*time.Second), settle(19), named(20, 2), call(21, 20, 0), get(22, 21),
		})}},
		faults: append(faults,
			fault(scenario.CutServers, 2, 0, 3, 1), fault(scenario.KillNode, 2, 3*time.Second, 3, 1)),
		want: []string{"n3 is declared dead", "gets v21"},
	}
}

func TestAnActorIsRecordedAsDeadIfItsHostIsLostBeforeItHasRecordedTheDeath(t *testing.T) {
	t.Parallel()
	calls := func(body ...op) ops { return ops{call(3, 1, 0, body...), get(4, 3)} }
	kill := op{ID: 5, Kind: scenario.Kill, Target: 1, Force: true}
	killsItself := ops{with(call(3, 1, 0, kill), func(o *op) { o.Refs = vars{1} }), get(4, 3)}
	exits := ops{with(call(3, 1, 0), func(o *op) { o.Exits = true }), get(4, 3)}
	cases := make(map[string]raceCase)
	for kind, change := range map[string]func(*op){
		"plain": unchanged, "restartable": restarts, "detached": func(o *op) { o.Detached = true },
		"restorable": restorable, "unnamed": func(o *op) { o.Name = "" },
		"unnamed and restartable": func(o *op) { restarts(o); o.Name = "" },
	} {
		cases[kind+"/its owner kills it"] = unrecordedDeath(change, append(calls(), kill))
		cases[kind+"/it kills itself"] = unrecordedDeath(change, killsItself)
		cases[kind+"/it exits"] = unrecordedDeath(change, exits)
		cases[kind+"/its constructor fails"] = unrecordedDeath(func(o *op) { change(o); o.Raises = true }, calls())
		if kind != "detached" && kind != "restorable" {
			cases[kind+"/its handle is dropped"] = unrecordedDeath(change,
				append(calls(), op{ID: 5, Kind: scenario.Drop, Target: 1}))
		}
		if kind == "plain" || kind == "detached" || kind == "unnamed" {
			cases[kind+"/it crashes"] = unrecordedDeath(change, calls(pause(5, time.Second)),
				fault(scenario.CrashWorker, 5, 0, scenario.Here, 1))
		}
	}
	runRaces(t, cases)
}

func TestEveryDroppedActorIsRecordedAsDeadIfTheirHostIsLostBeforeItHasRecordedThem(t *testing.T) {
	t.Parallel()
	drop := func(id, actor scenario.Var) op { return op{ID: id, Kind: scenario.Drop, Target: actor} }
	cases := make(map[string]raceCase)
	for name, gap := range map[string]time.Duration{"at once": 0, "in turn": time.Second} {
		cases[name] = unrecordedDeath(func(*op) {}, ops{
			with(isolated(6, 3), func(o *op) { o.Body = ops{pause(7, 100*time.Millisecond)} }),
			call(3, 1, 0), call(8, 6, 0), get(4, 3), get(9, 8), drop(5, 1), pause(10, gap), drop(11, 6),
		})
	}
	runRaces(t, cases)
}
