package workers_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

// signalled waits until the node signals the worker.
func signalled(p *nodetest.Peer) {
	p.T.Helper()
	select {
	case <-p.Process.Signals:
	case <-time.After(nodetest.WaitTimeout):
		p.T.Fatal("the node does not signal the worker")
	}
}

func TestAPythonJobForksItsWorkers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d, wk := w.PythonDriver()
		s := wk.Process.Spec
		if want := []string{"/bin/python", "-X", "dev", "-P", "-m", "mobula._zygote"}; !s.Fork || !s.Isolated ||
			s.Path != "/bin/python" || !slices.Equal(s.Args, want) || s.Dir != "/tmp" {
			t.Errorf("started as %+v", s)
		}
		c := d.Submit(
			d.Template(nodetest.AFunction, nodetest.InPython, func(m *mobulav1.Template) { m.Name = "any.name" }),
		)
		wk.Done(wk.Executes(c), "result")
		if got := d.Result(c, 0); got != "result" {
			t.Error(got)
		}
		d.Goodbye()
		w.Quiescent()
	})
}

func TestAPythonDriverNamesItsInterpreter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		p := w.Connect(w.N.ServeDriver)
		h := nodetest.Hello()
		h.Language = mobulav1.Language_LANGUAGE_PYTHON
		p.Send(h)
		if r := nodetest.Expect[*mobulav1.Refused](p); !strings.Contains(r.GetError().GetMessage(), "interpreter") {
			t.Error(r)
		}
	})
}

func TestTheCodeOfATemplateLivesAsLongAsItsJob(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d, wk := w.PythonDriver()
		code := d.Put(nodetest.Value("code"))
		f := d.Template(nodetest.AFunction, nodetest.InPython, func(m *mobulav1.Template) { m.Definition = code[:] })
		d.Release(code)
		c := d.Submit(f)
		e := wk.Executes(c)
		wk.Get(code)
		if got := wk.Answer(code); got != "code" {
			t.Error(got)
		}
		wk.Done(e, "result")
		d.Result(c, 0)
		d.Goodbye()
		w.Quiescent()
	})
}

func TestATemplateWhoseCodeIsLostIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d, _ := w.PythonDriver()
		code := d.Put(nodetest.Value("code"))
		d.Release(code)
		c := d.Submit(
			d.Template(nodetest.AFunction, nodetest.InPython, func(m *mobulav1.Template) { m.Definition = code[:] }),
		)
		if e := d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST); !strings.Contains(e.GetMessage(), "code") {
			t.Error(e)
		}
	})
}

func TestAPythonWorkerIsSignalledToSeeACancellation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d, wk := w.PythonDriver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.InPython))
		e := wk.Executes(c)
		d.Cancel(c, false)
		if got := nodetest.Expect[*mobulav1.CancelTask](wk); got.GetHandle() != e.GetHandle() {
			t.Error(got)
		}
		signalled(wk)
		wk.Failed(e)
		d.Failure(c, nodetest.Cancelled)
	})
}

func TestACancelledCallOfAPythonActorIsTheWorkersToDecide(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d, wk := w.PythonDriver()
		a := d.Submit(d.Template(nodetest.AnActor, nodetest.InPython))
		wk.Done(wk.Executes(a), "actor")
		d.Result(a, 0)
		m := d.Template(nodetest.AMethod, nodetest.InPython)
		c, behind := d.Submit(m, nodetest.On(a)), d.Submit(m, nodetest.On(a))
		e, f := wk.Executes(c), wk.Executes(behind)
		d.Cancel(c, true) // force is for tasks: an actor is killed by name
		nodetest.Expect[*mobulav1.CancelTask](wk)
		signalled(wk)
		wk.Done(e, "all the same")
		if got := d.Result(c, 0); got != "all the same" {
			t.Error(got)
		}
		wk.Done(f, "behind")
		d.Result(behind, 0)
	})
}

func TestAWorkerThatLeavesLosesNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, func(c *kernel.Config) { c.Scheduler.PipelineTargetNs = 1e9 })
		d, wk := w.PythonDriver()
		f := d.Template(nodetest.AFunction, nodetest.InPython, nodetest.Options(func(o *mobulav1.Options) {
			none := int32(0)
			o.MaxRetries, o.MaxCalls = &none, 1
		}))
		warm := d.Submit(f)
		wk.Done(wk.Executes(warm), "warm")
		d.Result(warm, 0)
		first, second, third := d.Submit(f), d.Submit(f), d.Submit(f)
		e := wk.Executes(first)
		v := nodetest.Value("first")
		wk.Send(&mobulav1.Done{Handle: e.GetHandle(), Results: [][]byte{v}, RunNs: 1000, ExitWorker: true})
		if got := d.Result(first, 0); got != "first" {
			t.Error(got)
		}
		wk.HangUp()
		wk.Process.Exit(workerpool.ExitReason{Kind: workerpool.Clean})
		next := w.PythonWorker()
		for _, c := range []nodetest.Call{second, third} {
			again := next.Executes(c)
			if again.GetAttempt() != 1 {
				t.Errorf("attempt %d", again.GetAttempt())
			}
			next.Done(again, "later")
			d.Result(c, 0)
		}
	})
}

