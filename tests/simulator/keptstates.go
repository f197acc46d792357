package simulator

import (
	"slices"
	"time"

	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// This file has invariant 17: a detached durable actor keeps its state from its first commit until a program asks for
// its deletion, and it answers again when the faults are over.

// restartTime is how long an actor may wait after the cause of its failed restarts has passed. Its longest pause is 30
// seconds.
const restartTime = 45 * time.Second

// These counts show what the states of a run have been through.
const (
	survivedEnvironment = "state that outlasts a failed environment"
	survivedReboot      = "state that outlasts a reboot of its node"
	survivedAffinity    = "state that outlasts a reboot under a hard affinity"
	survivedGroup       = "state that outlasts the removal of its group"
	deletedByKill       = "state that a kill deletes"
	deletedByExit       = "state that an exit deletes"
	auditedState        = "state that answers after all jobs"
)

// life is what has happened to the state of a detached durable actor.
type life struct {
	committed, deleted time.Duration
	replaced           time.Duration // when new code has last started
	// hinderedUntil is when a replacement has last removed a reason why the actor could not restart.
	hinderedUntil time.Duration
}

// keepsState reports whether an actor has committed a state, and nobody has asked for its deletion.
func (x *work) keepsState() bool { return x.life.committed != 0 && x.stopped == 0 && !x.broken }

// mayHaveMissedDeletion reports whether an actor still has its state, and a fault may have lost its exit or its kill.
func (x *work) mayHaveMissedDeletion() bool {
	return x.life.committed != 0 && x.life.deleted == 0 && (x.stoppedOn == nil || x.stoppedOn.isDown())
}

// hasUncommittedExit reports whether a durable actor has exited before its first commit, and a fault may have kept its
// node from recording that.
func hasUncommittedExit(h *history, x *work) bool {
	return x.op.Durable && x.stopped != 0 && x.stoppedOn == nil && x.life.committed == 0 &&
		slices.ContainsFunc(x.received, func(p *process) bool {
			return p.end == crashed || p.node.isDown() || committedBy(h, p.node, x.stopped) > x.stopped+commitTime
		})
}

// deletedStates finds the states that still exist after a kill without a restart, or after an exit without faults.
func (w *world) deletedStates(fail failure) {
	for _, x := range w.history.works {
		if x.stopped != 0 && x.life.committed != 0 && x.life.deleted == 0 &&
			(w.history.firstFault == 0 || !x.mayHaveMissedDeletion()) {
			fail(stateRemains, x, "%v has had a request at %v, and still has its checkpoint", x, x.stopped)
		}
	}
}

// checkKeptStates is called after each batch of commands.
func checkKeptStates(h *history, view *state.View) {
	for _, x := range h.works {
		if !x.op.Durable || !x.op.Detached || x.life.deleted != 0 {
			continue
		}
		noteReplacement(h, x, actorRecord(view, x).GetReplacement())
		if x.life.committed == 0 && hasState(view, x) {
			x.life.committed = h.clock.Now()
		}
		if missing := missingRecord(view, x); missing != "" && x.keepsState() {
			h.report(stateIsDeleted, x, "%v lacks %s, and its record has the cause {%v}", x, missing,
				actorRecord(view, x).GetCause())
			x.broken = true
		}
		if x.life.committed != 0 && !hasState(view, x) {
			x.life.deleted = h.clock.Now()
			countDeletion(h, x)
		}
	}
}

func record(view *state.View, key *mobulav1.RecordKey) *mobulav1.Record {
	r, err := view.Get(key)
	must(err)
	return r
}

func hasState(view *state.View, x *work) bool {
	key := &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_CHECKPOINTS, Id: x.id[:]}
	return record(view, key).GetCheckpoint().GetState() != nil
}

// missingRecord names something that the control plane needs to restart an actor, and does not have. It returns "" if
// nothing is missing.
func missingRecord(view *state.View, x *work) string {
	spec := record(view, &mobulav1.RecordKey{
		Table: mobulav1.Table_TABLE_KEYS, Namespace: keyspace.RestorableActors, Name: x.id.String(),
	})
	name := record(view, &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NAMES, Namespace: namespace, Name: x.op.Name})
	switch actor := actorRecord(view, x); {
	case !hasState(view, x):
		return "its checkpoint"
	case spec.GetKey() == nil:
		return "its spec"
	case string(name.GetName().GetActorId()) != string(x.id[:]):
		return "its name"
	case !isLive(actor) && !actor.GetWaiting():
		return "a record that allows a restart"
	default:
		return ""
	}
}

// countDeletion counts a deletion that the scenario has asked for.
func countDeletion(h *history, x *work) {
	switch {
	case x.broken || h.jobs[len(h.jobs)-1].name == cleanUpJob:
	case x.stoppedOn != nil:
		h.counts[deletedByKill]++
	default:
		h.counts[deletedByExit]++
	}
}

