package service

import (
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

const overran = mobulav1.ErrorKind_ERROR_KIND_TIME_LIMIT_EXCEEDED

func timeLimit(d time.Duration) func(*mobulav1.Template) {
	return options(func(o *mobulav1.Options) { o.TimeLimitNs = int64(d) })
}

func retryDelay(d time.Duration) func(*mobulav1.Template) {
	return options(func(o *mobulav1.Options) { o.RetryDelayNs = new(int64(d)) })
}

func retryDelayMax(d time.Duration) func(*mobulav1.Template) {
	return options(func(o *mobulav1.Options) { o.RetryDelayMaxNs = int64(d) })
}

var retryCalls = options(func(o *mobulav1.Options) { o.RetryExceptions, o.MaxTaskRetries = true, new(int32(1)) })

// reportingWorker connects a worker that reports when its functions start.
func (w *world) reportingWorker() *peer {
	x := w.process()
	wk, h := x.peer(w), x.hello()
	h.ReportsStarts = true
	wk.send(h)
	expect[*mobulav1.Welcome](wk)
	return wk
}

func TestATimeLimitCountsFromTheStartAndSparesOtherTasks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, piped)
		d := w.driver()
		f := d.template(aFunction, timeLimit(1))
		first := d.submit(f)
		wk := w.reportingWorker()
		wk.done(wk.executes(first), "never started")
		d.result(first, 0)
		warm(d, wk, f)
		slow, next := d.submit(f), d.submit(f)
		d.silence()
		e := wk.executes(slow)
		wk.silence()
		wk.send(&mobulav1.Unblocked{Handle: e.GetHandle(), Started: true})
		d.failure(slow, overran)
		if e := w.reportingWorker().executes(next); e.GetAttempt() != 1 || !e.GetReportStart() {
			t.Errorf("the next task is %v", e)
		}
	})
}

func TestAForwardedTaskIsRetriedAfterItsTimeLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openBoth(t)
		d := here.driver()
		c := d.submit(d.template(aFunction, only("far"), retryErrors, timeLimit(1), retryDelay(1)))
		for range 3 {
			wk := there.reportingWorker()
			wk.send(&mobulav1.Unblocked{Handle: wk.executes(c).GetHandle(), Started: true})
		}
		if e := d.failure(c, overran); e.GetAttempt() != 3 {
			t.Errorf("the error is %v", e)
		}
	})
}

func TestInvalidDurationsAreRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		sharing := options(func(o *mobulav1.Options) {
			o.TimeLimitNs, o.Isolation = 1, mobulav1.Isolation_ISOLATION_SHARED
		})
		for i, change := range []func(*mobulav1.Template){
			timeLimit(-1), timeLimit(1 << 62), retryDelay(-1), retryDelay(1 << 62), sharing,
			retryDelayMax(-1), retryDelayMax(time.Millisecond), retryDelayMax(1 << 62),
		} {
			if w.refusalOf(t, aFunction, change) == "" {
				t.Errorf("case %d is accepted", i)
			}
		}
	})
}

func TestAPausedTaskHoldsNoResources(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, piped)
		d := w.driver()
		f := d.template(aFunction, retryErrors, retryDelay(time.Hour))
		c := d.submit(f)
		wk := w.worker()
		wk.failed(wk.executes(c))
		wk.failed(wk.executes(d.submit(f))) // This task is still paused when the job finishes.
		wk.silence()
		d.cancel(c, false)
		if e := d.failure(c, mobulav1.ErrorKind_ERROR_KIND_CANCELLED); e.GetExecution() == notExecuted {
			t.Errorf("the error is %v", e)
		}
	})
}

func TestRetriesBackOff(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d := w.driver()
		a := d.submit(d.template(anActor))
		wk := w.worker()
		wk.done(wk.executes(a), "")
		const retries = 6
		often := options(func(o *mobulav1.Options) { o.RetryExceptions, o.MaxTaskRetries = true, new(int32(retries)) })
		c := d.submit(d.template(aMethod, often, retryDelay(time.Millisecond), retryDelayMax(time.Second)), on(a))
		began := time.Now()
		for range retries {
			wk.failed(wk.executes(c))
		}
		wk.executes(c)
		if took, least := time.Since(began), (1<<retries-1)*time.Millisecond; took < least {
			t.Errorf("the pauses took %v, want at least %v", took, least)
		}
	})
}

func TestABackoffThatCannotGrowIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := open(t).driver()
		d.failure(d.submit(d.template(aFunction, retryDelay(0), retryDelayMax(time.Second))),
			mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT)
	})
}

func TestPausedCallsKeepTheirOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d := w.driver()
		a := d.submit(d.template(anActor))
		wk := w.worker()
		wk.done(wk.executes(a), "")
		d.result(a, 0)
		long := d.submit(d.template(aMethod, retryCalls, retryDelay(time.Hour)), on(a))
		wk.failed(wk.executes(long))
		m := d.template(aMethod, retryCalls, retryDelay(time.Millisecond))
		var calls [50]call
		var runs [len(calls)]*mobulav1.Execute
		for i := range calls {
			calls[i] = d.submit(m, on(a))
			runs[i] = wk.executes(calls[i])
		}
		for _, e := range runs {
			wk.failed(e)
		}
		for _, c := range calls {
			wk.done(wk.executes(c), "second")
			d.result(c, 0)
		}
		wk.crash()
		d.failure(long, mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED)
	})
}

func TestARetryLeavesAPeerWhoseResourcesAreTakenAndKeepsItsCount(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, home := range []bool{true, false} {
			p := openOverloaded(t, false, retryErrors)
			p.far.failed(p.runningThere)
			other := p.far.executes(p.queued)
			wait.UntilMet(t, func() (why string) {
				p.there.locked(func(n *Node) {
					if _, forwarded := onlyLink(n); forwarded.class.Queued() == 0 {
						why = "the owner has not counted the retry"
					}
				})
				return why
			})
			p.there.locked(func(n *Node) {
				l, forwarded := onlyLink(n)
				n.spillback.declineQueued(forwarded.class)
				if home {
					delete(l.offered, forwarded) // The peer reports no more capacity.
				}
			})
			p.flush(p.there)
			wk, e, c := p.far, other, p.queued
			if home {
				wk, e, c = p.near, p.running, p.busy
			}
			wk.done(e, "")
			p.d.result(c, 0)
			for attempt := uint32(2); attempt <= 3; attempt++ {
				if e = wk.executes(p.long); e.GetAttempt() != attempt {
					t.Fatalf("attempt %d, want %d", e.GetAttempt(), attempt)
				}
				wk.failed(e)
			}
			p.d.failure(p.long, mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED)
		}
	})
}
