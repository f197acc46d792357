package execution_test

import (
	"testing"

	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestAnActorResumesFromItsLastCheckpoint(t *testing.T) {
	t.Parallel()
	here, there := nodetest.OpenTwo(t, nodetest.OnlyThere)
	d := here.Driver()
	actor := d.Submit(d.Template(nodetest.AnActor, nodetest.Options(nodetest.FarActor), nodetest.Restarts(3)))
	far := there.Worker()
	if got := far.Resumes(actor); got != "" {
		t.Errorf("its first process gets %q", got)
	}
	d.Result(actor, 0)
	far.Saves(actor, "one")
	far.Saves(actor, "two")
	far.Crash()
	far = there.Worker()
	if got := far.Resumes(actor); got != "two" {
		t.Errorf("after a crash it gets %q", got)
	}
	far.Saves(actor, "three")
	wait.UntilMet(t, func() string {
		here.N.Loop.Lock()
		defer here.N.Loop.Unlock()
		if o := here.N.Actors.Get(actor.ID).Checkpoint.Saved; o == nil || nodetest.Text(o.Value().Encoded) != "three" {
			return "the state has not come to the node that had the actor made"
		}
		return ""
	})
	there.LoseJobs()
	here.Alone()
	far = there.Worker()
	if got := far.Resumes(actor); got != "three" {
		t.Errorf("after the loss of its node it gets %q", got)
	}
	far.Crash()
	if got := there.Worker().Resumes(actor); got != "three" {
		t.Errorf("after a crash that follows it gets %q", got)
	}
	d.Goodbye()
	here.Quiescent()
	there.Quiescent()
}
