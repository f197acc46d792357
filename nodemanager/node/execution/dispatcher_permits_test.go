package execution_test

import (
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

// These tests cover tasks that must not run twice, and wait behind each other in an isolated worker.

// onceLane is a worker that has been sent three such tasks.
type onceLane struct {
	w     *nodetest.World
	d, wk *nodetest.Peer
	calls [3]nodetest.Call
	runs  [3]*mobulav1.Execute
}

// onceAlone makes a template isolated and without retries.
func onceAlone(m *mobulav1.Template) {
	m.Options = &mobulav1.Options{Isolation: mobulav1.Isolation_ISOLATION_PROCESS, MaxRetries: new(int32(0))}
}

func openOnceLane(t *testing.T, change ...func(*kernel.Config)) *onceLane {
	t.Helper()
	w := nodetest.Open(
		t,
		append(change, piped, func(c *kernel.Config) { c.Scheduler.RevokeAfterNs = int64(time.Hour) })...)
	l := &onceLane{w: w, d: w.Driver()}
	f := l.d.Template(nodetest.AFunction, onceAlone)
	first := l.d.Submit(f)
	x := w.Process()
	l.wk = x.Peer(w)
	h := x.Hello()
	h.UsesPermits = true
	l.wk.Send(h)
	nodetest.Expect[*mobulav1.Welcome](l.wk)
	l.wk.Done(l.wk.Executes(first), "first")
	l.d.Result(first, 0)
	warm(l.d, l.wk, f)
	for i := range l.calls {
		l.calls[i] = l.d.Submit(f)
		l.runs[i] = l.wk.Executes(l.calls[i])
		if l.runs[i].GetNeedsPermit() != (i > 0) {
			t.Fatalf("task %d of the lane needs a permit: %v", i, i == 0)
		}
	}
	return l
}

// runElsewhere checks that a new worker gets the calls, in their first attempt.
func (l *onceLane) runElsewhere(calls ...nodetest.Call) {
	l.w.T.Helper()
	wk := l.w.Worker()
	for _, c := range calls {
		e := wk.Executes(c)
		wk.Done(e, "elsewhere")
		if got := l.d.Result(c, 0); got != "elsewhere" || e.GetAttempt() != 1 {
			l.w.T.Errorf("attempt %d ends with %s", e.GetAttempt(), got)
		}
	}
}

func startPermit() *mobulav1.Query {
	return &mobulav1.Query{Kind: &mobulav1.Query_StartPermit{StartPermit: &mobulav1.StartPermit{}}}
}

// permit asks for a permit, and returns for how long it is valid.
func (l *onceLane) permit() int64 {
	l.w.T.Helper()
	l.wk.Send(startPermit())
	return nodetest.Expect[*mobulav1.Reply](l.wk).GetPermitNs()
}

func TestAWorkerWithoutPermitsGetsOneTaskWithoutRetriesAtATime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, piped)
		d := w.Driver()
		f := d.Template(nodetest.AFunction, onceAlone)
		first := d.Submit(f)
		wk := w.Worker()
		wk.Done(wk.Executes(first), "first")
		d.Result(first, 0)
		warm(d, wk, f)
		head := d.Submit(f)
		d.Submit(f)
		d.Silence()
		wk.Executes(head)
		wk.Silence()
	})
}

func TestACrashFailsOnlyTheOldestUnfinishedTask(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := openOnceLane(t)
		l.wk.Done(l.runs[0], "kept")
		l.wk.HungUp() // The fake process would close the node's end too.
		l.wk.Crash()
		if got := l.d.Result(l.calls[0], 0); got != "kept" {
			t.Error(got)
		}
		l.d.Failure(l.calls[1], nodetest.Crashed)
		l.runElsewhere(l.calls[2])
	})
}

func TestNoTaskRunsAgainIfTheWorkersLastFramesWereNotRead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := openOnceLane(t)
		l.wk.Send(&mobulav1.Welcome{}) // a violation, after which the node reads no more
		l.wk.CutOff()
		l.wk.Crash()
		for sequence, got := range l.d.Results(l.calls[:]...) {
			if got != nodetest.Crashed.String() {
				t.Errorf("submission %d ends with %s", sequence, got)
			}
		}
	})
}

func TestAForcedCancellationKillsASilentWorkerAndSparesItsQueue(t *testing.T) {
	t.Parallel()
	l := openOnceLane(t)
	l.d.Cancel(l.calls[0], true)
	l.wk.Order()
	l.d.Failure(l.calls[0], nodetest.Cancelled)
	l.runElsewhere(l.calls[1:]...)
}

func TestAnAbandonedTaskDoesNotHoldUpTheTasksBehindIt(t *testing.T) {
	t.Parallel()
	l := openOnceLane(t, nodetest.Impatient)
	l.d.Cancel(l.calls[0], false)
	l.d.Failure(l.calls[0], nodetest.Cancelled)
	l.wk.Order()
	l.runElsewhere(l.calls[1:]...)
}

func TestAForcedCancellationOfAQueuedTaskSparesTheRunningTask(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := openOnceLane(t)
		l.d.Cancel(l.calls[2], true)
		nodetest.Expect[*mobulav1.CancelTask](l.wk)
		l.wk.Done(l.runs[0], "spared")
		if valid := l.permit(); valid != 0 {
			t.Errorf("the worker may reach the cancelled task for %d ns", valid)
		}
		// It has ignored the cancellation.
		l.wk.Send(&mobulav1.Done{Handle: l.runs[1].GetHandle(), Results: [][]byte{nodetest.Value("also spared")}},
			startPermit())
		l.wk.Order()
		got := l.d.Results(l.calls[:]...)
		for i, want := range []string{"spared", "also spared", nodetest.Cancelled.String()} {
			if got[l.calls[i].GetSequence()] != want {
				t.Errorf("outcomes %v", got)
			}
		}
	})
}

func TestAPermitCoversLaterTasks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := openOnceLane(t)
		l.wk.Done(l.runs[0], "done")
		if valid := l.permit(); valid <= 0 {
			t.Errorf("the permit is valid for %d ns", valid)
		}
	})
}

func TestADriverCannotAskForAPermit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := nodetest.Open(t).Driver()
		d.Send(startPermit())
		d.CutOff()
	})
}

func TestAForcedCancellationInterruptsAQueuedTaskThatMayBeRetried(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, piped, func(c *kernel.Config) { c.Scheduler.RevokeAfterNs = int64(time.Hour) })
		d, wk, _, behind, _, waits := fillLane(w)
		d.Cancel(behind, true)
		if m := nodetest.Expect[*mobulav1.CancelTask](wk); m.GetHandle() != waits.GetHandle() {
			t.Errorf("%v", m)
		}
		wk.Order() // The worker does not return the task, so it may be running it.
		d.Failure(behind, nodetest.Cancelled)
	})
}
