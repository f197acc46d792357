package service

import (
	"math"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestADrainSucceedsIfTheNodeClosesBeforeTheControlPlaneAnswers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		if err := w.n.recorder.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		defer w.control.hold()()
		outcome := make(chan error, 1)
		go func() {
			_, err := w.n.drainer.drain(t.Context(), "a test")
			outcome <- err
		}()
		wait.UntilMet(t, func() (why string) {
			w.locked(func(n *Node) {
				if r := n.recorder; r.Committed() == r.Queued() || r.Last() != nil {
					why = "it has not asked the control plane"
				}
			})
			return why
		})
		w.locked(func(n *Node) { n.drainer.begin("a test") }) // as the control plane's effect does
		<-w.n.drainer.progress.checked
		if err := w.n.Close(); err != nil {
			t.Fatal(err)
		}
		if err := <-outcome; err != nil {
			t.Errorf("the node has left, and the drain says: %v", err)
		}
	})
}

// checkDrain runs one check of a drain during which peers need that many values, and reports whether the node may
// leave.
func (w *world) checkDrain(values int) (may bool) {
	w.locked(func(n *Node) {
		n.drainer.reason = "a test"
		may = n.drainer.mayLeave(values, 0)
	})
	return may
}

func TestAConfirmationOfAnEarlierPauseDoesNotCompleteADrain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, w := openTwo(t)
		p := w.dialedBy()
		expect[*mobulav1.Welcome](p)
		var rounds []uint32
		for _, values := range []int{0, 1, 0} {
			w.checkDrain(values)
			rounds = append(rounds, expect[*mobulav1.Vacancy](p).GetDrainRound())
		}
		leavesAfter := func(round uint32) bool {
			p.send(&mobulav1.Vacancy{Draining: mobulav1.Draining_DRAINING_QUIET, DrainRound: round})
			p.silence()
			// No repeated notice may break the silence.
			w.locked(func(n *Node) { n.drainer.progress.announced = math.MaxInt64 })
			return w.checkDrain(0)
		}
		if leavesAfter(rounds[0]) {
			t.Error("the node leaves although its peer may have sent more calls")
		}
		if leavesAfter(rounds[2]) {
			t.Error("the node leaves although its peer may not have the last results")
		}
		if !leavesAfter(expect[*mobulav1.Vacancy](p).GetDrainRound()) {
			t.Error("the node stays although its peer has confirmed the current pause")
		}
	})
}

func TestALinkThatOpensAsTheNodeLeavesIsToldToPauseCalls(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, w := openTwo(t)
		if !w.checkDrain(0) {
			t.Fatal("an idle node may not leave")
		}
		p := w.dialedBy(func(h *mobulav1.Hello) { h.Reconnects = true })
		expect[*mobulav1.Welcome](p)
		if got := expect[*mobulav1.Vacancy](p).GetDraining(); got != mobulav1.Draining_DRAINING_LAST {
			t.Errorf("the first notice is %v", got)
		}
	})
}
