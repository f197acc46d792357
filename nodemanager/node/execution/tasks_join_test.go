package execution_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

// Tasks that are submitted again, and failures that pass through tasks.

func TestATaskThatIsSubmittedAgainJoinsTheOneThatRuns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		f := d.Template(nodetest.AFunction)
		c := d.Submit(f)
		again := d.Submit(f, nodetest.As(c.ID))
		wk := w.Worker()
		wk.Done(wk.Executes(c), "once")
		if got := d.Results(c, again); got[1] != "once" || got[2] != "once" {
			t.Errorf("outcomes %v", got)
		}
		third := d.Submit(f, nodetest.As(c.ID))
		if got := d.Result(third, 0); got != "once" {
			t.Error(got)
		}
		wk.Silence()
		d.Release(c.Object(0), c.Object(0))
		d.Has(1)
		d.Release(c.Object(0))
		d.Has(0)
	})
}

func TestAFailedTaskThatIsSubmittedAgainRunsAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		f := d.Template(nodetest.AFunction)
		c := d.Submit(f)
		wk := w.Worker()
		wk.Failed(wk.Executes(c))
		d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED)
		again := d.Submit(f, nodetest.As(c.ID))
		wk.Done(wk.Executes(again), "this time")
		if got := d.Result(again, 0); got != "this time" {
			t.Error(got)
		}
		d.Goodbye()
		w.Quiescent()
	})
}

func TestHoldsOnAFailedResultCountForItsSuccessor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		f := d.Template(nodetest.AFunction)
		c := d.Submit(f)
		wk := w.Worker()
		wk.Failed(wk.Executes(c))
		d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED)
		wk.Hold(c.Object(0))
		wk.Silence()
		again := d.Submit(f, nodetest.As(c.ID))
		wk.Done(wk.Executes(again), "this time")
		d.Result(again, 0)
		d.Release(c.Object(0)) // the first handle is collected
		d.Get(c.Object(0))
		if got := d.Answer(c.Object(0)); got != "this time" {
			t.Error(got)
		}
		wk.Release(c.Object(0)) // it may: it took a hold
		wk.Silence()
		d.Release(c.Object(0))
		d.Has(0)
	})
}

func TestATaskWhoseResultsPartlyLiveIsRunAgain(t *testing.T) {
	t.Parallel()
	for dropped := range uint32(2) {
		t.Run(fmt.Sprintf("without result %d", dropped), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := nodetest.Open(t)
				d := w.Driver()
				f := d.Template(nodetest.AFunction, nodetest.Returns(2))
				c := d.Submit(f)
				wk := w.Worker()
				wk.Done(wk.Executes(c), "a", "b")
				d.Result(c, 0)
				d.Result(c, 1)
				d.Release(c.Object(dropped))
				again := d.Submit(f, nodetest.As(c.ID))
				wk.Done(wk.Executes(again), "a again", "b again")
				if a, b := d.Result(again, 0), d.Result(again, 1); a != "a again" || b != "b again" {
					t.Errorf("%q, %q", a, b)
				}
				d.Goodbye()
				w.Quiescent()
			})
		})
	}
}

func TestATaskWithAnotherNumberOfResultsIsAnother(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		c := d.Submit(d.Template(nodetest.AFunction))
		again := d.Submit(d.Template(nodetest.AFunction, nodetest.Returns(2)), nodetest.As(c.ID))
		wk := w.Worker()
		wk.Done(wk.Executes(c), "one")
		d.Result(c, 0)
		wk.Done(wk.Executes(again), "two", "results")
		d.Result(again, 0)
		if got := d.Result(again, 1); got != "results" {
			t.Error(got)
		}
	})
}

func TestAFailedArgumentIsTheCauseOfTheFailure(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		f := d.Template(nodetest.AFunction)
		arg, never := d.Submit(f), d.Submit(f)
		c := d.Submit(f, nodetest.Refs(never.Object(0), arg.Object(0)))
		wk := w.Worker()
		wk.Failed(wk.Executes(arg)) // the other argument is still to come
		d.Failure(arg, mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED)
		e := d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED)
		if e.GetExecution() != nodetest.NotExecuted || e.GetCause().GetMessage() != "the user's error" ||
			string(e.GetCause().GetTaskId()) != string(arg.TaskId) {
			t.Errorf("%v", e)
		}
		late := d.Submit(f, nodetest.Refs(arg.Object(0)))
		if e := d.Failure(late, mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED); e.GetCause() == nil {
			t.Errorf("%v", e)
		}
	})
}

// Every task of a chain reports the first failure, so the error does not grow along the chain.
func TestAFailureDoesNotGrowAlongAChainOfTasks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		f := d.Template(nodetest.AFunction)
		chain := []nodetest.Call{d.Submit(f)}
		for range 400 {
			chain = append(chain, d.Submit(f, nodetest.Refs(chain[len(chain)-1].Object(0))))
		}
		wk := w.Worker()
		wk.Failed(wk.Executes(chain[0]))
		for range chain[1:] {
			nodetest.Expect[*mobulav1.Result](d)
		}
		e := d.Failure(chain[400], mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED)
		if size := e.SizeVT(); size > 2000 || e.GetCause().GetMessage() != "the user's error" {
			t.Errorf("an error of %d bytes: %.300v", size, e)
		}
	})
}

func TestAUsersErrorIsRetriedAsTheOptionsSay(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change   func(*mobulav1.Options)
		attempts int
	}{
		"not": {func(*mobulav1.Options) {}, 1},
		"any": {func(o *mobulav1.Options) { o.RetryExceptions = true }, 4},
		"of that name": {
			func(o *mobulav1.Options) {
				o.RetryExceptions, o.RetryExceptionNames = true, []string{"x", "transient"}
			}, 4,
		},
		"of other name": {
			func(o *mobulav1.Options) { o.RetryExceptions, o.RetryExceptionNames = true, []string{"x"} }, 1,
		},
		"none left": {func(o *mobulav1.Options) {
			zero := int32(0)
			o.RetryExceptions, o.MaxRetries = true, &zero
		}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := nodetest.Open(t)
				d := w.Driver()
				s := d.Submit(d.Template(nodetest.AFunction, nodetest.Options(c.change), retryDelay(0)))
				wk := w.Worker()
				for attempt := range c.attempts {
					e := wk.Executes(s)
					if int(e.GetAttempt()) != attempt+1 {
						t.Errorf("attempt %d, want %d", e.GetAttempt(), attempt+1)
					}
					wk.Failed(e, "transient")
				}
				d.Failure(s, mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED)
			})
		})
	}
}
