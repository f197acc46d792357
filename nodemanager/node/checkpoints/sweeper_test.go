package checkpoints_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

// wantAnswers lets some sweeps pass, and checks what the record has.
func (r *rig) wantAnswers(callers, answers int) {
	r.t.Helper()
	time.Sleep(90 * time.Second)
	got, count := r.record().GetCallers(), 0
	for _, c := range got {
		count += len(c.GetCalls())
	}
	if len(got) != callers || count != answers {
		r.t.Fatalf("the record has %d callers and %d answers, want %d and %d", len(got), count, callers, answers)
	}
}

func TestALargeAnswerIsDroppedOnceItsSilentCallerHasIt(t *testing.T) {
	t.Parallel()
	withCallerOnEachNode(t, func(r *rig) {
		r.complete(strings.Repeat("x", 10<<10))
		r.wantAnswers(1, 0)
	})
}

func TestAnAnswerStaysWhileItsCallerMayRetry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenBoth(t)
		r, state := newRig(t, here, there, nodetest.Options(nodetest.FarActor)), strings.Repeat("x", 10<<10)
		release := there.Control.HoldCommands()
		c := r.call()
		r.run(c, state)
		time.Sleep(4500 * time.Millisecond) // The caller's node is asked meanwhile.
		release()
		r.wantResult(c, state)
		if commits := there.Control.Sent(func(c *mobulav1.Command) bool {
			return c.GetCommitCheckpoint() != nil
		}); len(commits) != 1 {
			t.Errorf("the commits are %v", commits)
		}
	})
}

func TestTheAnswersOfAProcessThatHasExitedAreDeleted(t *testing.T) {
	t.Parallel()
	withRig(t, func(r *rig) {
		other := r.world.Driver()
		c := other.Submit(other.Template(nodetest.AMethod, nodetest.CallRetries(-1)), nodetest.On(r.actor))
		r.run(c, "one")
		other.Result(c, 0)
		r.wantAnswers(1, 1)
		r.worker.Crash()
		r.start("one")
		other.Goodbye()
		r.wantAnswers(0, 0)
	})
}

func TestTheAnswersOfADeadNodeAreDeleted(t *testing.T) {
	t.Parallel()
	withRig(t, func(r *rig) {
		r.complete("one")
		alive, dead := id.Node{8}, id.Node{9}
		r.world.Knows(alive)
		r.world.Control.Locked(func() {
			record := r.world.Control.Checkpoints[string(r.actor.ID[:])]
			record.Callers = nil
			for i, place := range []*mobulav1.CallerPlace{
				{NodeId: alive[:], Epoch: 1}, {NodeId: alive[:], Epoch: 0}, {NodeId: dead[:], Epoch: 1},
			} {
				record.Callers = append(record.Callers,
					&mobulav1.CallerRecord{Caller: uint64(i), Place: place, Calls: []*mobulav1.AnsweredCall{{}}})
			}
		})
		r.worker.Crash()
		r.start("one")
		if r.wantAnswers(1, 1); r.record().GetCallers()[0].GetCaller() != 0 {
			r.t.Errorf("a node that does not answer has lost its answers: %v", r.record())
		}
	})
}
