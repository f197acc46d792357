package speculation_test

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"pgregory.net/rapid"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/pure/speculation"
)

const (
	usual = int64(500 * time.Millisecond)
	step  = int64(10 * time.Millisecond)
)

// measured returns a kind of which some tasks have taken the usual time.
func measured(tasks int) *speculation.Kind {
	k := new(speculation.Kind)
	for range tasks {
		k.Finished(usual)
	}
	return k
}

// race is one task of a model in which a CPU is always idle. Its attempts would run for first and for extra.
type race struct {
	first, extra int64

	begun       int64 // when the extra attempt has started; 0 unless it runs
	left        int
	ended, cost int64 // when the task has finished, and the run time of all its attempts
}

// runRound runs tasks at the same time, and returns when all have finished.
func runRound(k *speculation.Kind, tasks []*race) (elapsed int64) {
	for running := len(tasks); running > 0; {
		elapsed += step
		for _, r := range tasks {
			if r.ended == 0 && r.advance(k, elapsed) {
				r.ended = elapsed
				running--
			}
		}
	}
	return elapsed
}

// advance reports whether the task has finished at some time.
func (r *race) advance(k *speculation.Kind, now int64) bool {
	if r.cost += step; r.begun != 0 {
		r.cost += step
	}
	switch {
	case now >= r.first:
		if k.Finished(r.first); r.begun != 0 {
			k.Lost(now - r.begun)
		}
		return true
	case r.begun != 0 && now-r.begun >= r.extra:
		k.Won()
		k.Finished(r.extra)
		return true
	}
	switch speculation.Decide(&speculation.Task{
		Kind: k, Left: r.left, First: speculation.Attempt{Age: now},
		Extra: speculation.Attempt{Age: now - r.begun}, HasExtra: r.begun != 0,
	}) {
	case speculation.StartForSlowness:
		k.Started()
		r.begun = now
		r.left--
	case speculation.DropExtra:
		k.Lost(now - r.begun)
		r.begun = 0
	default:
	}
	return false
}

func TestASlowHostCostsEachRoundLessThanTwoAndAHalfUsualTimes(t *testing.T) {
	t.Parallel()
	k := new(speculation.Kind)
	for round := range 100 {
		tasks := make([]*race, 8)
		for i := range tasks {
			if tasks[i] = (&race{first: usual, extra: usual, left: 1}); i >= 6 {
				tasks[i].first = 10 * usual
			}
		}
		if elapsed := runRound(k, tasks); elapsed > usual*5/2 {
			t.Fatalf("round %d takes %v", round, time.Duration(elapsed))
		}
	}
}

func TestTheBudgetGrowsUntilItCoversALargeSlowHost(t *testing.T) {
	t.Parallel()
	k, elapsed := new(speculation.Kind), int64(0)
	for range 3 {
		tasks := make([]*race, 256)
		for i := range tasks {
			if tasks[i] = (&race{first: usual, extra: usual, left: 1}); i >= 192 {
				tasks[i].first = 10 * usual
			}
		}
		elapsed = runRound(k, tasks)
	}
	if elapsed > usual*5/2 {
		t.Errorf("the third round takes %v", time.Duration(elapsed))
	}
}

func TestExtraAttemptsAddLittleWorkOnHealthyHosts(t *testing.T) {
	t.Parallel()
	for name, duration := range map[string]func(*rand.Rand) float64{
		"equal":       func(*rand.Rand) float64 { return 1 },
		"log-normal":  func(r *rand.Rand) float64 { return math.Exp(r.NormFloat64()) },
		"exponential": func(r *rand.Rand) float64 { return r.ExpFloat64() },
		"a few huge":  func(r *rand.Rand) float64 { return float64(1 + 99*(r.IntN(50)/49)) },
		"two sizes":   func(r *rand.Rand) float64 { return float64(1 + 4*(r.IntN(3)/2)) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			k, random := new(speculation.Kind), rand.New(rand.NewPCG(1, 2))
			var needed, spent int64
			for range 125 {
				tasks := make([]*race, 8)
				for i := range tasks {
					d := step * (1 + int64(duration(random)*float64(usual/step)))
					tasks[i], needed = &race{first: d, extra: d, left: 2}, needed+d
				}
				runRound(k, tasks)
				for _, r := range tasks {
					spent += r.cost
				}
			}
			if added := float64(spent-needed) / float64(needed); added >= 0.02 {
				t.Errorf("the extra attempts add %.1f %%", 100*added)
			}
		})
	}
}

