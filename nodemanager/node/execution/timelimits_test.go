package execution_test

import (
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

func retryDelay(d time.Duration) func(*mobulav1.Template) {
	return nodetest.Options(func(o *mobulav1.Options) { o.RetryDelayNs = new(int64(d)) })
}

func retryDelayMax(d time.Duration) func(*mobulav1.Template) {
	return nodetest.Options(func(o *mobulav1.Options) { o.RetryDelayMaxNs = int64(d) })
}

var retryCalls = nodetest.Options(
	func(o *mobulav1.Options) { o.RetryExceptions, o.MaxTaskRetries = true, new(int32(1)) },
)

func TestATimeLimitCountsFromTheStartAndSparesOtherTasks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, piped)
		d := w.Driver()
		f := d.Template(nodetest.AFunction, nodetest.TimeLimit(1))
		first := d.Submit(f)
		wk := w.ReportingWorker()
		wk.Done(wk.Executes(first), "never started")
		d.Result(first, 0)
		warm(d, wk, f)
		slow, next := d.Submit(f), d.Submit(f)
		d.Silence()
		e := wk.Executes(slow)
		wk.Silence()
		wk.Send(&mobulav1.Unblocked{Handle: e.GetHandle(), Started: true})
		d.Failure(slow, nodetest.Overran)
		if e := w.ReportingWorker().Executes(next); e.GetAttempt() != 1 || !e.GetReportStart() {
			t.Errorf("the next task is %v", e)
		}
	})
}

func TestAForwardedTaskIsRetriedAfterItsTimeLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenBoth(t)
		d := here.Driver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Only("far"), retryErrors, nodetest.TimeLimit(1),
			retryDelay(1)))
		for range 3 {
			wk := there.ReportingWorker()
			wk.Send(&mobulav1.Unblocked{Handle: wk.Executes(c).GetHandle(), Started: true})
		}
		if e := d.Failure(c, nodetest.Overran); e.GetAttempt() != 3 {
			t.Errorf("the error is %v", e)
		}
	})
}

func TestInvalidDurationsAreRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		sharing := nodetest.Options(func(o *mobulav1.Options) {
			o.TimeLimitNs, o.Isolation = 1, mobulav1.Isolation_ISOLATION_SHARED
		})
		for i, change := range []func(*mobulav1.Template){
			nodetest.TimeLimit(-1), nodetest.TimeLimit(1 << 62), retryDelay(-1), retryDelay(1 << 62), sharing,
			retryDelayMax(-1), retryDelayMax(time.Millisecond), retryDelayMax(1 << 62),
		} {
			if w.RefusalOf(t, nodetest.AFunction, change) == "" {
				t.Errorf("case %d is accepted", i)
			}
		}
	})
}

func TestAPausedTaskHoldsNoResources(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, piped)
		d := w.Driver()
		f := d.Template(nodetest.AFunction, retryErrors, retryDelay(time.Hour))
		c := d.Submit(f)
		wk := w.Worker()
		wk.Failed(wk.Executes(c))
		wk.Failed(wk.Executes(d.Submit(f))) // This task is still paused when the job finishes.
		wk.Silence()
		d.Cancel(c, false)
		if e := d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_CANCELLED); e.GetExecution() == nodetest.NotExecuted {
			t.Errorf("the error is %v", e)
		}
	})
}

func TestRetriesBackOff(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		a := d.Submit(d.Template(nodetest.AnActor))
		wk := w.Worker()
		wk.Done(wk.Executes(a), "")
		const retries = 6
		often := nodetest.Options(
			func(o *mobulav1.Options) { o.RetryExceptions, o.MaxTaskRetries = true, new(int32(retries)) },
		)
		c := d.Submit(d.Template(nodetest.AMethod, often, retryDelay(time.Millisecond), retryDelayMax(time.Second)),
			nodetest.On(a))
		began := time.Now()
		for range retries {
			wk.Failed(wk.Executes(c))
		}
		wk.Executes(c)
		if took, least := time.Since(began), (1<<retries-1)*time.Millisecond; took < least {
			t.Errorf("the pauses took %v, want at least %v", took, least)
		}
	})
}

func TestABackoffThatCannotGrowIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := nodetest.Open(t).Driver()
		d.Failure(d.Submit(d.Template(nodetest.AFunction, retryDelay(0), retryDelayMax(time.Second))),
			mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT)
	})
}

func TestPausedCallsKeepTheirOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		a := d.Submit(d.Template(nodetest.AnActor))
		wk := w.Worker()
		wk.Done(wk.Executes(a), "")
		d.Result(a, 0)
		long := d.Submit(d.Template(nodetest.AMethod, retryCalls, retryDelay(time.Hour)), nodetest.On(a))
		wk.Failed(wk.Executes(long))
		m := d.Template(nodetest.AMethod, retryCalls, retryDelay(time.Millisecond))
		var calls [50]nodetest.Call
		var runs [len(calls)]*mobulav1.Execute
		for i := range calls {
			calls[i] = d.Submit(m, nodetest.On(a))
			runs[i] = wk.Executes(calls[i])
		}
		for _, e := range runs {
			wk.Failed(e)
		}
		for _, c := range calls {
			wk.Done(wk.Executes(c), "second")
			d.Result(c, 0)
		}
		wk.Crash()
		d.Failure(long, mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED)
	})
}

var retryErrors = nodetest.Options(func(o *mobulav1.Options) {
	o.RetryExceptions, o.MaxRetries, o.RetryDelayNs = true, new(int32(2)), new(int64)
})
