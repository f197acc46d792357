package service

import (
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

func TestAnotherJobKillsAnActorOnlyThroughAHandle(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, wk, made := actorWorld(t)
		other := w.driver()
		other.send(&mobulav1.KillActor{ActorId: made.TaskId, NoRestart: true})
		if warning := strings.Join(expect[*mobulav1.Notice](other).GetLines(), " "); !strings.Contains(warning,
			"was not killed") {
			t.Errorf("the warning is %q", warning)
		}
		method := d.template(aMethod)
		d.expectCallRuns(d.submit(method, on(made)), wk)
		other.send(&mobulav1.KillActor{ActorId: made.TaskId, NoRestart: true, FromHandle: true})
		expect[*mobulav1.ActorGone](wk)
		if e := d.failure(d.submit(method, on(made)),
			died); e.GetReason() != mobulav1.ErrorReason_ERROR_REASON_ACTOR_KILLED {
			t.Errorf("the call fails with %v", e)
		}
	})
}
