package simulator

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// restCheck is an invariant that must hold some time after the last fault. It calls fail for each thing that is not yet
// as it should be.
type restCheck func(fail failure)

type failure func(symptom Symptom, x *work, format string, args ...any)

// checkAtRest waits until some invariants hold together, and reports those that do not hold in time.
func (w *world) checkAtRest(limit time.Duration, checks ...restCheck) {
	h := w.history
	if w.await(limit, func() bool {
		holds := true
		for _, check := range checks {
			check(func(symptom Symptom, x *work, _ string, _ ...any) { holds = holds && h.hasReported(symptom, x) })
		}
		return holds
	}) {
		return
	}
	for _, check := range checks {
		check(h.report)
	}
}

// hangs finds the gets and the queries without an answer. If a script waits for another script that waits, only the
// last one is at fault.
func (w *world) hangs(fail failure) {
	var waiting []*run
	for _, p := range w.history.processes {
		waiting = append(waiting, filter(p.runs, func(r *run) bool { return r.isRunning() && r.waiting != nil })...)
	}
	var isBehind func(x *work) bool
	isBehind = func(x *work) bool {
		return x != nil && (slices.ContainsFunc(waiting, func(r *run) bool { return r.work == x }) ||
			len(x.runs) == 0 && slices.ContainsFunc(x.args, isBehind))
	}
	if first := filter(waiting, func(r *run) bool { return !isBehind(r.waiting.work) }); len(first) > 0 {
		waiting = first
	}
	for _, r := range waiting {
		fail(hang, r.waiting.work, "%v has waited since %v in %v", r, r.waiting.since, r.waiting.op)
	}
}

// servesDetachedActor reports whether a task that ran again after its driver's exit has created some work, and a
// detached actor can reach that work.
func servesDetachedActor(h *history, x *work) bool {
	return x.parent.work != nil && x.parent.began > x.job.exited && len(x.parent.work.runs) > 1 &&
		h.reachable(func(root *work) bool { return root.op.Detached })[x]
}

// survivors finds the work that should have stopped with its driver.
func (w *world) survivors(fail failure) {
	for _, x := range w.history.works {
		if x.job.exited == 0 || x.outlivesDriver || x.op.Kind == scenario.Call || servesDetachedActor(w.history, x) {
			continue
		}
		if in := x.liveIncarnation(); in != nil {
			fail(survivesDriver, x, "actor %v still runs in %s", x, in.process.name)
		} else if i := slices.IndexFunc(x.runs, (*run).isRunning); i >= 0 {
			fail(survivesDriver, x, "%v still runs", x.runs[i])
		}
	}
}

// staleRecords compares the records of actors with the incarnations that run.
func (w *world) staleRecords(fail failure) {
	view := w.servers.Stale()
	for _, x := range w.history.works {
		if x.op.Kind != scenario.Actor || x.broken {
			continue
		}
		in, record := x.liveIncarnation(), actorRecord(view, x)
		alive := record.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_ALIVE
		if in != nil && (!alive || !proto.Equal(record.GetNode(), in.process.node.ref)) {
			fail(wrongRecord, x, "%v runs in %s, and its record says %v on %x", x, in.process.name, record.GetStatus(),
				record.GetNode().GetNodeId())
		} else if in == nil && (alive || isLive(record) && !mayStartAgain(x, record)) {
			fail(wrongRecord, x, "%v does not run, and its record says %v on %x", x, record.GetStatus(),
				record.GetNode().GetNodeId())
		}
	}
}

// mayStartAgain reports whether an actor that does not run may still wait for a start. One that has run before needs a
// restart for that, which its record must show.
func mayStartAgain(x *work, record *mobulav1.ActorRecord) bool {
	killed := x.stoppedOn != nil && !x.stoppedOn.isDown()
	return !killed && (len(x.incarnations) == 0 ||
		x.op.Retries != 0 && record.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_RESTARTING)
}

// leftovers finds what the nodes and the control plane still have after all jobs.
func (w *world) leftovers(fail failure) {
	h, view := w.history, w.servers.Stale()
	for _, x := range h.works {
		if in := x.liveIncarnation(); in != nil && x.op.Detached {
			if x.stopped != 0 { // Otherwise the lookup has failed, which is judged by itself.
				fail(survivesKill, x, "actor %v still runs in %s", x, in.process.name)
			}
			return // Its job remains with it.
		}
	}
	var left []string
	for _, m := range w.machines {
		if n := m.node; n.exited == 0 {
			if text := n.manager.Leftovers(); text != "" {
				left = append(left, fmt.Sprintf("%v: %s.", n, text))
			}
			for e := range view.Effects(n.ref.GetNodeId(), 0) {
				fail(leftInRecords, nil, "%v has not acknowledged its effect %s", n, variantName(e.GetKind()))
			}
		}
	}
	if len(left) > 0 {
		text := strings.Join(left, " ")
		named := filter(h.works, func(x *work) bool { return strings.Contains(text, x.id.String()) })
		fail(leftOnNode, append(named, nil)[0], "%s", text)
		return // The records of what is left on a node are no further violation.
	}
	for r := range w.records(mobulav1.Table_TABLE_JOBS) {
		if r.GetJob().GetStatus() == mobulav1.JobStatus_JOB_STATUS_RUNNING {
			fail(leftInRecords, nil, "job %x is recorded as running", r.GetJob().GetJobId())
		}
	}
	for r := range w.records(mobulav1.Table_TABLE_ACTORS) {
		if a := r.GetActor(); isLive(a) {
			fail(leftInRecords, h.byID[id.Task(a.GetActorId())], "actor %x is recorded as %v",
				a.GetActorId(), a.GetStatus())
		}
	}
	for r := range w.records(mobulav1.Table_TABLE_GROUPS) {
		if g := r.GetGroup(); !g.GetRemoved() {
			fail(leftInRecords, h.byID[id.Task(g.GetGroupId())],
				"the placement group %x is not recorded as removed", g.GetGroupId())
		}
	}
	for r := range w.records(mobulav1.Table_TABLE_LINEAGE) {
		fail(leftInRecords, h.byID[id.Task(r.GetLineage().GetTaskId())], "%x has a lineage record",
			r.GetLineage().GetTaskId())
	}
	for r := range w.records(mobulav1.Table_TABLE_CHECKPOINTS) {
		actor := r.GetCheckpoint().GetActorId()
		fail(leftInRecords, h.byID[id.Task(actor)], "actor %x has a checkpoint", actor)
	}
	for r := range w.records(mobulav1.Table_TABLE_KEYS) {
		task, _ := id.Parse[id.Task](r.GetKey().GetKey()) // Not every key names some work.
		fail(leftInRecords, h.byID[task], "the key %s is left in %s", r.GetKey().GetKey(), r.GetKey().GetNamespace())
	}
}

func (w *world) records(table mobulav1.Table) iter.Seq[*mobulav1.Record] {
	records, err := w.servers.Stale().Records(&mobulav1.RecordKey{Table: table})
	must(err)
	return records
}
