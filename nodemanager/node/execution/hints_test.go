package execution_test

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/pure/errorreason"
)

type templateChanges = []func(*mobulav1.Template)

func TestALostResultOfACallThatIsNotReconstructedSaysWhy(t *testing.T) {
	t.Parallel()
	always, named := nodetest.CallRetries(-1), nodetest.Options(func(o *mobulav1.Options) { o.Name = "keeper" })
	drop := func(d *nodetest.Peer, actor nodetest.Call) { d.Release(actor.Object(0)) }
	kill := func(d *nodetest.Peer, actor nodetest.Call) {
		d.Send(&mobulav1.KillActor{ActorId: actor.ID[:], NoRestart: true})
	}
	for name, c := range map[string]struct {
		actor  templateChanges
		before func(d *nodetest.Peer, actor nodetest.Call)
		hint   string
	}{
		"it runs once":                        {templateChanges{nodetest.Restarts(1)}, nil, "; set max_task_retries to repeat"},
		"it runs once, and so does its actor": {nil, nil, "; set max_task_retries and the actor's max_restarts"},
		"its actor has no restarts":           {templateChanges{always}, nil, "; set max_restarts to restart"},
		"its dropped actor has no restarts":   {templateChanges{always}, drop, "; set max_restarts to restart"},
		"its dropped actor has a name": {
			templateChanges{always, named, nodetest.Restarts(1)}, drop, "has no handle to its actor; keep a handle",
		},
		"its named actor lacks both": {
			templateChanges{always, named}, drop, "; set max_restarts, and keep a handle",
		},
		"its actor was killed": {templateChanges{always, nodetest.Restarts(1)}, kill, "was killed or has exited"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				here, there := nodetest.OpenTwo(t, nodetest.OnlyThere)
				d := here.Driver()
				actor, calls := nodetest.Keeping(t, d, there, c.actor, nil)
				if c.before != nil {
					c.before(d, actor)
					d.Silence()
				}
				there.Lose()
				here.Alone()
				d.Get(calls[0].Object(0))
				r := nodetest.Expect[*mobulav1.Result](d)
				if e := errorvalue.Decode(r.GetValue()); e.GetKind() != mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST ||
					!strings.Contains(e.GetHint(), c.hint) {
					t.Errorf("%v", e)
				}
				d.Goodbye()
				here.Quiescent()
				there.Quiescent()
			})
		})
	}
}

func TestTheHintsOfACrashedActorFollowItsOptions(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		restarts, retries int32
		crashes           int
		kind              mobulav1.ErrorKind
		hint              string
	}{
		"no restarts": {
			0, 0, 1, mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED,
			"set max_restarts to restart an actor after such a death",
		},
		"restarts are used": {
			1, -1, 2, mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED,
			"it has no restarts left, because its max_restarts is 1",
		},
		"no retries": {5, 0, 1, mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE, errorreason.SetCallRetries},
		"retries are used": {
			5, 1, 2, mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE,
			"the call has no retries left, because its max_task_retries is 1",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := nodetest.Open(t)
				d := w.Driver()
				actor := d.Submit(d.Template(nodetest.AnActor, nodetest.Restarts(c.restarts),
					nodetest.CallRetries(c.retries)))
				called := d.Submit(d.Template(nodetest.AMethod), nodetest.On(actor))
				for i := range c.crashes {
					host := w.Worker()
					if host.Done(host.Executes(actor), "made"); i == 0 {
						d.Result(actor, 0)
					}
					host.Executes(called)
					host.Crash()
				}
				if e := d.Failure(called, c.kind); e.GetHint() != c.hint {
					t.Errorf("the hint is %q, want %q", e.GetHint(), c.hint)
				}
			})
		})
	}
}

func TestWorkThatIsLostDuringADrainSaysSo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t, nodetest.OnlyThere)
		d := here.Driver()
		actor, calls := nodetest.Keeping(t, d, there, nil, nil)
		called := d.Submit(d.Template(nodetest.AMethod), nodetest.On(actor))
		d.Silence()
		// A real notice would start to pull the results.
		here.Locked(func(n *nodetest.Node) { kernel.LinkBehind(n.Actors.Get(actor.ID).Executor()).Draining = true })
		there.Lose()
		if e := d.Failure(called, mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED); !strings.HasPrefix(e.GetHint(),
			errorreason.FinishDrain+"; set max_restarts") {
			t.Errorf("the call fails with %v", e)
		}
		d.Get(calls[0].Object(0))
		if e := errorvalue.Decode(nodetest.Expect[*mobulav1.Result](d).GetValue()); !strings.HasPrefix(e.GetHint(),
			errorreason.FinishDrain+"; ") {
			t.Errorf("the result fails with %v", e)
		}
	})
}

func TestAMissingDirectoryIsNoticedBeforeTheRestartFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, dir := nodetest.Open(t), t.TempDir()
		d := w.Driver(func(h *mobulav1.Hello) { h.WorkingDir = dir })
		actor := d.Submit(d.Template(nodetest.AnActor, nodetest.Restarts(1)))
		host := w.Worker()
		host.Done(host.Executes(actor), "made")
		d.Result(actor, 0)
		if err := os.Remove(dir); err != nil {
			t.Fatal(err)
		}
		host.Crash()
		w.Worker().Executes(actor)
		w.Locked(func(n *nodetest.Node) {
			if !n.Actors.Get(actor.ID).Job.Workers.DriverDirMissing.Load() {
				t.Error("the directory has not been checked")
			}
			restart := kernel.TaskBehind(n.Actors.Get(actor.ID).CreationTask())
			if e := execution.WithMissingDirectory(restart,
				execution.UnknownActor(actor.ID)); !strings.HasPrefix(e.GetHint(), execution.MissingDirectoryHint+dir) {
				t.Errorf("the error is %v", e)
			}
		})
	})
}
