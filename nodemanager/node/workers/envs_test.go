package workers_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/takeover"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/system/runtimeenv"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

func clean() workerpool.ExitReason { return workerpool.ExitReason{Kind: workerpool.Clean} }

func inNewEnvironment(text string) func(*mobulav1.Template) {
	return nodetest.Options(func(o *mobulav1.Options) { o.RuntimeEnv = `{"pip":{"packages":["` + text + `"]}}` })
}

var runtimeArgs = []string{"-P", "-m", "mobula._runtime_env"}

func isBuilder(p *nodetest.Proc) bool {
	return !p.Spec.Fork && slices.Equal(p.Spec.Args[len(p.Spec.Args)-3:], runtimeArgs)
}

func TestARuntimeEnvironmentChangesHowWorkersStart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver(nodetest.InPythonHello, func(h *mobulav1.Hello) {
			h.WorkerEnv = map[string]string{
				runtimeenv.EnvVariable: `{"config":{"start":"spawn"},"env_vars":{"A":"${B}/a","B":"${B}"}}`, "B": "b",
			}
		})
		if s := w.Process().Spec; s.Fork || s.Env["A"] != "b/a" || s.Env["B"] != "b" ||
			s.Args[len(s.Args)-1] != "mobula._zygote" {
			t.Errorf("started as %+v", s)
		}
		d.Submit(d.Template(nodetest.AFunction, nodetest.InPython,
			nodetest.Options(func(o *mobulav1.Options) { o.RuntimeEnv = `{"env_vars":{"A":"other"}}` })))
		for {
			if s := w.Process().Spec; s.Env["A"] == "other" {
				if !s.Fork || s.Env["B"] != "b" || s.Env[runtimeenv.EnvVariable] != `{"env_vars":{"A":"other"}}` {
					t.Errorf("started as %+v", s)
				}
				return
			}
		}
	})
}

func TestARuntimeEnvironmentThatCannotBeReadIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d, _ := w.PythonDriver()
		for _, text := range []string{
			"[]", "{", "null", `{"working_dir":7}`, `{"config":{"start":"sideways"}}`, `{"env_vars":{"A=B":"x"}}`,
		} {
			env := nodetest.Options(func(o *mobulav1.Options) { o.RuntimeEnv = text })
			c := d.Submit(d.Template(nodetest.AFunction, nodetest.InPython, env))
			d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_RUNTIME_ENV)
		}
	})
}

func TestAnEnvironmentIsSetUpOnceAndBeforeItsWorkers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d, _ := w.PythonDriver()
		f := d.Template(nodetest.AFunction, nodetest.InPython, nodetest.InEnvironment)
		first, second := d.Submit(f), d.Submit(f)
		d.Submit(d.Template(nodetest.AnActor, nodetest.InPython, nodetest.InEnvironment))
		b := w.Builder()
		if !isBuilder(b) || b.Spec.TakeoverTimeout != runtimeenv.SetupTimeout {
			t.Errorf("it is set up by %+v", b.Spec)
		}
		d.SilenceOrResult()
		select {
		case p := <-w.Procs.Started:
			t.Fatalf("%+v is started while the environment is not there", p.Spec)
		default:
		}
		b.TakeOver()
		b.Exit(clean())
		worker := w.PythonWorker()
		if s := worker.Process.Spec; !s.Fork || s.Args[len(s.Args)-1] != "mobula._runtime_env" ||
			s.Env[runtimeenv.SetupOnlyVariable] != "" {
			t.Errorf("its worker is started as %+v", s)
		}
		for range 2 {
			worker.Done(worker.Execute(), "done")
		}
		d.Results(first, second)
	})
}

func TestTasksFailWithWhatTheirEnvironmentFailedWith(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d, _ := w.PythonDriver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.InPython, nodetest.InEnvironment))
		w.Builder().Exit(nodetest.Refused("there is no x"))
		if e := d.Failure(
			c,
			mobulav1.ErrorKind_ERROR_KIND_RUNTIME_ENV,
		); !strings.Contains(
			e.GetMessage(),
			"there is no x",
		) {
			t.Errorf("it failed with %q", e.GetMessage())
		}
		again := d.Submit(d.Template(nodetest.AFunction, nodetest.InPython, nodetest.InEnvironment))
		d.Failure(again, mobulav1.ErrorKind_ERROR_KIND_RUNTIME_ENV)

		// An actor fails at once too, without another setup.
		a := d.Submit(d.Template(nodetest.AnActor, nodetest.InPython, nodetest.InEnvironment))
		d.Failure(a, mobulav1.ErrorKind_ERROR_KIND_RUNTIME_ENV)
		call := d.Submit(d.Template(nodetest.AMethod, nodetest.InPython), nodetest.On(a))
		e := d.Failure(call, mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED)
		if e.GetCause().GetKind() != mobulav1.ErrorKind_ERROR_KIND_RUNTIME_ENV {
			t.Errorf("the actor's death has the cause %v", e.GetCause())
		}
	})
}

