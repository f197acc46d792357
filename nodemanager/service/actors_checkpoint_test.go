package service

import (
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// saves makes a worker save a checkpoint of an actor.
func (p *peer) saves(actor call, state string) {
	p.t.Helper()
	o := p.put(value(state))
	p.send(&mobulav1.Checkpoint{ActorId: actor.id[:], ObjectId: o[:]})
	p.release(o)
	p.silence()
}

// resumes creates an actor on a worker and returns the checkpoint that the worker was given.
func (p *peer) resumes(actor call) string {
	p.t.Helper()
	e := p.executes(actor)
	p.done(e, "made")
	if e.GetCheckpoint() == nil {
		return ""
	}
	return text(e.GetCheckpoint().GetValue())
}

func TestAnActorResumesFromItsLastCheckpoint(t *testing.T) {
	t.Parallel()
	here, there := openTwo(t, onlyThere)
	d := here.driver()
	actor := d.submit(d.template(anActor, options(farActor), restarts(3)))
	far := there.worker()
	if got := far.resumes(actor); got != "" {
		t.Errorf("its first process gets %q", got)
	}
	d.result(actor, 0)
	far.saves(actor, "one")
	far.saves(actor, "two")
	far.crash()
	far = there.worker()
	if got := far.resumes(actor); got != "two" {
		t.Errorf("after a crash it gets %q", got)
	}
	far.saves(actor, "three")
	wait.UntilMet(t, func() string {
		here.n.loop.mu.Lock()
		defer here.n.loop.mu.Unlock()
		if o := here.n.actors.byID[actor.id].checkpoint.saved; o == nil || text(o.Value().Encoded) != "three" {
			return "the state has not come to the node that had the actor made"
		}
		return ""
	})
	there.loseJobs()
	here.alone()
	far = there.worker()
	if got := far.resumes(actor); got != "three" {
		t.Errorf("after the loss of its node it gets %q", got)
	}
	far.crash()
	if got := there.worker().resumes(actor); got != "three" {
		t.Errorf("after a crash that follows it gets %q", got)
	}
	d.goodbye()
	here.quiescent()
	there.quiescent()
}
