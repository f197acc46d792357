package checkpoints

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/durability"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

const (
	// smallStateMax is the most that a state may take in its record. Only a state with very many refs exceeds it.
	smallStateMax = 512 << 10
	// errorBytesMax is how much of a worker's error is kept.
	errorBytesMax = 4 << 10
	// flushTimeout is how long a node that shuts down waits for the commits of its checkpoints.
	flushTimeout = 5 * time.Second
)

// Committer receives the checkpoints of this node's workers, and commits them (committer_commit.go). It
// leaves out those that change nothing (committer_changes.go).
//
// Invariants:
//   - An actor has at most one incarnation here, which is its current one.
//   - A checkpoint counts only if it comes from the worker that runs that incarnation.
//   - With durable calls, kernel.ActorCheckpoint.Saved is a committed state.
//
// Flush runs without the lock.
type Committer struct {
	*kernel.Shared
	recorder *recorder.Recorder
	jobs     *kernel.JobTable
	overflow *objects.Overflow
	actors   *execution.ActorTable
	outcomes *outcomeKeeper
	sweeper  *answerSweeper

	byActor map[*kernel.Actor]*incarnation
	due     []*incarnation // those that may have something to do at the end of the event
}

func (cm *Committer) count() int { return len(cm.byActor) }

// of returns the incarnation of an actor, or nil.
func (cm *Committer) of(a *kernel.Actor) *incarnation { return cm.byActor[a] }

// all returns the incarnations in the order of their actors' ids.
func (cm *Committer) all() []*incarnation {
	return slices.SortedFunc(maps.Values(cm.byActor), func(a, b *incarnation) int {
		return bytes.Compare(a.actor.ID[:], b.actor.ID[:])
	})
}

// open adds the current incarnation of an actor. record is what the control plane has, or nil.
func (cm *Committer) open(a *kernel.Actor, record *mobulav1.CheckpointRecord) *incarnation {
	in := &incarnation{actor: a, number: a.Incarnation(), committed: record.GetState(), hasSpec: true}
	if a.HasDurableCalls() {
		in.machine = durability.NewDurable[*state, *outcome](in.number, record)
		in.hasSpec = record != nil || !cm.actors.IsRestorable(a)
	} else {
		in.machine = durability.New[*state, *outcome](in.number)
	}
	cm.byActor[a] = in
	if in.committed != nil && a.HasDurableCalls() && hasUsable(&a.Checkpoint) &&
		durability.Compare(in.committed.GetVersion(), a.Checkpoint.Version) == 0 {
		cm.noteLatest(in, a.Checkpoint.Saved)
	}
	cm.sweeper.watch(in)
	return in
}

// commits reports whether the checkpoints of an actor are committed. Otherwise nothing outlives this node.
func (cm *Committer) commits(a *kernel.Actor) bool {
	return a.HasDurableCalls() || kernel.KeepsDetached(cm.Shared) && a.IsRecorded()
}

// OnCheckpoint receives an actor's checkpoint from its worker.
func (cm *Committer) OnCheckpoint(s *kernel.Session, m *mobulav1.Checkpoint) error {
	aid, o, err := cm.actors.FindCheckpoint(s, m)
	a := cm.actors.Get(aid)
	if err != nil || a == nil || !a.Movable() || s.Worker == nil {
		return err
	}
	in := cm.byActor[a]
	switch {
	case m.GetReady():
		if in != nil && a.CreationTask().Executor() == &s.Worker.Executor {
			in.ready = true
		}
	case a.Executor() != &s.Worker.Executor: // The call has outlasted its incarnation.
	case a.HasDurableCalls():
		cm.receive(in, cm.reportOf(o, m))
	case o != nil && o.Value() != nil && !o.Value().Failed:
		if in == nil {
			in = cm.open(a, nil)
		}
		version := in.machine.NextVersion()
		if cm.actors.SaveCheckpoint(s, aid, o, version); cm.commits(a) && (in.refused || !cm.isLatest(in, o)) {
			cm.noteLatest(in, o)
			s := cm.newState(o, version)
			s.mayBeCommitted = true
			cm.drop(in.machine.Saved(s))
			cm.schedule(in)
		}
	}
	return nil
}

// recognize says what must happen to an attempt of a durable call.
func (*Committer) recognize(
	in *incarnation, t *kernel.Task, origin *mobulav1.CallOrigin,
) (durability.Verdict, *mobulav1.AnsweredCall) {
	return in.machine.Recognize(t.IDBytes(), origin, t.Attempt())
}

// repeated takes the outcome of a durable call that has not run.
func (cm *Committer) repeated(in *incarnation, o *outcome) {
	in.machine.Repeated(o)
	in.kept = append(in.kept, o.done.GetHandle())
	cm.schedule(in)
}

func tooLarge(size uint64) string {
	return fmt.Sprintf("the state has %d bytes, and the limit is %d MiB", size, kernel.CheckpointBytesMax>>20)
}

func (cm *Committer) newState(o *ownership.Object, version *mobulav1.CheckpointVersion) *state {
	cm.Dir.Retain(o)
	m := &mobulav1.CheckpointState{Version: version, Value: cm.overflow.Encoded(o)}
	if v := o.Value(); v.Stored {
		m.Size = v.Size
	}
	return &state{object: o, message: m}
}

// drop releases states, which may be nil.
func (cm *Committer) drop(states ...*state) {
	for _, s := range states {
		if s != nil {
			cm.Dir.Drop(s.object)
		}
	}
}