func TestAnActorDiesWithItsEnvironment(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d, _ := w.PythonDriver()
		a := d.Submit(d.Template(nodetest.AnActor, nodetest.InPython, nodetest.InEnvironment))
		call := d.Submit(d.Template(nodetest.AMethod, nodetest.InPython), nodetest.On(a))
		w.Builder().Exit(workerpool.ExitReason{
			Kind: workerpool.TakeoverFailed, Err: &takeover.TimeoutError{After: time.Minute},
		})
		d.Failure(a, mobulav1.ErrorKind_ERROR_KIND_RUNTIME_ENV)
		e := d.Failure(call, mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED)
		if e.GetCause().GetKind() != mobulav1.ErrorKind_ERROR_KIND_RUNTIME_ENV ||
			!strings.Contains(e.GetMessage(), "setup_timeout_seconds") {
			t.Errorf("the call failed with %v", e)
		}
	})
}

func TestAFailedEnvironmentIsTriedAgainLater(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d, _ := w.PythonDriver()
		f := d.Template(nodetest.AFunction, nodetest.InPython, nodetest.InEnvironment)
		c := d.Submit(f)
		w.Builder().Exit(nodetest.Refused("no network"))
		d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_RUNTIME_ENV)
		time.Sleep(workers.EnvironmentRetry)
		d.Submit(f)
		w.Builder()
	})
}

func TestACancelledTaskDoesNotWaitForItsEnvironment(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d, _ := w.PythonDriver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.InPython, nodetest.InEnvironment))
		b := w.Builder()
		d.Cancel(c, false)
		d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_CANCELLED)
		b.Exit(clean())
		d.Goodbye()
		w.Quiescent()
	})
}

func TestAJobThatEndsEndsWhatIsSetUpForIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d, _ := w.PythonDriver()
		d.Submit(d.Template(nodetest.AFunction, nodetest.InPython, nodetest.InEnvironment))
		b := w.Builder()
		d.Goodbye()
		select {
		case <-b.Orders:
		case <-time.After(nodetest.WaitTimeout):
			t.Error("nobody ends it")
		}
		w.Quiescent()
	})
}

func TestFewEnvironmentsAreSetUpAtATime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d, _ := w.PythonDriver()
		var calls []nodetest.Call
		for i := range workers.BuildersMin + 2 {
			f := d.Template(nodetest.AFunction, nodetest.InPython, inNewEnvironment(fmt.Sprint(i)))
			calls = append(calls, d.Submit(f))
		}
		for range calls {
			w.Builder().Exit(nodetest.Refused("no"))
		}
		for range calls {
			nodetest.Expect[*mobulav1.Result](d)
		}
		w.Locked(func(n *nodetest.Node) {
			if workers.CountSetups(n.Envs) > 0 {
				t.Error("some are set up still")
			}
		})
	})
}

func TestTheJobsEnvironmentIsSetUpAheadOfNeed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		w.Driver(nodetest.InPythonHello, func(h *mobulav1.Hello) {
			h.WorkerEnv = map[string]string{runtimeenv.EnvVariable: `{"uv":{"packages":["x"]}}`}
		})
		b := w.Process()
		if !isBuilder(b) {
			t.Fatalf("%+v is started", b.Spec)
		}
		b.Exit(clean())
		if p := w.Process(); p.Spec.Env[runtimeenv.SetupOnlyVariable] != "" {
			t.Errorf("%+v is started", p.Spec)
		}
	})
}

func TestTheLimitOnSetupsGrowsWithTheCoresAndIsReported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for cores, limit := range map[int]int{1: 4, 6: 6} {
			w := nodetest.Open(t, nodetest.Watchful, func(c *kernel.Config) { c.CPUs = cores })
			d, _ := w.PythonDriver()
			for i := range limit + 1 {
				w.Look(looksBeforeWarning)
				d.Submit(d.Template(nodetest.AFunction, nodetest.InPython, inNewEnvironment(fmt.Sprint(i))))
				d.Silence()
			}
			w.Look(looksBeforeWarning)
			d.WarnedOfLimit(fmt.Sprintf("limit of %d runtime environments", limit))
		}
	})
}