// A process may not use an object of another job, even if it knows the id. Its Release is ignored, as its Hold was.
func TestAReleaseOfWhatCouldNotBeHeldIsPassedOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		a, b := w.Driver(), w.Driver()
		o := a.Put(nodetest.Value("a's"))
		a.Silence()
		b.Hold(o)
		b.Release(o)
		b.Silence()
		a.Release(o)
		a.Has(0)
	})
}

func TestResolvedArgumentsCanBeHeld(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d, wk := w.PythonDriver()
		arg := d.Put(nodetest.Value("arg"))
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.InPython), nodetest.Refs(arg))
		d.Release(arg)
		e := wk.Executes(c)
		if got := e.GetResolved()[0].GetObjectId(); !bytes.Equal(got, arg[:]) {
			t.Fatalf("argument %x, want %v", got, arg)
		}
		wk.Hold(arg)
		wk.Done(e, "result")
		d.Result(c, 0)
		wk.Get(arg)
		if got := wk.Answer(arg); got != "arg" {
			t.Error(got)
		}
	})
}

func TestConcurrencyGroupsCountWhenCPUsAreReleased(t *testing.T) {
	t.Parallel()
	a := &kernel.Actor{
		Template: &kernel.Template{
			Options: &mobulav1.Options{MaxConcurrency: 3, ConcurrencyGroups: map[string]int32{"io": 2, "cpu": 4}},
		},
	}
	if got := a.Template.Capacity(); got != 9 {
		t.Errorf("an actor that runs 3, 2 and 4 calls at once counts as %d", got)
	}
	if got := (&kernel.Template{Options: new(mobulav1.Options)}).Capacity(); got != 1 {
		t.Errorf("a plain actor counts as %d", got)
	}
}

func TestTheOptionNumReturnsCounts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		two := int32(2)
		c := d.Submit(
			d.Template(nodetest.AFunction, nodetest.Options(func(o *mobulav1.Options) { o.NumReturns = &two })),
		)
		wk := w.Worker()
		wk.Done(wk.Executes(c), "one", "two")
		if got := []string{d.Result(c, 0), d.Result(c, 1)}; !slices.Equal(got, []string{"one", "two"}) {
			t.Error(got)
		}
	})
}

func TestATypeOfAcceleratorIsAResource(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, func(c *kernel.Config) {
			c.Resources = resource.Request{
				CPUs:   2 * kernel.Unit,
				Custom: map[string]int64{"accelerator_type:H200": kernel.Unit},
			}
		})
		d := w.Driver()
		of := func(kind string) func(*mobulav1.Template) {
			return nodetest.Options(func(o *mobulav1.Options) { o.AcceleratorType = kind })
		}
		d.Submit(d.Template(nodetest.AFunction, of("A100")))
		if text := d.Warning(); !strings.Contains(text, "A100") {
			t.Error(text)
		}
		c := d.Submit(d.Template(nodetest.AFunction, of("H200")))
		wk := w.Worker()
		wk.Done(wk.Executes(c), "result")
		d.Result(c, 0)
	})
}

// Options that only Python workers implement are accepted only for Python.
func TestPythonHonoursMoreOptions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		for name, change := range map[string]func(*mobulav1.Template){
			"max_calls": nodetest.Options(func(o *mobulav1.Options) { o.MaxCalls = 1 }),
		} {
			if w.RefusalOf(t, nodetest.AFunction, change) == "" {
				t.Errorf("%s of Go is accepted", name)
			}
			if why := w.RefusalIn(
				t,
				mobulav1.Language_LANGUAGE_PYTHON,
				nodetest.AFunction,
				change,
				nodetest.InPython,
			); why != "" {
				t.Errorf("%s of Python is refused: %s", name, why)
			}
		}
		for name, change := range map[string]func(*mobulav1.Template){
			"backpressure of what is no stream": nodetest.Options(func(o *mobulav1.Options) { o.GeneratorBackpressure = 3 }),
			"a stream of actors": func(m *mobulav1.Template) {
				m.Kind, m.Options.Streaming = nodetest.AnActor, true
			},
			"a group of no calls": func(m *mobulav1.Template) {
				m.Kind, m.Options.ConcurrencyGroups = nodetest.AnActor, map[string]int32{"io": 0}
			},
			"a negative number of runs": nodetest.Options(func(o *mobulav1.Options) { o.MaxCalls = -1 }),
			"a negative number of results": nodetest.Options(func(o *mobulav1.Options) {
				below := int32(-1)
				o.NumReturns = &below
			}),
		} {
			if w.RefusalIn(t, mobulav1.Language_LANGUAGE_PYTHON, nodetest.AFunction, change, nodetest.InPython) == "" {
				t.Errorf("%s is accepted", name)
			}
		}
	})
}