func TestDecisionsKeepTheInvariants(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		attempt := func() speculation.Attempt {
			return speculation.Attempt{
				Age: rapid.Int64Range(0, 20*usual).Draw(t, "age"), Silent: rapid.Bool().Draw(t, "silent"),
				Waits: rapid.Bool().Draw(t, "waits"), Committed: rapid.Bool().Draw(t, "committed"),
			}
		}
		samples := rapid.IntRange(0, 5).Draw(t, "samples")
		task := &speculation.Task{
			Kind: measured(samples), Left: rapid.IntRange(0, 2).Draw(t, "left"), First: attempt(), Extra: attempt(),
			HasExtra: rapid.Bool().Draw(t, "has extra"),
		}
		first, mayStart := task.First, !task.HasExtra && task.Left > 0 && !task.First.Committed && !task.First.Waits
		var right bool
		switch speculation.Decide(task) {
		case speculation.StartForSilence:
			right = mayStart && first.Silent
		case speculation.StartForSlowness:
			right = mayStart && samples >= 3 && first.Age > usual*5/4
		case speculation.DropFirst:
			right = task.HasExtra && (!task.Extra.Silent || first.Silent)
		case speculation.DropExtra:
			right = task.HasExtra && (!first.Silent || task.Extra.Waits)
		case speculation.Continue:
			right = (!mayStart || !first.Silent) && (!task.HasExtra || !task.Extra.Waits)
		}
		if !right {
			t.Fatalf("the action for %+v is %d", task, speculation.Decide(task))
		}
	})
}

func TestASilentNodeNeedsNoBudget(t *testing.T) {
	t.Parallel()
	k := measured(3)
	k.Started()
	k.Lost(100 * usual)
	task := &speculation.Task{Kind: k, Left: 1, First: speculation.Attempt{Age: 10 * usual}}
	slow := speculation.Decide(task)
	if task.First.Silent = true; slow != speculation.Continue ||
		speculation.Decide(task) != speculation.StartForSilence {
		t.Errorf("the actions are %d and %d", slow, speculation.Decide(task))
	}
}

func TestAPeerIsSilentOnlyAfterAnUnansweredQuestion(t *testing.T) {
	t.Parallel()
	const second = int64(time.Second)
	var p speculation.Peer
	if p.StartProbe(0, second/4) || p.Silent(0, 60*second) {
		t.Error("a peer that has just been heard is asked, or one that was never asked is silent")
	}
	if !p.StartProbe(0, 60*second) || p.StartProbe(0, 61*second) {
		t.Error("a quiet peer does not get exactly one question")
	}
	if p.Silent(0, 61*second) || !p.Silent(0, 62*second) || p.Silent(61*second, 62*second) {
		t.Error("the silence does not begin with the question, or a frame does not end it")
	}
	if p.ProbeEnded(63 * second); p.Silent(0, 63*second) || p.StartProbe(0, 63*second) {
		t.Error("an answer does not count")
	}
}

func TestOnlyTheProgramsOwnFailuresFailATaskWithTwoAttempts(t *testing.T) {
	t.Parallel()
	crash := &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_WORKER_CRASHED}
	raised := &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED}
	if speculation.FailsTask(crash, false) || !speculation.FailsTask(crash, true) ||
		!speculation.FailsTask(raised, false) || !speculation.FailsTask(nil, false) {
		t.Error("a crash fails the task, or an error, a stop or a failed argument does not")
	}
}
