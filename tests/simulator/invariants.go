package simulator

import (
	"cmp"
	"slices"
	"time"

	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// This file has the invariants that are checked when something happens. rest.go has those that hold at rest.

// checkStart is called before a run is added to its work.
func (h *history) checkStart(r *run) {
	switch x := r.work; x.op.Kind {
	case scenario.Actor:
		h.checkIncarnation(r)
	case scenario.Call:
		h.checkOrder(r)
		if slices.ContainsFunc(x.runs, func(earlier *run) bool {
			return earlier.incarnation == r.incarnation && earlier.isRunning()
		}) {
			h.report(attemptsOverlap, x, "%v starts while an earlier attempt still runs", r)
		}
		if runs := len(x.runs) + 1; runs-count(x.runs, (*run).isSpared) > 1+x.op.Retries {
			h.report(callRunsTooOften, x, "call %v with %d retries starts for the %s time", x,
				x.op.Retries, ordinal(runs))
		}
	default: // A task uses no retry if it dies together with others.
		counted := func(earlier *run) bool {
			return !earlier.isSpared() &&
				(earlier.finished != 0 || earlier.process.worker.isolated || earlier.process.end == withNode)
		}
		if runs := count(x.runs, counted) + 1; runs > 1+x.op.Retries+x.op.Speculative {
			h.report(taskRunsTooOften, x, "task %v with %d retries starts for the %s time", x,
				x.op.Retries, ordinal(runs))
		}
	}
}

func ordinal(n int) string {
	return []string{"second", "third", "fourth", "fifth", "sixth or a later"}[min(n-2, 4)]
}

func (h *history) checkIncarnation(r *run) {
	x := r.work
	if r.incarnation.isReplacement() {
		return
	}
	if old := x.liveIncarnation(); old != nil && !old.isStopping() {
		h.report(twoIncarnations, x, "%v starts while it still runs in %s", r, old.process.name)
	}
	// A drain uses no restart. Neither does a restart that the lost node may not have recorded.
	counted := func(in *incarnation) bool { return !in.process.node.draining && !in.process.node.isLost() }
	if count(x.incarnations, counted) > x.op.Retries || x.op.Retries == 0 && len(x.incarnations) > 0 {
		h.report(tooManyRestarts, x, "actor %v with %d restarts starts for the %s time", x, x.op.Retries,
			ordinal(len(x.incarnations)+1))
	}
	if x.op.Name == "" {
		return
	}
	for _, other := range h.named(x.op.Name) {
		if other != x && other.liveIncarnation() != nil && h.mustRun(other) && h.isHeld(other) {
			h.report(twoWithOneName, other, "%v starts with the name of %v, which still runs", r, other)
		}
	}
}

// isStopping reports whether the incarnation runs no more code. Its process has got SIGKILL, or it is idle in a shared
// worker that has been told to drop it.
func (in *incarnation) isStopping() bool {
	return in.process.killed || in.dismissed && !in.process.worker.isolated &&
		!slices.ContainsFunc(in.process.runs, func(r *run) bool { return r.incarnation == in && r.isRunning() })
}

// checkOrder checks the first start of a call in an incarnation. A call whose result is being reconstructed or whose
// error is retried has had its turn. A get-if-exists stands for no actor until it is answered, so its calls keep their
// order only among themselves until then.
func (h *history) checkOrder(r *run) {
	x, in := r.work, r.incarnation
	if all := in.actor.incarnations; in.dismissed && !in.isReplacement() && in != all[len(all)-1] {
		h.report(twoIncarnations, in.actor, "%v starts after the next incarnation of its actor", r)
	}
	if slices.Contains(in.started, x) || slices.ContainsFunc(x.runs, func(earlier *run) bool {
		return earlier.finished != 0 && x.op.Stored || earlier.hasRaised()
	}) {
		return
	}
	for _, other := range in.started {
		if other.parent.process == x.parent.process && (other.handle == x.handle || !x.unresolved) &&
			other.sequence > x.sequence && !in.actor.op.Concurrent {
			h.report(outOfOrder, x, "call %v starts after %v, which %s has made later", x, other, x.parent.process.name)
		}
	}
	in.started = append(in.started, x)
}

// checkStop checks that a node may stop an incarnation.
func (h *history) checkStop(in *incarnation) {
	x, p := in.actor, in.process
	if in.isReplacement() || p.end == crashed || p.end == withNode || p.node.isDown() || !h.mustRun(x) || !h.isHeld(x) {
		return
	}
	if !x.recorded && mayBeUnrecorded(h, x) || undoesAttempt(in) || givesWay(h, in) {
		return
	}
	// The actors of an unreachable cycle stop one after the other, and so do those that they hold.
	if x.op.Name == "" && !x.op.Detached && !h.reachable(needsNoHolder)[x] {
		return
	}
	if in.killed = x.kills > count(x.incarnations, func(old *incarnation) bool { return old.killed }); in.killed {
		return
	}
	if mayHaveLostHolds(h, x, p.node) {
		x.abandoned = "its holders could not renew their holds within two leases"
		return
	}
	symptom := heldActorStops
	if x.job.exited != 0 && !x.op.Detached {
		symptom = stopsWithDriver
	}
	h.report(symptom, x, "%v stops actor %v", p.node, x)
	x.broken = true
}

// mayHaveLostHolds reports whether an actor's owner has been down for two leases, and all holders are cut off from the
// host that has become its owner.
func mayHaveLostHolds(h *history, x *work, host *node) bool {
	down := x.owner().declaredDead
	return !x.op.Detached && down != 0 && h.clock.Now()-down >= 2*scenario.Lease &&
		!slices.ContainsFunc(h.processes, func(p *process) bool {
			return h.holds(p, x) && !h.cutOff(p.node, host, down)
		})
}

// mustRun reports whether nothing has happened that allows a node to stop a running actor.
func (h *history) mustRun(x *work) bool { return !x.broken && h.reasonToStop(x) == "" }

// needsNoHolder reports whether unfinished work must continue even if nobody holds it. That is all work but idle actors
// without a name.
func needsNoHolder(x *work) bool {
	return x.op.Kind != scenario.Actor || x.op.Name != "" || x.op.Detached || x.liveIncarnation() == nil ||
		slices.ContainsFunc(x.runs, (*run).isRunning)
}

// isHeld reports whether an actor is detached, or a process that will continue has its handle.
func (h *history) isHeld(x *work) bool {
	return x.op.Detached || slices.ContainsFunc(h.processes, func(p *process) bool { return h.holds(p, x) })
}

// holds reports whether a script or an actor in a process has a ref, and is not about to be stopped.
func (h *history) holds(p *process, x *work) bool {
	if p.exited != 0 || p.node.isDown() || p.objects[x.id.Object(0)] == nil {
		return false
	}
	has := func(vars variables) bool {
		for _, r := range vars {
			if r.work == x && r.held {
				return true
			}
		}
		return false
	}
	return slices.ContainsFunc(p.runs, func(r *run) bool {
		return (r.isRunning() && has(r.vars) ||
			r.incarnation != nil && r.incarnation.ended == 0 && has(r.incarnation.state)) && h.continues(r)
	})
}

// continues reports whether a script has to continue, so that the guarantees apply to it.
func (h *history) continues(r *run) bool {
	switch {
	case r.process.node.isDown() || r.process.killed:
		return false
	case r.incarnation != nil:
		return h.mustRun(r.incarnation.actor)
	case r.work != nil:
		return h.reasonToStop(r.work) == ""
	default:
		return true
	}
}

// checkError checks that the table of guarantees allows an error in place of the value of some work.
func (h *history) checkError(x *work, reader *run, e *mobulav1.ErrorValue) {
	h.event("%v gets an error for %v: %s", reader, x, describe(e))
	if !h.continues(reader) {
		return
	}
	if len(x.runs) > 0 && x.op.Items == 0 && e.GetExecution() == mobulav1.Execution_EXECUTION_NOT_EXECUTED {
		h.report(hasRun, x, "%v has run, and %v gets %s", x, reader, describe(e))
	}
	if reason := cmp.Or(h.allows(x, reader.process.node, e.GetKind()), reasonOfBudget(h, x, e)); reason != "" {
		h.counts["allowed error: "+reason]++
		return
	}
	symptom := valueIsLost
	switch x.op.Kind {
	case scenario.Call:
		symptom = callFails
	case scenario.Group:
		symptom = groupFails
	default:
	}
	h.report(symptom, x, "%v gets an error for %v: %s", reader, x, describe(e))
}

// checkStreamEnd is called when a stream has ended without an error.
func (h *history) checkStreamEnd(x *work, reader *run, items uint32) {
	if int(items) != x.op.Items && h.continues(reader) {
		h.report(streamGap, x, "%v gets the end of %v after %d of %d items", reader, x, items, x.op.Items)
	}
}

// checkFailedLookup checks that no actor has had the name from a moment before the lookup until now.
func (h *history) checkFailedLookup(name string, reader *run, asked time.Duration, e *mobulav1.ErrorValue) {
	h.event("%v does not find %q: %s", reader, name, describe(e))
	for _, x := range h.named(name) {
		checkKeptName(h, x, reader, asked, e)
		in := x.liveIncarnation()
		if in == nil || in.began > asked || !h.mustRun(x) || !h.isHeld(x) || !h.continues(reader) ||
			h.reasonToDie(x) != "" {
			continue
		}
		at, host := reader.process.node, in.process.node
		if e.GetKind() == mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE &&
			(h.disturbed(at, asked, h.clock.Now()) || h.partitioned(at, host) || host.isDown()) {
			continue
		}
		h.report(lookupFails, x, "%v does not find %v: %s", reader, x, describe(e))
	}
}

func actorRecord(v *state.View, x *work) *mobulav1.ActorRecord {
	record, err := v.Get(&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_ACTORS, Id: x.id[:]})
	must(err)
	return record.GetActor()
}

func isLive(r *mobulav1.ActorRecord) bool {
	return r != nil && r.GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_DEAD
}
