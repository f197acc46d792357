package service

import (
	"testing"

	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestADrainSucceedsIfTheNodeClosesBeforeTheControlPlaneAnswers(t *testing.T) {
	t.Parallel()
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
}
