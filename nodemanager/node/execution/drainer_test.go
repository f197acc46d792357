package execution_test

import (
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestADrainSucceedsIfTheNodeClosesBeforeTheControlPlaneAnswers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		if err := w.N.Recorder.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		defer w.Control.Hold()()
		outcome := make(chan error, 1)
		go func() {
			_, err := w.N.Drainer.Drain(t.Context(), "a test")
			outcome <- err
		}()
		wait.UntilMet(t, func() (why string) {
			w.Locked(func(n *nodetest.Node) {
				if r := n.Recorder; r.Committed() == r.Queued() || r.Last() != nil {
					why = "it has not asked the control plane"
				}
			})
			return why
		})
		w.Locked(func(n *nodetest.Node) { n.Drainer.Begin("a test") }) // as the control plane's effect does
		<-w.N.Drainer.Checked()
		if err := w.N.Close(); err != nil {
			t.Fatal(err)
		}
		if err := <-outcome; err != nil {
			t.Errorf("the node has left, and the drain says: %v", err)
		}
	})
}

// checkDrain runs one check of a drain during which peers need that many values, and reports whether the node may
// leave.
func checkDrain(w *nodetest.World, values int) (may bool) {
	w.Locked(func(n *nodetest.Node) {
		n.Jobs.BeginDrain("a test")
		may = n.Drainer.MayLeave(values, 0)
	})
	return may
}

func TestAConfirmationOfAnEarlierPauseDoesNotCompleteADrain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, w := nodetest.OpenTwo(t)
		p := w.DialedBy()
		nodetest.Expect[*mobulav1.Welcome](p)
		var rounds []uint32
		for _, values := range []int{0, 1, 0} {
			checkDrain(w, values)
			rounds = append(rounds, nodetest.Expect[*mobulav1.Vacancy](p).GetDrainRound())
		}
		leavesAfter := func(round uint32) bool {
			p.Send(&mobulav1.Vacancy{Draining: mobulav1.Draining_DRAINING_QUIET, DrainRound: round})
			p.Silence()
			// No repeated notice may break the silence.
			w.Locked(func(n *nodetest.Node) { n.Drainer.StopRepeating() })
			return checkDrain(w, 0)
		}
		if leavesAfter(rounds[0]) {
			t.Error("the node leaves although its peer may have sent more calls")
		}
		if leavesAfter(rounds[2]) {
			t.Error("the node leaves although its peer may not have the last results")
		}
		if !leavesAfter(nodetest.Expect[*mobulav1.Vacancy](p).GetDrainRound()) {
			t.Error("the node stays although its peer has confirmed the current pause")
		}
	})
}

func TestALinkThatOpensAsTheNodeLeavesIsToldToPauseCalls(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, w := nodetest.OpenTwo(t)
		if !checkDrain(w, 0) {
			t.Fatal("an idle node may not leave")
		}
		p := w.DialedBy(func(h *mobulav1.Hello) { h.Reconnects = true })
		nodetest.Expect[*mobulav1.Welcome](p)
		if got := nodetest.Expect[*mobulav1.Vacancy](p).GetDraining(); got != mobulav1.Draining_DRAINING_LAST {
			t.Errorf("the first notice is %v", got)
		}
	})
}
