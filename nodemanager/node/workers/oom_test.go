package workers_test

import (
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/system/oom"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestAnOOMKilledTaskIsRetried(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, m := nodetest.OpenWithFakeMemory(t, 2)
		d, wk := w.PythonDriver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.InPython,
			nodetest.Options(func(o *mobulav1.Options) { o.MaxRetries = new(int32(1)) })))
		for range 2 { // these retries do not count against max_retries
			wk.Execute()
			m.Set(96 << 30)
			if cause := wk.Order(); cause != string(workerpool.CauseMemory) {
				t.Errorf("the worker is killed because %s", cause)
			}
			m.Set(10 << 30)
			wk = w.PythonWorker()
		}
		wk.Execute()
		m.Set(96 << 30)
		e := d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_OUT_OF_MEMORY)
		for _, words := range []string{
			"96.00 GiB of 100.00 GiB", "95 %", "that ran f and had 7.00 GiB", "f did not finish",
		} {
			if !strings.Contains(e.GetMessage(), words) {
				t.Errorf("%q does not say %q", e.GetMessage(), words)
			}
		}
		if !strings.Contains(e.GetHint(), "3 times") {
			t.Errorf("its hint is %q", e.GetHint())
		}
	})
}

func TestATaskWithUnlimitedRetriesThatNeverFitsFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, m := nodetest.OpenWithFakeMemory(t, 1)
		d, wk := w.PythonDriver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.InPython,
			nodetest.Options(func(o *mobulav1.Options) { o.MaxRetries = new(int32(-1)) })))
		wk.Execute()
		m.Set(96 << 30)
		wk.Order()
		m.Set(10 << 30)
		w.PythonWorker().Execute()
		m.Set(96 << 30)
		d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_OUT_OF_MEMORY)
	})
}

func TestAnOOMKilledTaskWithoutRetriesFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, m := nodetest.OpenWithFakeMemory(t, 0)
		d, wk := w.PythonDriver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.InPython,
			nodetest.Options(func(o *mobulav1.Options) { o.MaxRetries = new(int32(0)) })))
		wk.Execute()
		m.Set(96 << 30)
		d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_OUT_OF_MEMORY)
	})
}

func TestNoWorkerIsKilledJustBelowTheThreshold(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, m := nodetest.OpenWithFakeMemory(t, 0)
		m.Set(95<<30 - 1<<20)
		d, wk := w.PythonDriver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.InPython,
			nodetest.Options(func(o *mobulav1.Options) { o.MaxRetries = new(int32(0)) })))
		e := wk.Execute()
		for range 3 {
			select {
			case <-m.Checks:
			case <-time.After(time.Minute):
				t.Fatal("the monitor stopped checking, so the task no longer runs")
			}
		}
		wk.Done(e, "fits")
		if got := d.Result(c, 0); got != "fits" {
			t.Error(got)
		}
	})
}

func TestAnActorDiesForLackOfMemory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, m := nodetest.OpenWithFakeMemory(t, 0)
		d, wk := w.PythonDriver()
		a := d.Submit(d.Template(nodetest.AnActor, nodetest.InPython))
		wk.Done(wk.Execute(), "made")
		d.Result(a, 0)
		c := d.Submit(d.Template(nodetest.AMethod, nodetest.InPython), nodetest.On(a))
		wk.Execute()
		m.Set(96 << 30)
		e := d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED)
		if e.GetCause().GetKind() != mobulav1.ErrorKind_ERROR_KIND_OUT_OF_MEMORY {
			t.Errorf("the actor's death has the cause %v", e.GetCause())
		}
	})
}

func TestAnActorWithinItsRequestIsKilledOnlyOnceBesideALeak(t *testing.T) {
	t.Parallel()
	for name, constructed := range map[string]bool{"in its constructor": false, "after its restart": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				m := &nodetest.FakeMemory{}
				w := nodetest.Open(t, func(c *kernel.Config) {
					c.Memory, c.Resources.Memory = oom.Config{Interval: time.Millisecond, Source: m}, 100<<30
				})
				d, leak := w.PythonDriver()
				leaking := d.Submit(d.Template(nodetest.AnActor, nodetest.InPython))
				d.ExpectCallRuns(leaking, leak)
				innocent := d.Submit(d.Template(nodetest.AnActor, nodetest.InPython, nodetest.Restarts(-1),
					nodetest.Options(func(o *mobulav1.Options) { o.Memory = new(int64(20 << 30)) })))
				host := w.PythonWorker()
				d.ExpectCallRuns(innocent, host)
				m.SetWorker(leak, 30<<30)
				m.SetWorker(host, 10<<30)
				m.Set(96 << 30)
				host.Order()
				m.Set(86 << 30)

				host = w.PythonWorker()
				if constructor := host.Execute(); constructed {
					host.Done(constructor, "restarted")
				}
				m.SetWorker(host, 10<<30)
				m.Set(96 << 30)
				if cause := leak.Order(); cause != string(workerpool.CauseMemory) {
					t.Errorf("the leak is killed because %s", cause)
				}
				m.Set(66 << 30)
				time.Sleep(time.Second)
				host.Silence()
			})
		})
	}
}

