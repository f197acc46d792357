package forward_test

import (
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

func TestAnotherJobKillsAnActorOnlyThroughAHandle(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, wk, made := nodetest.ActorWorld(t)
		other := w.Driver()
		other.Send(&mobulav1.KillActor{ActorId: made.TaskId, NoRestart: true})
		if warning := strings.Join(nodetest.Expect[*mobulav1.Notice](other).GetLines(), " "); !strings.Contains(warning,
			"was not killed") {
			t.Errorf("the warning is %q", warning)
		}
		method := d.Template(nodetest.AMethod)
		d.ExpectCallRuns(d.Submit(method, nodetest.On(made)), wk)
		other.Send(&mobulav1.KillActor{ActorId: made.TaskId, NoRestart: true, FromHandle: true})
		nodetest.Expect[*mobulav1.ActorGone](wk)
		if e := d.Failure(d.Submit(method, nodetest.On(made)),
			nodetest.Died); e.GetReason() != mobulav1.ErrorReason_ERROR_REASON_ACTOR_KILLED {
			t.Errorf("the call fails with %v", e)
		}
	})
}
