// Package simulator runs whole clusters in one process, with virtual time and seeded faults.
// docs/internals/simulator.md says how to use and extend it.
//
// The node managers, the control plane's state machine, the heartbeats and the failover between servers are the
// product's own code. The simulator supplies what surrounds them: machines (machine.go), their network (wiring.go), the
// transport to the servers (servers.go), and drivers and workers that run the scripts of a scenario (process.go,
// worker.go, script.go).
//
// These parts write what happens into a history (history.go). The invariants read the history (invariants.go), and
// guarantees.go says which errors it allows.
//
// No goroutine is preempted during a run (package seeded), so the package has no locks.
package simulator

import (
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/mobula-dev/mobula/tests/simulator/mutation"
	"github.com/mobula-dev/mobula/tests/simulator/network"
	"github.com/mobula-dev/mobula/tests/simulator/scenario"
	"github.com/mobula-dev/mobula/tests/simulator/seeded"
)

const (
	// patience is how long a get or a phase may take. A reader asks for a value to be relayed after three pulls of 40
	// seconds have failed.
	patience = 10 * time.Minute
	// cleanUpTime is how long the nodes may take to stop work and to correct records. Their longest timeout for that is
	// 30 seconds.
	cleanUpTime = 50 * time.Second
	// releaseTime is how long they may take to free memory. A cached copy stays for 15 seconds, and its empty segment
	// for up to 60 more.
	releaseTime = 90 * time.Second
	// pollInterval is how often a phase checks whether it is over.
	pollInterval = 100 * time.Millisecond
)

// cleanUpJob is the name of the job that removes what is detached.
const cleanUpJob = "cleanup"

// Detail says how much a run writes to its trace.
type Detail int

// The levels of detail. Each includes the previous level. The level does not change what happens.
const (
	// Silent writes no trace.
	Silent Detail = iota
	// Events are the faults, the operations, their outcomes, and what processes and nodes start and stop.
	Events
	// Messages are the frames between nodes, the commands for the control plane, and the nodes' logs.
	Messages
	// Everything includes the frames between a node and its processes.
	Everything
)

// Outcome is the result of one run.
type Outcome struct {
	Violations []Violation
	// Steps counts the delivered messages and the simulator's timers. Digest is a hash of their order and their times.
	Steps, Digest uint64
	// Elapsed is the virtual time that the run has taken.
	Elapsed time.Duration
	// Counts says how often each kind of fault, operation and allowed error has occurred.
	Counts map[string]int
	// Conditions has the values that the product's conditions have had, in a build with mutants.
	Conditions []mutation.Values
}

// Run runs a scenario, and checks the invariants. It writes each line of the trace at once, because a node may panic.
// The caller must have called seeded.Exclusive, and must not be a parallel test.
func Run(t *testing.T, s *scenario.Scenario, detail Detail, trace io.Writer) (outcome Outcome) {
	t.Helper()
	cryptotest.SetGlobalRandom(t, s.Seed)
	seeded.Run(s.Seed, func() {
		synctest.Test(t, func(*testing.T) {
			w := newWorld(s, detail, trace)
			w.play()
			outcome = Outcome{
				Violations: w.history.namedViolations(), Counts: w.history.counts,
				Steps: w.clock.Steps, Digest: w.clock.Digest, Elapsed: w.clock.Now(),
			}
			w.close()
		})
	})
	outcome.Conditions = mutation.Take()
	return outcome
}

// world has the parts of one run.
type world struct {
	scenario *scenario.Scenario
	clock    *network.Scheduler
	history  *history
	wiring   *wiring
	servers  *servers
	machines []*machine
	faults   *injector

	settled bool // the faults have stopped, and drivers no longer wait in Settle
}

func newWorld(s *scenario.Scenario, detail Detail, trace io.Writer) *world {
	w := &world{scenario: s, clock: network.NewScheduler(s.Seed)}
	w.history = newHistory(w.clock, detail, trace)
	w.wiring = newWiring(w.clock, w.history)
	w.servers = newServers(w.clock, w.history, w.wiring)
	w.wiring.onFrames = func(n, peer *node, data []byte) {
		w.checkReturnedRefs(n, peer, data)
		checkForwarding(w.history, n, peer, data)
	}
	w.faults = newInjector(w)
	for i := range s.Nodes {
		w.machines = append(w.machines, &machine{world: w, number: scenario.Node(i + 1)})
	}
	return w
}

