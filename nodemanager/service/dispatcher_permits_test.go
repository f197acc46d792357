package service

import (
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// These tests cover tasks that must not run twice, and wait behind each other in an isolated worker.

// onceLane is a worker that has been sent three such tasks.
type onceLane struct {
	w     *world
	d, wk *peer
	calls [3]call
	runs  [3]*mobulav1.Execute
}

// onceAlone makes a template isolated and without retries.
func onceAlone(m *mobulav1.Template) {
	m.Options = &mobulav1.Options{Isolation: mobulav1.Isolation_ISOLATION_PROCESS, MaxRetries: new(int32(0))}
}

func openOnceLane(t *testing.T, change ...func(*Config)) *onceLane {
	t.Helper()
	w := open(t, append(change, piped, func(c *Config) { c.Scheduler.RevokeAfterNs = int64(time.Hour) })...)
	l := &onceLane{w: w, d: w.driver()}
	f := l.d.template(aFunction, onceAlone)
	first := l.d.submit(f)
	x := w.process()
	l.wk = x.peer(w)
	h := x.hello()
	h.UsesPermits = true
	l.wk.send(h)
	expect[*mobulav1.Welcome](l.wk)
	l.wk.done(l.wk.executes(first), "first")
	l.d.result(first, 0)
	warm(l.d, l.wk, f)
	for i := range l.calls {
		l.calls[i] = l.d.submit(f)
		l.runs[i] = l.wk.executes(l.calls[i])
		if l.runs[i].GetNeedsPermit() != (i > 0) {
			t.Fatalf("task %d of the lane needs a permit: %v", i, i == 0)
		}
	}
	return l
}

// runElsewhere checks that a new worker gets the calls, in their first attempt.
func (l *onceLane) runElsewhere(calls ...call) {
	l.w.t.Helper()
	wk := l.w.worker()
	for _, c := range calls {
		e := wk.executes(c)
		wk.done(e, "elsewhere")
		if got := l.d.result(c, 0); got != "elsewhere" || e.GetAttempt() != 1 {
			l.w.t.Errorf("attempt %d ends with %s", e.GetAttempt(), got)
		}
	}
}

func startPermit() *mobulav1.Query {
	return &mobulav1.Query{Kind: &mobulav1.Query_StartPermit{StartPermit: &mobulav1.StartPermit{}}}
}

// permit asks for a permit, and returns for how long it is valid.
func (l *onceLane) permit() int64 {
	l.w.t.Helper()
	l.wk.send(startPermit())
	return expect[*mobulav1.Reply](l.wk).GetPermitNs()
}

func TestAWorkerWithoutPermitsGetsOneTaskWithoutRetriesAtATime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, piped)
		d := w.driver()
		f := d.template(aFunction, onceAlone)
		first := d.submit(f)
		wk := w.worker()
		wk.done(wk.executes(first), "first")
		d.result(first, 0)
		warm(d, wk, f)
		head := d.submit(f)
		d.submit(f)
		d.silence()
		wk.executes(head)
		wk.silence()
	})
}

func TestACrashFailsOnlyTheOldestUnfinishedTask(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := openOnceLane(t)
		l.wk.done(l.runs[0], "kept")
		l.wk.hungUp() // The fake process would close the node's end too.
		l.wk.crash()
		if got := l.d.result(l.calls[0], 0); got != "kept" {
			t.Error(got)
		}
		l.d.failure(l.calls[1], crashed)
		l.runElsewhere(l.calls[2])
	})
}

func TestNoTaskRunsAgainIfTheWorkersLastFramesWereNotRead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := openOnceLane(t)
		l.wk.send(&mobulav1.Welcome{}) // a violation, after which the node reads no more
		l.wk.cutOff()
		l.wk.crash()
		for sequence, got := range l.d.results(l.calls[:]...) {
			if got != crashed.String() {
				t.Errorf("submission %d ends with %s", sequence, got)
			}
		}
	})
}

func TestAForcedCancellationKillsASilentWorkerAndSparesItsQueue(t *testing.T) {
	t.Parallel()
	l := openOnceLane(t)
	l.d.cancel(l.calls[0], true)
	l.wk.order()
	l.d.failure(l.calls[0], cancelled)
	l.runElsewhere(l.calls[1:]...)
}

func TestAnAbandonedTaskDoesNotHoldUpTheTasksBehindIt(t *testing.T) {
	t.Parallel()
	l := openOnceLane(t, impatient)
	l.d.cancel(l.calls[0], false)
	l.d.failure(l.calls[0], cancelled)
	l.wk.order()
	l.runElsewhere(l.calls[1:]...)
}

func TestAForcedCancellationOfAQueuedTaskSparesTheRunningTask(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := openOnceLane(t)
		l.d.cancel(l.calls[2], true)
		expect[*mobulav1.CancelTask](l.wk)
		l.wk.done(l.runs[0], "spared")
		if valid := l.permit(); valid != 0 {
			t.Errorf("the worker may reach the cancelled task for %d ns", valid)
		}
		// It has ignored the cancellation.
		l.wk.send(&mobulav1.Done{Handle: l.runs[1].GetHandle(), Results: [][]byte{value("also spared")}}, startPermit())
		l.wk.order()
		got := l.d.results(l.calls[:]...)
		for i, want := range []string{"spared", "also spared", cancelled.String()} {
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
		l.wk.done(l.runs[0], "done")
		if valid := l.permit(); valid <= 0 {
			t.Errorf("the permit is valid for %d ns", valid)
		}
	})
}

func TestADriverCannotAskForAPermit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := open(t).driver()
		d.send(startPermit())
		d.cutOff()
	})
}

func TestAForcedCancellationInterruptsAQueuedTaskThatMayBeRetried(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, piped, func(c *Config) { c.Scheduler.RevokeAfterNs = int64(time.Hour) })
		d, wk, _, behind, _, waits := w.fillLane()
		d.cancel(behind, true)
		if m := expect[*mobulav1.CancelTask](wk); m.GetHandle() != waits.GetHandle() {
			t.Errorf("%v", m)
		}
		wk.order() // The worker does not return the task, so it may be running it.
		d.failure(behind, cancelled)
	})
}
