package service

import (
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/oom"
	"github.com/mobula-dev/mobula/nodemanager/workerpool"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// fakeMemory is an oom.Source whose figures the test sets.
type fakeMemory struct {
	mu     sync.Mutex // guards the fields below
	used   uint64
	bytes  uint64
	checks chan struct{}
}

func (m *fakeMemory) Use() (used, total uint64, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	select {
	case m.checks <- struct{}{}:
	default:
	}
	return m.used, 100 << 30, nil
}

func (m *fakeMemory) Groups(pids []int) map[int]uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := make(map[int]uint64)
	for _, pid := range pids {
		out[pid] = m.bytes
	}
	return out
}

func (m *fakeMemory) set(used uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.used = used
}

// openWithFakeMemory opens a node whose memory use the test sets.
func openWithFakeMemory(t *testing.T, retries int) (*world, *fakeMemory) {
	t.Helper()
	m := &fakeMemory{bytes: 7 << 30, checks: make(chan struct{}, 1)}
	return open(t, func(c *Config) {
		c.Memory = oom.Config{Interval: time.Millisecond, RetryDelay: time.Millisecond, Retries: retries, Source: m}
	}), m
}

func TestAnOOMKilledTaskIsRetried(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, m := openWithFakeMemory(t, 2)
		d, wk := w.pythonDriver()
		c := d.submit(d.template(aFunction, inPython,
			options(func(o *mobulav1.Options) { o.MaxRetries = new(int32(1)) })))
		for range 2 { // these retries do not count against max_retries
			wk.execute()
			m.set(96 << 30)
			if cause := wk.order(); cause != string(workerpool.CauseMemory) {
				t.Errorf("the worker is killed because %s", cause)
			}
			m.set(10 << 30)
			wk = w.pythonWorker()
		}
		wk.execute()
		m.set(96 << 30)
		e := d.failure(c, mobulav1.ErrorKind_ERROR_KIND_OUT_OF_MEMORY)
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
		w, m := openWithFakeMemory(t, 1)
		d, wk := w.pythonDriver()
		c := d.submit(d.template(aFunction, inPython,
			options(func(o *mobulav1.Options) { o.MaxRetries = new(int32(-1)) })))
		wk.execute()
		m.set(96 << 30)
		wk.order()
		m.set(10 << 30)
		w.pythonWorker().execute()
		m.set(96 << 30)
		d.failure(c, mobulav1.ErrorKind_ERROR_KIND_OUT_OF_MEMORY)
	})
}

func TestAnOOMKilledTaskWithoutRetriesFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, m := openWithFakeMemory(t, 0)
		d, wk := w.pythonDriver()
		c := d.submit(d.template(aFunction, inPython,
			options(func(o *mobulav1.Options) { o.MaxRetries = new(int32(0)) })))
		wk.execute()
		m.set(96 << 30)
		d.failure(c, mobulav1.ErrorKind_ERROR_KIND_OUT_OF_MEMORY)
	})
}

func TestNoWorkerIsKilledJustBelowTheThreshold(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, m := openWithFakeMemory(t, 0)
		m.set(95<<30 - 1<<20)
		d, wk := w.pythonDriver()
		c := d.submit(d.template(aFunction, inPython,
			options(func(o *mobulav1.Options) { o.MaxRetries = new(int32(0)) })))
		e := wk.execute()
		for range 3 {
			select {
			case <-m.checks:
			case <-time.After(time.Minute):
				t.Fatal("the monitor stopped checking, so the task no longer runs")
			}
		}
		wk.done(e, "fits")
		if got := d.result(c, 0); got != "fits" {
			t.Error(got)
		}
	})
}

func TestAnActorDiesForLackOfMemory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, m := openWithFakeMemory(t, 0)
		d, wk := w.pythonDriver()
		a := d.submit(d.template(anActor, inPython))
		wk.done(wk.execute(), "made")
		d.result(a, 0)
		c := d.submit(d.template(aMethod, inPython), on(a))
		wk.execute()
		m.set(96 << 30)
		if e := d.failure(
			c,
			mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED,
		); e.GetCause().GetKind() != mobulav1.ErrorKind_ERROR_KIND_OUT_OF_MEMORY {
			t.Errorf("the actor's death has the cause %v", e.GetCause())
		}
	})
}

func TestAKernelOOMKillIsReportedAsOutOfMemory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, _ := openWithFakeMemory(t, 0)
		d, wk := w.pythonDriver()
		c := d.submit(d.template(aFunction, inPython,
			options(func(o *mobulav1.Options) { o.MaxRetries = new(int32(0)) })))
		wk.execute()
		wk.process.exit(workerpool.ExitReason{Kind: workerpool.OOMSuspected, Signal: syscall.SIGKILL, Code: -1})
		if e := d.failure(c, mobulav1.ErrorKind_ERROR_KIND_OUT_OF_MEMORY); !strings.Contains(e.GetMessage(), "kernel") {
			t.Errorf("it says %q", e.GetMessage())
		}
	})
}

func TestATaskInOOMBackoffCanBeCancelledAndStopsWithItsJob(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := &fakeMemory{checks: make(chan struct{}, 1)}
		w := open(t, func(c *Config) {
			c.Memory = oom.Config{Interval: time.Millisecond, RetryDelay: time.Hour, Source: m}
		})
		d, wk := w.pythonDriver()
		f := d.template(aFunction, inPython)
		pause := func(wk *peer) call {
			c := d.submit(f)
			wk.executes(c)
			m.set(96 << 30)
			wk.order()
			m.set(0)
			wait.UntilMet(t, func() string {
				w.n.loop.mu.Lock()
				defer w.n.loop.mu.Unlock()
				if len(w.n.tasks.paused) == 0 {
					return "no task is paused"
				}
				return ""
			})
			w.unfinishedAgrees()
			return c
		}
		d.cancel(pause(wk), false)
		expect[*mobulav1.Result](d)
		w.locked(func(n *Node) { clear(n.tasks.paused) })
		f2 := d.submit(f)
		wk = w.pythonWorker()
		wk.done(wk.executes(f2), "done")
		d.result(f2, 0)
		pause(wk)
		d.goodbye()
		w.quiescent()
	})
}

func TestAnIdleNodeDoesNotCheckItsMemory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, m := openWithFakeMemory(t, 0)
		d, wk := w.pythonDriver()
		c := d.submit(d.template(aFunction, inPython))
		e := wk.execute()
		<-m.checks
		<-m.checks
		wk.done(e, "done")
		d.result(c, 0)
		wait.UntilMet(t, func() string {
			w.n.loop.mu.Lock()
			defer w.n.loop.mu.Unlock()
			if w.n.oom.Watching() {
				return "the monitor is still checking"
			}
			return ""
		})
	})
}