// OnStarted is called when a constructor has returned on this node. The state that it has restored may not be committed
// yet, or may have lost a copy.
func (cm *Committer) OnStarted(a *kernel.Actor) {
	if a.Checkpoint.Saved == nil || a.State() != lifecycle.Alive || !cm.commits(a) {
		return
	}
	in := cm.byActor[a]
	if in == nil {
		in = cm.open(a, nil)
	}
	if in.committed == nil || durability.Compare(in.committed.GetVersion(), a.Checkpoint.Version) != 0 {
		cm.saveAgain(in)
	} else {
		cm.checkCopies(in)
	}
}

// OnNodesChanged is called when a node has joined, is drained or has died.
func (cm *Committer) OnNodesChanged() {
	for _, in := range cm.all() {
		cm.checkCopies(in)
	}
}

// checkCopies commits a large state again if it has no copy on another live node.
func (cm *Committer) checkCopies(in *incarnation) {
	if len(in.committed.GetDigest()) > 0 && cm.Cluster.Checkpoints.NeedsCopy(in.committed) {
		cm.saveAgain(in)
	}
}

// saveAgain has the latest checkpoint committed under a new version, unless a later one is on its way.
func (cm *Committer) saveAgain(in *incarnation) {
	o := in.actor.Checkpoint.Saved
	if in.ended || in.actor.State() != lifecycle.Alive || in.machine.HasUncommitted() || in.machine.HasStaged() ||
		o == nil || o.Value() == nil || o.Value().Failed {
		return
	}
	in.machine.SavedAgain(cm.newState(o, in.machine.NextVersion()))
	cm.schedule(in)
}

// schedule has an incarnation looked at when the event ends, so that the calls of one event share a commit.
func (cm *Committer) schedule(in *incarnation) {
	if in.machine.Broken() && !in.ended {
		in.actor.ExpectRollBack()
	}
	if in.noteSafety(); !in.due {
		in.due, cm.due = true, append(cm.due, in)
	}
}

// Advance begins the commits that are due, and restarts the actors that have lost a state. It is called when the other
// effects of an event have been applied, and reports whether it may have caused more.
func (cm *Committer) Advance() bool {
	due := cm.due
	if len(due) == 0 {
		return false
	}
	cm.due = nil
	for _, in := range due {
		in.due = false
		switch cm.sendLaterCalls(in); {
		case in.ended, in.silent:
		case in.machine.MustRollBack():
			cm.rollBack(in)
		case in.machine.Due() && in.pause == nil:
			cm.begin(in)
		}
	}
	return true
}

// sendLaterCalls lets the calls go on that have waited behind an attempt which is not undone.
func (cm *Committer) sendLaterCalls(in *incarnation) {
	kept := in.kept
	in.kept = nil
	for _, handle := range kept {
		cm.Lifecycle.Routing().AttemptKept(&in.actor.Actor, handle, cm.Loop.Now())
		cm.Loop.ApplyLifecycleEffects()
	}
}

// rollBack ends the calls whose state is lost or undone, and restarts their actor from its committed state.
func (cm *Committer) rollBack(in *incarnation) {
	a := in.actor
	why := cmp.Or(in.commitError, "its checkpoint is lost")
	cause := rollBackCause(a, why)
	rejected, undone := in.machine.RollBack()
	for _, o := range rejected {
		cm.outcomes.reject(o, notSavedError(a, why))
	}
	for _, o := range undone {
		cause = undoCause(a, o.method)
		cm.outcomes.release(o)
	}
	if !in.ended {
		cm.Lifecycle.KillActor(&a.Actor, cause, true, cm.Loop.Now())
		cm.Loop.ApplyLifecycleEffects()
	}
}

// end removes the incarnation of an actor. A small state that has waited for its turn is committed at once, because the
// control plane refuses it once the restart is recorded.
func (cm *Committer) end(a *kernel.Actor) {
	in := cm.byActor[a]
	if in == nil {
		return
	}
	delete(cm.byActor, a)
	a.Checkpoint.NoteSafety(kernel.CheckpointCommitted)
	in.ended = true
	in.endPause()
	in.signalFlush()
	waiting, staged, unanswered := in.machine.End()
	if waiting != nil && !waiting.isLarge() && !a.HasDurableCalls() &&
		(a.State() != lifecycle.Dead || cm.Loop.Closing()) && cm.describe(waiting) == nil {
		cm.recorder.Record(commitCommand(a,
			&mobulav1.CommitCheckpoint{Version: in.machine.NextVersion(), State: waiting.message}), nil)
	}
	cm.drop(waiting, staged)
	for _, o := range append(unanswered, cm.dropReports(in)...) {
		cm.outcomes.release(o) // The call has been taken from its worker, so this only discards the outcome.
	}
}

// Flush waits briefly until the checkpoints that the actors have saved so far are committed. It is called before the
// node closes, while other nodes can still copy them.
func (cm *Committer) Flush() {
	var waits []chan struct{}
	cm.Loop.Locked(func() {
		if cm.Loop.Closing() || !cm.recorder.Available() || cm.Lease.IsOverAt(cm.Loop.Now()) {
			return
		}
		for _, in := range cm.all() {
			if in.machine.HasUncommitted() && !in.actor.HasDurableCalls() && in.flushed == nil {
				waits = append(waits, in.beginFlush())
				cm.schedule(in)
			}
		}
	})
	if len(waits) == 0 {
		return
	}
	limit := time.NewTimer(flushTimeout)
	defer limit.Stop()
	for _, flushed := range waits {
		select {
		case <-flushed:
		case <-limit.C:
			return
		}
	}
}
