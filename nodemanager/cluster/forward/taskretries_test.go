package forward_test

import (
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

func maxRetries(n int32) func(*mobulav1.Template) {
	return nodetest.Options(func(o *mobulav1.Options) { o.MaxRetries = &n })
}

// executesAttempt is Executes for one attempt.
func executesAttempt(p *nodetest.Peer, c nodetest.Call, attempt uint32) *mobulav1.Execute {
	p.T.Helper()
	e := p.Executes(c)
	if e.GetAttempt() != attempt {
		p.T.Fatalf("attempt %d runs, and not attempt %d", e.GetAttempt(), attempt)
	}
	return e
}

func TestTheOwnerCountsTheRetriesOfAPeer(t *testing.T) {
	t.Parallel()
	for name, failOnce := range map[string]func(*nodetest.World, *nodetest.Peer, *mobulav1.Execute) *nodetest.Peer{
		"a crash": func(w *nodetest.World, far *nodetest.Peer, _ *mobulav1.Execute) *nodetest.Peer {
			far.Crash()
			return w.Worker()
		},
		"an exception": func(_ *nodetest.World, far *nodetest.Peer, e *mobulav1.Execute) *nodetest.Peer {
			far.Failed(e, "ValueError")
			return far
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			here, there := nodetest.OpenTwo(t, nodetest.OnlyThere)
			d := here.Driver()
			retryErrors := nodetest.Options(func(o *mobulav1.Options) {
				o.RetryExceptions, o.RetryDelayNs = true, new(int64(0))
			})
			c := d.Submit(d.Template(nodetest.AFunction, nodetest.Only("far"), maxRetries(1), retryErrors))
			far := there.Worker()
			executesAttempt(failOnce(there, far, executesAttempt(far, c, 1)), c, 2)
			there.LoseJobs()
			if e := d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_NODE_LOST); !strings.Contains(e.GetHint(),
				"tried 2 times") {
				t.Errorf("the hint is %q", e.GetHint())
			}
		})
	}
}

func TestAPeerGetsOnlyTheRetriesThatAreLeft(t *testing.T) {
	t.Parallel()
	here, there := nodetest.OpenTwo(t, nodetest.OnlyThere)
	d := here.Driver()
	c := d.Submit(d.Template(nodetest.AFunction, nodetest.Only("far"), maxRetries(1)))
	executesAttempt(there.Worker(), c, 1)
	there.LoseJobs()
	here.Alone()
	far := there.Worker()
	executesAttempt(far, c, 2)
	far.Crash()
	d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_WORKER_CRASHED)
}

func TestRetriesAndReconstructionsShareTheirLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t, nodetest.OnlyThere)
		d := here.Driver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Only("far"), maxRetries(1)))
		far := there.Worker()
		executesAttempt(far, c, 1)
		far.Crash()
		far = there.Worker()
		e := executesAttempt(far, c, 2)
		far.Send(
			&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Stored(far.Room(1<<20), 0)}},
		)
		d.Result(c, 0)
		there.Lose()
		here.Alone()
		d.Get(c.Object(0))
		lost := nodetest.Expect[*mobulav1.Result](d)
		if e := errorvalue.Decode(lost.GetValue()); e.GetKind() != mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST {
			t.Errorf("the driver gets %v", e)
		}
	})
}
