package checkpoints_test

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

// largeState returns a state that is in the object store. Only its last byte differs from other such states.
func largeState(last byte) []byte { return append(bytes.Repeat([]byte{1}, 300<<10), last) }

// put stores a large state, and returns the frames that save it.
func (r *rig) put(state []byte) []nodetest.Message {
	r.t.Helper()
	o := r.worker.Put(r.worker.Write(state))
	return []nodetest.Message{
		&mobulav1.Checkpoint{ActorId: r.actor.ID[:], ObjectId: o[:]}, &mobulav1.Release{ObjectIds: o[:]},
	}
}

// runLarge runs a call for each state. The worker reports all of them at once.
func (r *rig) runLarge(states ...[]byte) {
	r.t.Helper()
	r.worker.Ignore(mobulav1.FrameKind_FRAME_KIND_FREED)
	var calls []nodetest.Call
	var frames []nodetest.Message
	for _, state := range states {
		calls = append(calls, r.call())
		e := r.worker.Executes(calls[len(calls)-1])
		frames = append(append(frames, r.put(state)...),
			&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Value("done")}})
	}
	r.worker.Send(frames...)
	r.driver.Results(calls...)
}

// restartLarge crashes the worker, and starts the next one with a large state.
func (r *rig) restartLarge() {
	r.t.Helper()
	r.worker.Crash()
	r.worker = r.world.Worker()
	r.worker.Ignore(mobulav1.FrameKind_FRAME_KIND_SEGMENT)
	e := r.worker.Executes(r.actor)
	r.worker.Send(&mobulav1.Checkpoint{ActorId: r.actor.ID[:], Ready: true})
	r.worker.Done(e, "made")
}

func (r *rig) wantStatesWritten(want int) {
	r.t.Helper()
	if got := r.statesWritten(); got != want {
		r.t.Fatalf("%d states were written, want %d", got, want)
	}
}

func TestACallThatChangesNothingWritesNoLargeState(t *testing.T) {
	t.Parallel()
	withRig(t, func(r *rig) {
		r.runLarge(largeState(1))
		r.runLarge(largeState(1), largeState(1))
		r.wantStatesWritten(1)
		r.runLarge(largeState(1), largeState(2), largeState(2))
		r.wantStatesWritten(2)
		r.restartLarge()
		r.runLarge(largeState(2))
		r.wantStatesWritten(2)
		r.runLarge(largeState(1))
		r.wantStatesWritten(3)
	})
}

func TestAnActorWithoutDurableCallsWritesALargeStateOnlyIfItHasChanged(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, func(c *kernel.Config) { c.Persistent = true })
		r := &rig{t: t, world: w, driver: w.Driver()}
		r.actor = r.driver.Submit(r.driver.Template(nodetest.AnActor, nodetest.Restarts(-1)))
		r.method, r.worker = r.driver.Template(nodetest.AMethod), w.Worker()
		r.worker.Resumes(r.actor)
		r.driver.Result(r.actor, 0)
		for _, step := range []struct {
			last    byte
			written int
		}{{1, 1}, {1, 1}, {2, 2}, {2, 2}} {
			r.runLarge(largeState(step.last))
			time.Sleep(time.Second)
			r.wantStatesWritten(step.written)
		}
	})
}

func TestReadsWorkInAFullTableAlsoAfterARestart(t *testing.T) {
	t.Parallel()
	withRig(t, func(r *rig) {
		r.complete("one")
		r.world.Control.Locked(func() { r.world.Control.CheckpointsFull = true })
		c := r.call()
		r.run(c, "one")
		if got := r.driver.Warning(); !strings.Contains(got, "table of checkpoints is nearly full") {
			r.t.Errorf("the warning is %q", got)
		}
		r.wantResult(c, "one")
		r.worker.Crash()
		r.start("one")
		r.complete("one")
		r.wantStatesWritten(1)
		r.world.Locked(func(n *nodetest.Node) {
			if got := n.Jobs.CheckpointTablePercent(); got != 100 {
				r.t.Errorf("the node reports %d per cent", got)
			}
		})
	})
}

func TestAReadIsNotRunAgainBehindALaterChange(t *testing.T) {
	t.Parallel()
	withRig(t, func(r *rig) {
		r.complete("one")
		release := r.world.Control.HoldCommands()
		read, write := r.call(), r.call()
		first, second := r.worker.Executes(read), r.worker.Executes(write)
		state := r.worker.Put(nodetest.Value("two"))
		r.worker.Send(&mobulav1.Done{Handle: first.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Value("one")}},
			&mobulav1.Checkpoint{ActorId: r.actor.ID[:], ObjectId: state[:]},
			&mobulav1.Done{Handle: second.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Value("two")}})
		r.worker.Silence()
		r.worker.Crash()
		release()
		r.start("two")
		if got := r.driver.Results(read, write); got[read.GetSequence()] != "one" {
			r.t.Errorf("the results are %v", got)
		}
	})
}
