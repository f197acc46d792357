package service

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/nodemanager/errorreason"
)

type templateChanges = []func(*mobulav1.Template)

func callRetries(n int32) func(*mobulav1.Template) {
	return options(func(o *mobulav1.Options) { o.MaxTaskRetries = &n })
}

func TestALostResultOfACallThatIsNotReconstructedSaysWhy(t *testing.T) {
	t.Parallel()
	always, named := callRetries(-1), options(func(o *mobulav1.Options) { o.Name = "keeper" })
	drop := func(d *peer, actor call) { d.release(actor.object(0)) }
	kill := func(d *peer, actor call) { d.send(&mobulav1.KillActor{ActorId: actor.id[:], NoRestart: true}) }
	for name, c := range map[string]struct {
		actor  templateChanges
		before func(d *peer, actor call)
		hint   string
	}{
		"it runs once":                        {templateChanges{restarts(1)}, nil, "; set max_task_retries to repeat"},
		"it runs once, and so does its actor": {nil, nil, "; set max_task_retries and the actor's max_restarts"},
		"its actor has no restarts":           {templateChanges{always}, nil, "; set max_restarts to restart"},
		"its dropped actor has no restarts":   {templateChanges{always}, drop, "; set max_restarts to restart"},
		"its dropped actor has a name": {
			templateChanges{always, named, restarts(1)}, drop, "has no handle to its actor; keep a handle",
		},
		"its named actor lacks both": {
			templateChanges{always, named}, drop, "; set max_restarts, and keep a handle",
		},
		"its actor was killed": {templateChanges{always, restarts(1)}, kill, "was killed or has exited"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				here, there := openTwo(t, onlyThere)
				d := here.driver()
				actor, calls := keeping(t, d, there, c.actor, nil)
				if c.before != nil {
					c.before(d, actor)
					d.silence()
				}
				there.lose()
				here.alone()
				d.get(calls[0].object(0))
				r := expect[*mobulav1.Result](d)
				if e := errorvalue.Decode(r.GetValue()); e.GetKind() != mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST ||
					!strings.Contains(e.GetHint(), c.hint) {
					t.Errorf("%v", e)
				}
				d.goodbye()
				here.quiescent()
				there.quiescent()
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
				w := open(t)
				d := w.driver()
				actor := d.submit(d.template(anActor, restarts(c.restarts), callRetries(c.retries)))
				called := d.submit(d.template(aMethod), on(actor))
				for i := range c.crashes {
					host := w.worker()
					if host.done(host.executes(actor), "made"); i == 0 {
						d.result(actor, 0)
					}
					host.executes(called)
					host.crash()
				}
				if e := d.failure(called, c.kind); e.GetHint() != c.hint {
					t.Errorf("the hint is %q, want %q", e.GetHint(), c.hint)
				}
			})
		})
	}
}

func TestWorkThatIsLostDuringADrainSaysSo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openTwo(t, onlyThere)
		d := here.driver()
		actor, calls := keeping(t, d, there, nil, nil)
		called := d.submit(d.template(aMethod), on(actor))
		d.silence()
		// A real notice would start to pull the results.
		here.locked(func(n *Node) { linkBehind(n.actors.get(actor.id).Executor()).draining = true })
		there.lose()
		if e := d.failure(called, mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED); !strings.HasPrefix(e.GetHint(),
			errorreason.FinishDrain+"; set max_restarts") {
			t.Errorf("the call fails with %v", e)
		}
		d.get(calls[0].object(0))
		if e := errorvalue.Decode(expect[*mobulav1.Result](d).GetValue()); !strings.HasPrefix(e.GetHint(),
			errorreason.FinishDrain+"; ") {
			t.Errorf("the result fails with %v", e)
		}
	})
}

func TestAMissingDirectoryIsNoticedBeforeTheRestartFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, dir := open(t), t.TempDir()
		d := w.driver(func(h *mobulav1.Hello) { h.WorkingDir = dir })
		actor := d.submit(d.template(anActor, restarts(1)))
		host := w.worker()
		host.done(host.executes(actor), "made")
		d.result(actor, 0)
		if err := os.Remove(dir); err != nil {
			t.Fatal(err)
		}
		host.crash()
		w.worker().executes(actor)
		w.locked(func(n *Node) {
			if !n.actors.get(actor.id).job.workers.driverDirMissing.Load() {
				t.Error("the directory has not been checked")
			}
			restart := taskBehind(n.actors.get(actor.id).CreationTask())
			if e := withMissingDirectory(restart, unknownActor(actor.id)); !strings.HasPrefix(e.GetHint(),
				missingDirectoryHint+dir) {
				t.Errorf("the error is %v", e)
			}
		})
	})
}
