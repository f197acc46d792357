package simulator

import (
	"slices"

	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownertransfer"
	"github.com/mobula-dev/mobula/tests/simulator/network"
	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// recordedValueMax is the size of the largest value that gets a record of its own.
const recordedValueMax = 4 << 10

// objectRecords checks invariant 11, which says which tasks and objects the shards store.
func (w *world) objectRecords(fail failure) {
	h, view := w.history, w.servers.Stale()
	for _, x := range h.works {
		if x.op.Kind == scenario.Group || x.op.Kind == scenario.Actor || x.owner().isDown() || x.op.Items > 0 {
			continue
		}
		if recorded := hasLineageRecord(view, x); recorded && !h.isNamedElsewhere(x) {
			fail(needlessRecord, x, "%v has a record", x)
		} else if !recorded && h.needsRecord(x) {
			fail(recordIsMissing, x, "%v has no record, although another node than %v keeps it", x, x.owner())
		}
	}
}

// checkReturnedRefs checks the part of invariant 11 that holds at all times. data are the frames that a node writes to
// a peer.
func (w *world) checkReturnedRefs(n, peer *node, data []byte) {
	h, now := w.history, w.clock.Now()
	for frame := range network.Frames(data) {
		result, value := new(mobulav1.Result), new(mobulav1.Value)
		if kindOf(frame) != mobulav1.FrameKind_FRAME_KIND_RESULT ||
			result.UnmarshalVT(frame[wire.HeaderSize:]) != nil ||
			value.UnmarshalVT(result.GetValue()) != nil {
			continue
		}
		for ref := range slices.Chunk(value.GetRefs(), id.ObjectSize) {
			x := h.byID[id.Object(ref).Task()]
			if x == nil || x.owner() != n || peer != x.job.driver.node || !isRecordable(h, x) ||
				!isResultInJob(h, value, x.job) || x.job.exited != 0 || h.disturbed(n, x.at-2*commitTime, now) ||
				mayLackBudget(h, x) {
				continue
			}
			if !hasLineageRecord(w.servers.Stale(), x) {
				h.report(refBeforeRecord, x, "%v sends the ref of %v to %v", n, x, peer)
			}
		}
	}
}

// isResultInJob reports whether a value must travel on a link of a job. A call may have come from any job.
func isResultInJob(h *history, value *mobulav1.Value, j *job) bool {
	origin := decodeContents(value.GetMeta()).origin
	return len(h.jobs) == 1 || origin >= 0 && h.works[origin].op.Kind == scenario.Task && h.works[origin].job == j
}

// isRecordable reports whether some work gets a record as soon as a peer keeps its ref. That is a small put, or a task
// that can run again and names nothing else. A small result is left out, because it replaces the task's record.
func isRecordable(h *history, x *work) bool {
	if x.op.Kind == scenario.Put {
		return !x.op.Stored && x.op.Padding < recordedValueMax
	}
	return x.op.Kind == scenario.Task && x.op.Items == 0 && len(x.args)+len(x.passed) == 0 &&
		(x.op.Stored || !slices.ContainsFunc(x.runs, func(r *run) bool { return r.finished != 0 })) &&
		h.reasonToStop(x) == "" && !x.failed && x.op.Retries > 0 && h.lostAttempts(x) == 0
}

// checkStoredSpec is called when a constructor returns. A detached actor with restarts and without refs in its
// arguments is stored as soon as it is created.
func (w *world) checkStoredSpec(x *work) {
	h := w.history
	if !x.op.Detached || x.op.Retries == 0 || len(x.args)+len(x.passed)+len(x.checkpoints) > 0 || !isHealthy(h) ||
		!h.mustRun(x) || x.runs[0].began+commitTime > h.clock.Now() {
		return
	}
	for r := range w.records(mobulav1.Table_TABLE_KEYS) {
		if r.GetKey().GetNamespace() == keyspace.RestorableActors && r.GetKey().GetKey() == x.id.String() {
			return
		}
	}
	h.report(specIsMissing, x, "the constructor of %v returns", x)
}

// hasLineageRecord reports whether the shards have the first piece of the record that the creator of some work writes.
func hasLineageRecord(view *state.View, x *work) (found bool) {
	for key := range (ownertransfer.Key{Owner: x.owner().machine.id()}).Pieces(x.id.Object(0), []byte{0}) {
		record, err := view.Get(&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_LINEAGE, Id: key})
		must(err)
		found = record.GetLineage() != nil
	}
	return found
}

// isNamedElsewhere reports whether the ref of some work is in a value or in arguments, from where another node or a
// record may have got it.
func (h *history) isNamedElsewhere(x *work) bool {
	return slices.ContainsFunc(h.works, func(y *work) bool {
		return slices.Contains(y.contains, x) || slices.Contains(y.passed, x) || slices.Contains(y.args, x)
	})
}

// needsRecord reports whether another node keeps some work that can have a record, and that its job may need after the
// loss of its owner. A fault excuses a missing record only while it lasts.
func (h *history) needsRecord(x *work) bool {
	owner, j := x.owner(), x.parent.job
	hasSmallValue := !x.op.Stored && (x.delivered || h.isSafe(x))
	if !hasSmallValue && !isRecordable(h, x) || x.failed || h.reasonToStop(x) != "" ||
		j.hasEnded() && !h.hasDetachedActor(j) || owner == j.driver.node && !x.outlivesDriver || isCut(h) ||
		mayLackBudget(h, x) {
		return false
	}
	return slices.ContainsFunc(h.processes, func(p *process) bool {
		return p.node != owner && h.holds(p, x) && !hasRestored(h, p.node, x)
	})
}

// hasRestored reports whether a node has restarted a detached actor of a lost node, whose stored spec has the small
// value of some work. The node then has a value of its own, and does not hold the ref at its owner.
func hasRestored(h *history, n *node, x *work) bool {
	return !x.op.Stored && slices.ContainsFunc(h.works, func(a *work) bool {
		in := a.liveIncarnation()
		return a.op.Detached && slices.Contains(a.passed, x) && a.owner().isDown() && in != nil &&
			in.process.node == n &&
			len(a.incarnations) > 1
	})
}