// checkKeptName checks the error of a lookup. An actor that keeps its state may only be unavailable.
func checkKeptName(h *history, x *work, reader *run, asked time.Duration, e *mobulav1.ErrorValue) {
	if kind := e.GetKind(); x.keepsState() && x.life.committed < asked && h.continues(reader) &&
		kind != mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE && kind != mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE {
		h.report(calledDead, x, "%v does not find %v: %s", reader, x, describe(e))
	}
}

// hindrance returns why an actor may have been unable to restart at some moment since a time, or "".
func hindrance(h *history, x *work, since time.Duration) string {
	switch {
	case x.life.hinderedUntil > since:
		return "the actor's earlier code could not restart"
	case mayLackEnvironment(h, x, since):
		return "the actor waits for its environment"
	case x.op.Hard && wasAbsent(h, x.affinity(), since-restartTime):
		return "the actor waits for the only node that it accepts"
	case x.group != nil && x.group.stopped != 0:
		return "the actor's group is removed"
	case hasLostCheckpoint(h, x):
		return "the actor waits for a copy of its large checkpoint"
	default:
		return ""
	}
}

// wasAbsent reports whether a machine has taken no new work at some moment since a time.
func wasAbsent(h *history, m *machine, since time.Duration) bool {
	return isGone(m) || m.node.ref.GetEpoch() > 1 && m.node.started > since ||
		slices.ContainsFunc(h.partitions, func(p *partition) bool {
			return slices.Contains(p.between[:], m) && !p.isReset() && p.until > since
		})
}

func isGone(m *machine) bool { return m.node.isDown() || m.node.draining }

// needsNewCode reports whether an actor asks for a group or a node that will not come back. The faults must be over.
func needsNewCode(x *work) bool {
	return x.group != nil && x.group.stopped != 0 || x.op.Hard && isGone(x.affinity())
}

// mayLackFiles reports whether all copies of an actor's checkpoint may be on machines that will not come back.
func (w *world) mayLackFiles(x *work) bool {
	return hasLostCheckpoint(w.history, x) && slices.ContainsFunc(w.machines, isGone)
}

// keepsWaitingState reports whether a node may have the last copy of the large state of an actor that cannot restart.
// If no node is a server, only a restart copies that state again.
func (w *world) keepsWaitingState(n *node) bool {
	files, _ := n.machine.disk.List() // A disk in memory does not fail.
	return w.scenario.Servers == 0 && len(files) > 0 && slices.ContainsFunc(w.history.works, func(x *work) bool {
		return x.keepsState() && x.op.LargeState && needsNewCode(x)
	})
}

// restartedActors finds the actors that keep a state and do not run, although nothing prevents that.
func (w *world) restartedActors(fail failure) {
	for _, x := range filter(w.history.works, (*work).keepsState) {
		if in := x.liveIncarnation(); (in == nil || in != x.ledger.latest) && !needsNewCode(x) && !w.mayLackFiles(x) {
			fail(staysDown, x, "%v has not restarted, and its record is {%v}", x, actorRecord(w.servers.Stale(), x))
		}
	}
}

// auditStates calls each actor that keeps a state, in a new job. If the actor cannot restart as it is, the job first
// replaces its code. Invariant 16 judges the answer.
func (w *world) auditStates() {
	h := w.history
	for _, x := range filter(h.works, func(x *work) bool { return x.keepsState() && !w.mayLackFiles(x) }) {
		const handle, call, get = 900, 901, 902
		open := scenario.Op{Kind: scenario.Lookup, Name: x.op.Name}
		if needsNewCode(x) {
			open = replacement(x)
		}
		open.ID = handle
		j := h.addJob("audit", &scenario.Job{Node: 1, Script: []scenario.Op{
			open, {ID: call, Kind: scenario.Call, Target: handle}, {ID: get, Kind: scenario.Get, Target: call},
		}})
		j.isAudit = true
		survived, answers := w.survivedEvents(x), len(x.ledger.answered)
		w.startDriver(j, nil)
		if w.await(patience, func() bool { return j.exited != 0 }); len(x.ledger.answered) == answers {
			h.report(staysDown, x, "%v does not answer, and its record is {%v}", x, actorRecord(w.servers.Stale(), x))
			continue
		}
		for _, event := range append(survived, auditedState) {
			h.counts[event]++
		}
	}
}

// survivedEvents returns the counts of what an actor has been through since its first commit.
func (w *world) survivedEvents(x *work) (events []string) {
	add := func(happened bool, event string) {
		if happened {
			events = append(events, event)
		}
	}
	h, rebooted, pinned := w.history, false, false
	for i, in := range x.incarnations {
		if n := in.process.node; n.lost > x.life.committed && in.ended >= n.lost && n.machine.node != n {
			returned := i+1 < len(x.incarnations) && x.incarnations[i+1].op.Hard
			rebooted, pinned = true, pinned || in.op.Hard && returned
		}
	}
	add(h.counts[failedSetup]+h.counts[failedStart] > 0, survivedEnvironment)
	add(rebooted, survivedReboot)
	add(pinned, survivedAffinity)
	add(slices.ContainsFunc(h.works, func(g *work) bool { return g.op.Kind == scenario.Group && g.stopped != 0 }),
		survivedGroup)
	return events
}
