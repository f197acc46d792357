package recovery_test

import (
	"testing"
	"testing/synctest"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

func TestANodeThatIsDeclaredDeadIsLostEvenIfItsConnectionStaysOpen(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t)
		d := here.Driver()
		f := d.Template(nodetest.AFunction)
		first := d.Submit(f)
		near := here.Worker()
		running := near.Executes(first)
		second := d.Submit(f)
		there.Worker().Executes(second) // The worker never answers.
		here.Knows()
		here.Control.Deaths <- id.Node{2}
		here.Alone()
		near.Done(running, "first")
		if e := near.Executes(second); e.GetAttempt() != 2 {
			t.Errorf("the task runs again as attempt %d", e.GetAttempt())
		}
	})
}