// play runs the phases of a scenario: the jobs with their faults, the recovery, the rest of the jobs, and the removal
// of what is detached.
func (w *world) play() {
	for _, m := range w.machines {
		m.boot()
	}
	w.await(patience, func() bool {
		return !slices.ContainsFunc(w.machines, func(m *machine) bool { return !m.node.heard })
	})
	var jobs []*job
	for i := range w.scenario.Jobs {
		jobs = append(jobs, w.history.addJob(fmt.Sprint("job", i+1), &w.scenario.Jobs[i]))
	}
	for i, j := range jobs {
		if i > 0 && j.Follows {
			jobs[i-1].next = j
		}
	}
	for i, j := range jobs {
		if i == 0 || !j.Follows {
			w.startDriver(j, nil)
		}
	}
	w.await(patience, func() bool { return !slices.ContainsFunc(jobs, (*job).isActive) && !w.faults.active() })
	w.faults.stop()
	w.await(patience, func() bool {
		return !w.faults.active() && !slices.ContainsFunc(w.machines, (*machine).isChanging) && w.history.isQuiet()
	})
	w.checkAtRest(environmentTime, w.restartedActors)
	w.checkRest()

	w.checkAtRest(drainLimit(w.history), w.drains)
	w.history.event("the cluster is at rest")
	w.settled = true
	for _, p := range w.history.processes {
		p.changed.Broadcast()
	}
	w.await(patience, func() bool {
		return !slices.ContainsFunc(jobs, (*job).isRunning) && !w.faults.active() && w.history.isQuiet()
	})
	w.checkRest()

	w.checkAtRest(environmentTime, w.restartedActors) // A drain that has waited for a driver may have moved an actor.
	w.auditStates()
	w.removeDetached()
	w.checkAtRest(releaseTime, w.leftovers)
}

// checkRest checks the invariants that hold whenever the cluster has come to rest.
func (w *world) checkRest() {
	w.checkAtRest(patience, w.hangs)
	w.checkAtRest(cleanUpTime, w.survivors, w.orphans, w.stoppedWork, w.staleRecords, w.recordedKills, w.groupRecords,
		w.objectRecords, w.budgetWarnings, w.deletedStates, w.silentAttempts, w.watchedRecords)
	w.checkAtRest(releaseTime, w.garbage)
}

// await runs the cluster until a condition holds, or until a limit has passed. It reports whether the condition holds.
func (w *world) await(limit time.Duration, condition func() bool) bool {
	for began := w.clock.Now(); !condition(); w.clock.Run(max(pollInterval, (w.clock.Now()-began)/10)) {
		w.forceStuckDrains()
		if w.checkConsistency(); w.clock.Now()-began >= limit {
			return false
		}
	}
	return true
}

// removeDetached heals all cuts, and stops the drivers that hang. One more job then kills the detached actors and
// removes the detached groups.
func (w *world) removeDetached() {
	w.history.event("removing all that is left")
	w.wiring.healAll()
	for _, j := range w.history.jobs {
		if j.next = nil; j.isRunning() {
			j.driver.crash()
		}
	}
	w.await(patience, w.history.isQuiet)
	spec, vars := &scenario.Job{Node: 1}, make(variables)
	add := func(o scenario.Op) scenario.Var {
		o.ID = scenario.Var(1000 + len(spec.Script))
		spec.Script = append(spec.Script, o)
		return o.ID
	}
	for _, x := range w.history.works {
		switch {
		case !x.op.Detached:
		case x.op.Kind == scenario.Group:
			v := add(scenario.Op{Kind: scenario.Remove})
			spec.Script[len(spec.Script)-1].Target, vars[v] = v, &ref{work: x}
		case !slices.ContainsFunc(spec.Script, func(o scenario.Op) bool { return o.Name == x.op.Name }):
			add(scenario.Op{
				Kind: scenario.Kill, Force: true, Target: add(scenario.Op{Kind: scenario.Lookup, Name: x.op.Name}),
			})
		}
	}
	if len(spec.Script) > 0 {
		add(scenario.Op{Kind: scenario.Sleep, Duration: time.Second}) // A kill has no reply.
		j := w.history.addJob(cleanUpJob, spec)
		w.startDriver(j, vars)
		w.await(patience, func() bool { return !j.isRunning() })
	}
}

// close stops everything, so that no goroutine outlives the run.
func (w *world) close() {
	w.history.closed = true
	for _, m := range w.machines {
		m.kill(false)
	}
	w.wiring.closeAll()
	w.servers.close()
	time.Sleep(cleanUpTime) // Some goroutines of a closed node exit only at a timeout.
}
