package service

import (
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
)

func maxRetries(n int32) func(*mobulav1.Template) {
	return options(func(o *mobulav1.Options) { o.MaxRetries = &n })
}

// executesAttempt is executes for one attempt.
func (p *peer) executesAttempt(c call, attempt uint32) *mobulav1.Execute {
	p.t.Helper()
	e := p.executes(c)
	if e.GetAttempt() != attempt {
		p.t.Fatalf("attempt %d runs, and not attempt %d", e.GetAttempt(), attempt)
	}
	return e
}

func TestTheOwnerCountsTheRetriesOfAPeer(t *testing.T) {
	t.Parallel()
	for name, failOnce := range map[string]func(*world, *peer, *mobulav1.Execute) *peer{
		"a crash": func(w *world, far *peer, _ *mobulav1.Execute) *peer { far.crash(); return w.worker() },
		"an exception": func(_ *world, far *peer, e *mobulav1.Execute) *peer {
			far.failed(e, "ValueError")
			return far
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			here, there := openTwo(t, onlyThere)
			d := here.driver()
			c := d.submit(d.template(aFunction, only("far"), maxRetries(1),
				options(func(o *mobulav1.Options) { o.RetryExceptions, o.RetryDelayNs = true, new(int64(0)) })))
			far := there.worker()
			failOnce(there, far, far.executesAttempt(c, 1)).executesAttempt(c, 2)
			there.loseJobs()
			if e := d.failure(c, mobulav1.ErrorKind_ERROR_KIND_NODE_LOST); !strings.Contains(e.GetHint(),
				"tried 2 times") {
				t.Errorf("the hint is %q", e.GetHint())
			}
		})
	}
}

func TestAPeerGetsOnlyTheRetriesThatAreLeft(t *testing.T) {
	t.Parallel()
	here, there := openTwo(t, onlyThere)
	d := here.driver()
	c := d.submit(d.template(aFunction, only("far"), maxRetries(1)))
	there.worker().executesAttempt(c, 1)
	there.loseJobs()
	here.alone()
	far := there.worker()
	far.executesAttempt(c, 2)
	far.crash()
	d.failure(c, mobulav1.ErrorKind_ERROR_KIND_WORKER_CRASHED)
}

func TestRetriesAndReconstructionsShareTheirLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openTwo(t, onlyThere)
		d := here.driver()
		c := d.submit(d.template(aFunction, only("far"), maxRetries(1)))
		far := there.worker()
		far.executesAttempt(c, 1)
		far.crash()
		far = there.worker()
		e := far.executesAttempt(c, 2)
		far.send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{stored(far.room(1<<20), 0)}})
		d.result(c, 0)
		there.lose()
		here.alone()
		d.get(c.object(0))
		if e := errorvalue.Decode(
			expect[*mobulav1.Result](d).GetValue(),
		); e.GetKind() != mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST {
			t.Errorf("the driver gets %v", e)
		}
	})
}