func TestThePolicyDecidesBetweenALargeActorAndASmallRetriableTask(t *testing.T) {
	t.Parallel()
	for name, retriableFirst := range map[string]bool{"default": false, "retriable first": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				m := &nodetest.FakeMemory{}
				w := nodetest.Open(t, func(c *kernel.Config) {
					c.Memory = oom.Config{Interval: time.Millisecond, Source: m, RetriableFirst: retriableFirst}
				})
				d, actor := w.PythonDriver()
				d.ExpectCallRuns(d.Submit(d.Template(nodetest.AnActor, nodetest.InPython)), actor)
				c := d.Submit(d.Template(nodetest.AFunction, nodetest.InPython,
					nodetest.Options(func(o *mobulav1.Options) { o.MaxRetries = new(int32(1)) })))
				task := w.PythonWorker()
				task.Executes(c)
				m.SetWorker(actor, 30<<30)
				m.SetWorker(task, 1<<30)
				m.Set(96 << 30)
				killed, spared := actor, task
				if retriableFirst {
					killed, spared = task, actor
				}
				if cause := killed.Order(); cause != string(workerpool.CauseMemory) {
					t.Errorf("the worker is killed because %s", cause)
				}
				m.Set(10 << 30)
				time.Sleep(100 * time.Millisecond)
				spared.Silence()
			})
		})
	}
}

func TestAnIdleWorkerIsKilledInsteadOfAnActor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, m := nodetest.OpenWithFakeMemory(t, 0)
		d, host := w.PythonDriver()
		a := d.Submit(d.Template(nodetest.AnActor, nodetest.InPython))
		host.Done(host.Execute(), "made")
		d.Result(a, 0)
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.InPython))
		idle := w.PythonWorker()
		idle.Done(idle.Executes(c), "done")
		d.Result(c, 0)
		m.Set(96 << 30)
		idle.Order()
		m.Set(89 << 30)
		time.Sleep(time.Second)
		call := d.Submit(d.Template(nodetest.AMethod, nodetest.InPython), nodetest.On(a))
		host.Done(host.Executes(call), "alive")
		d.Result(call, 0)
	})
}

func TestAKernelOOMKillIsReportedAsOutOfMemory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, _ := nodetest.OpenWithFakeMemory(t, 0)
		d, wk := w.PythonDriver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.InPython,
			nodetest.Options(func(o *mobulav1.Options) { o.MaxRetries = new(int32(0)) })))
		wk.Execute()
		wk.Process.Exit(workerpool.ExitReason{Kind: workerpool.OOMSuspected, Signal: syscall.SIGKILL, Code: -1})
		if e := d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_OUT_OF_MEMORY); !strings.Contains(e.GetMessage(), "kernel") {
			t.Errorf("it says %q", e.GetMessage())
		}
	})
}

func TestATaskInOOMBackoffCanBeCancelledAndStopsWithItsJob(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := &nodetest.FakeMemory{Checks: make(chan struct{}, 1)}
		w := nodetest.Open(t, func(c *kernel.Config) {
			c.Memory = oom.Config{Interval: time.Millisecond, RetryDelay: time.Hour, Source: m}
		})
		d, wk := w.PythonDriver()
		f := d.Template(nodetest.AFunction, nodetest.InPython)
		pause := func(wk *nodetest.Peer) nodetest.Call {
			c := d.Submit(f)
			wk.Executes(c)
			m.Set(96 << 30)
			wk.Order()
			m.Set(0)
			wait.UntilMet(t, func() string {
				w.N.Loop.Lock()
				defer w.N.Loop.Unlock()
				if kernel.TaskOfObject(w.N.Dir.Lookup(c.Object(0))).PausedUntil() == 0 {
					return "the task is not paused"
				}
				return ""
			})
			w.UnfinishedAgrees()
			return c
		}
		d.Cancel(pause(wk), false)
		nodetest.Expect[*mobulav1.Result](d)
		f2 := d.Submit(f)
		wk = w.PythonWorker()
		wk.Done(wk.Executes(f2), "done")
		d.Result(f2, 0)
		pause(wk)
		d.Goodbye()
		w.Quiescent()
	})
}

func TestAnIdleWorkerIsKilledAndANodeWithoutWorkersDoesNotCheckItsMemory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, m := nodetest.OpenWithFakeMemory(t, 0)
		d, wk := w.PythonDriver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.InPython))
		e := wk.Execute()
		<-m.Checks
		<-m.Checks
		wk.Done(e, "done")
		d.Result(c, 0)
		time.Sleep(time.Second)
		m.Set(96 << 30)
		if cause := wk.Order(); cause != string(workerpool.CauseMemory) {
			t.Errorf("the worker is killed because %s", cause)
		}
		wait.UntilMet(t, func() string {
			w.N.Loop.Lock()
			defer w.N.Loop.Unlock()
			if w.N.OOM.Watching() {
				return "the monitor is still checking"
			}
			return ""
		})
	})
}
