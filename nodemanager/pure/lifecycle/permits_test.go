package lifecycle

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// The node's view may be stale, a worker may read nothing for any time, and a kill takes time. Still only the tasks
// that crash or are cancelled may fail.
func TestATaskThatRunsAtMostOnceFailsOnlyByItsOwnFault(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld(t, scheduler.Isolated)
		w.permits = true
		for range 4 { // so that lanes are deep
			w.submit(&w.once, 0)
			w.rest()
		}
		atFault := make(map[*submission]bool)
		for range 300 {
			w.moveWithPermits(t, atFault)
		}
		w.rest()
		for _, x := range w.tasks {
			if !atFault[x] && (x.began != 1 || x.outcome != nil) {
				t.Fatalf("task %d began %d times and ends with %v", x.number, x.began, x.outcome)
			}
		}
	})
}

// moveWithPermits makes one random move, and notes the tasks that crash or are cancelled.
func (w *world) moveWithPermits(t *rapid.T, atFault map[*submission]bool) {
	if len(w.processes) == 0 || !slices.ContainsFunc(w.tasks, func(x *submission) bool { return !x.ended }) {
		for range 8 {
			x := w.newTask(&w.once)
			x.pull = rapid.SampledFrom([]int64{0, 0, 0, 1e6}).Draw(t, "pull")
			w.l.Schedule(&x.Task, w.now)
			w.applyEffects()
		}
	}
	if len(w.processes) == 0 {
		return
	}
	p := rapid.SampledFrom(w.processes).Draw(t, "process")
	running := len(p.runs) > 0 && p.runs[0].began
	switch move := rapid.SampledFrom([]string{
		"advance", "time", "owner reads", "process reads", "round trip", "cancel", "crash",
	}).Draw(t, "move"); {
	case move == "advance":
		if running {
			w.finish(p, p.runs[0], nil)
		}
		w.begin(p)
	case move == "time":
		w.fireTimer()
	case move == "owner reads":
		w.receiveFrames(p)
	case move == "process reads":
		p.read()
	case move == "round trip":
		all(func() bool { return w.receiveFrames(p) })
		all(p.read)
	case move == "cancel" && len(p.permits.sent) > 0:
		x := submissionOf(rapid.SampledFrom(p.permits.sent).Draw(t, "task"))
		atFault[x] = true
		w.stop(x, rapid.IntRange(0, 3).Draw(t, "force") < 3)
	case move == "crash" && running:
		atFault[p.runs[0].task] = true
		w.die(p, "")
	}
}

// The worker reads nothing, so it neither answers a Revoke nor sees the cancellation.
func TestAKillForATaskThatIsJustFinishingDoesNotHitTheNextTask(t *testing.T) {
	t.Parallel()
	for name, advancesFirst := range map[string]bool{"its outcome is in flight": true, "the kill is in flight": false} {
		w := newWorld(t, scheduler.Isolated)
		w.permits = true
		for range 4 {
			w.submit(&w.once, 0)
			w.rest()
		}
		for range 16 {
			w.submit(&w.once, 0)
		}
		p := w.processes[0]
		all(p.read)
		w.finish(p, w.begin(p), nil)
		w.begin(p) // asks for a permit
		all(func() bool { return w.receiveFrames(p) })
		all(p.read)
		target := w.begin(p)
		advance := func() {
			w.finish(p, target, nil)
			w.begin(p)
		}
		if advancesFirst {
			advance()
		}
		w.stop(target.task, true)
		all(func() bool { return !p.Exiting() && w.now < 2*permitNs && w.fireTimer() })
		if p.Exiting() == advancesFirst {
			t.Errorf("%s: the worker is killed: %v", name, p.Exiting())
		}
		if !advancesFirst {
			advance()
		}
		all(func() bool { return p.Exiting() && !p.dead && w.fireTimer() })
		w.rest()
		for _, x := range w.tasks {
			if x.began != 1 || x.outcome != nil {
				t.Errorf("%s: task %d began %d times and ends with %v", name, x.number, x.began, x.outcome)
			}
		}
	}
}
