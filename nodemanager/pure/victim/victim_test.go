package victim

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/internal/id"
)

const mib, gib = 1 << 20, 1 << 30

// shortOf returns a shortage on a node of 64 GiB that needs so many bytes freed, including the margin of 1 %.
func shortOf(need uint64) Shortage {
	return Shortage{Used: 32*gib + need - 64*gib/100, Total: 64 * gib, Threshold: 0.5}
}

func sparedBySmall(kills int, bytes uint64) Spared {
	return Spared{Small: Tally{Kills: kills, Bytes: bytes}}
}

func TestTheRulesChooseTheRightVictim(t *testing.T) {
	t.Parallel()
	type list = []*Worker
	task := func(job byte, bytes uint64, started int64) *Worker {
		return &Worker{Job: id.Job{job}, Bytes: bytes, Started: started, Retriable: true}
	}
	small := task(1, 27*mib, 9)
	for _, c := range []struct {
		name    string
		workers list
		want    int
	}{
		{"no workers", nil, -1},
		{"an idle worker is enough", list{{Bytes: 4 * gib, Idle: true}, task(1, 9*gib, 1)}, -1},
		{"idle workers are not enough", list{{Bytes: 27 * mib, Idle: true}, task(1, 9*gib, 1)}, 1},
		{"retriable work that ends the shortage", list{{Bytes: 20 * gib}, task(1, 2*gib, 1)}, 1},
		{"several retriable tasks that end it", list{{Bytes: 2 * gib}, task(1, 600*mib, 2), task(1, 600*mib, 1)}, 1},
		{"not retriable work that is too small", list{small, {Bytes: 4 * gib}}, 1},
		{"not many small workers together", append(slices.Repeat(list{small}, 163), &Worker{Bytes: 4 * gib}), 163},
		{"the largest excess over a request", list{{Bytes: 9 * gib, Requested: 8 * gib}, {Bytes: 2 * gib}}, 1},
		{"a controller last", list{{Bytes: 2 * gib, Retriable: true, Essential: true}, {Bytes: gib}}, 1},
		{"a controller if there is nothing else", list{{Bytes: gib, Essential: true}}, 0},
		{"the newest of equal tasks", list{task(1, gib, 1), task(1, gib, 3), task(1, gib, 2)}, 1},
		{"the job with the largest sum", list{task(2, 9*gib, 9), task(1, 6*gib, 1), task(1, 6*gib, 2)}, 2},
		{"not a newer task that is much smaller", list{task(1, 10*gib, 1), task(1, 2*gib, 9)}, 0},
		{"a newer task that is half as large", list{task(1, 10*gib, 1), task(1, 5*gib, 9)}, 1},
		{"the larger of tasks that started together", list{task(1, 6*gib, 1), task(1, 10*gib, 1)}, 1},
		{
			"retriable work above its request before newer work within it",
			list{{Bytes: 2 * gib, Requested: 3 * gib, Started: 9, Retriable: true}, task(0, 3*gib, 1)}, 1,
		},
		{"some worker, if no sizes are known", list{task(1, 0, 1), task(2, 0, 2)}, 0},
		{
			"a large worker that has grown since it was spared",
			list{task(1, 2*gib, 1), {Bytes: 20 * gib, Spared: sparedBySmall(1, 19*gib)}}, 1,
		},
		{
			"not a large worker that has stayed as it was",
			list{task(1, 2*gib, 1), {Bytes: 20 * gib, Spared: sparedBySmall(9, 20*gib)}}, 0,
		},
		{
			"not a large worker that grows within its request",
			list{task(1, 2*gib, 1), {Bytes: 20 * gib, Requested: 24 * gib, Spared: sparedBySmall(1, gib)}}, 0,
		},
	} {
		if got := slices.Index(c.workers, Choose(shortOf(gib), c.workers)); got != c.want {
			t.Errorf("%s: worker %d is chosen, want %d", c.name, got, c.want)
		}
	}
}

func TestRetriableFirstSparesOtherWorkWhileThereIsRetriableWork(t *testing.T) {
	t.Parallel()
	type list = []*Worker
	small := &Worker{Bytes: 27 * mib, Retriable: true}
	for _, c := range []struct {
		name    string
		workers list
		want    int
	}{
		{"no workers", nil, -1},
		{"an idle worker is enough", list{{Bytes: 4 * gib, Idle: true}, small}, -1},
		{"retriable work that is too small", list{{Bytes: 4 * gib}, small}, 1},
		{"also beside a worker that grows", list{{Bytes: 20 * gib, Spared: sparedBySmall(9, gib)}, small}, 1},
		{"otherwise the newest large worker", list{{Bytes: 9 * gib}, {Bytes: 5 * gib, Started: 1}, {Started: 2}}, 1},
	} {
		if got := slices.Index(c.workers, ChooseRetriableFirst(shortOf(gib), c.workers)); got != c.want {
			t.Errorf("%s: worker %d is chosen, want %d", c.name, got, c.want)
		}
	}
}

// randomMix returns up to 20 workers whose sizes are spread evenly over the powers of two from 8 MiB to 16 GiB.
func randomMix(r *rand.Rand) (workers []*Worker) {
	size := func() uint64 { return (8*mib + r.Uint64N(8*mib)) << r.IntN(11) }
	for i := range r.IntN(21) {
		w := &Worker{
			ID: id.Worker{byte(i + 1)}, Job: id.Job{byte(r.IntN(3))}, Started: r.Int64N(5), Bytes: size(),
			Idle: r.IntN(8) == 0, Retriable: r.IntN(2) == 0, Essential: r.IntN(5) == 0,
		}
		if r.IntN(3) == 0 {
			w.Requested = size()
		}
		workers = append(workers, w)
	}
	return workers
}

// brokenRule returns the rule that a first choice breaks, or "".
func brokenRule(need uint64, workers []*Worker, v *Worker) string {
	var idle, retriable uint64
	var busy, ordinary []*Worker
	for _, w := range workers {
		switch {
		case w.Idle:
			idle += w.Bytes
		case !w.Essential:
			ordinary = append(ordinary, w)
			fallthrough
		default:
			busy = append(busy, w)
		}
	}
	switch {
	case (v == nil) != (idle >= need || len(busy) == 0):
		return "work is killed exactly if the idle workers are not enough"
	case v == nil:
		return ""
	case v.Idle:
		return "the victim is busy"
	case v.Essential && len(ordinary) > 0:
		return "controllers and proxies go last"
	case len(ordinary) == 0:
		ordinary = busy
	}
	need -= idle
	oneIsEnough, exceedsMore := false, false
	for _, w := range ordinary {
		if w.Retriable {
			retriable, oneIsEnough = retriable+w.Bytes, oneIsEnough || w.Bytes >= need
		}
		exceedsMore = exceedsMore || w.Bytes+v.Requested > v.Bytes+w.Requested
	}
	besideLarge := slices.ContainsFunc(busy, func(w *Worker) bool { return w.Bytes >= 8*v.Bytes })
	switch {
	case oneIsEnough && !v.Retriable:
		return "retriable work goes first if that ends the shortage"
	case exceedsMore && (!v.Retriable || retriable < need):
		return "otherwise the worker that most exceeds its request goes"
	case exceedsMore && besideLarge && v.Bytes < need:
		return "a small worker that frees too little does not go instead of a large one"
	}
	return ""
}

func TestTheChoiceFollowsTheRulesInRandomMixes(t *testing.T) {
	t.Parallel()
	for seed := range uint64(20_000) {
		r := rand.New(rand.NewPCG(seed, 0))
		workers, need := randomMix(r), 700*mib+r.Uint64N(8*gib)>>r.IntN(8)
		if rule := brokenRule(need, workers, Choose(shortOf(need), workers)); rule != "" {
			t.Fatalf("seed %d breaks the rule: %s", seed, rule)
		}
	}
}

// Each killed worker comes back with its size, as restarted actors and retried tasks do, so only the death of the
// leaking worker ends the shortage.
func TestSmallWorkersAreNotKilledAgainAndAgainBesideALargeOneThatGrows(t *testing.T) {
	t.Parallel()
	for seed := range uint64(5_000) {
		r := rand.New(rand.NewPCG(seed, 1))
		leaking := &Worker{ID: id.Worker{99}, Bytes: 8 * gib, Retriable: r.IntN(2) == 0, Essential: r.IntN(4) == 0}
		workers := slices.DeleteFunc(randomMix(r), func(w *Worker) bool { return w.Idle || w.Bytes > gib })
		workers = append(workers, leaking)
		var h History
		need, growth := 700*mib+r.Uint64N(100*mib), 100*mib+r.Uint64N(100*mib)
		for kills := int64(0); ; kills++ {
			h.Recall(workers, kills)
			v := Choose(shortOf(need), workers)
			if v == leaking {
				break
			}
			if kills > 0 {
				t.Fatalf("seed %d: a second small worker is killed", seed)
			}
			h.Killed(v, workers, kills)
			leaking.Bytes, need = leaking.Bytes+growth, need+growth
		}
	}
}

func TestALargeWorkerIsSparedOnlyThreeTimesByKillsThatFreeTooLittle(t *testing.T) {
	t.Parallel()
	small, large := &Worker{
		ID:    id.Worker{1},
		Bytes: 27 * mib,
	}, &Worker{
		ID:        id.Worker{2},
		Bytes:     gib,
		Requested: 2 * gib,
	}
	workers := []*Worker{small, large}
	var h History
	for kills, want := range []*Worker{small, small, small, large} {
		h.Recall(workers, 0)
		if Choose(shortOf(gib), workers) != want {
			t.Fatalf("after %d kills, the other worker is chosen", kills)
		}
		h.Killed(small, workers, 0)
	}
	if h.Recall(workers, forgetAfterNs); Choose(shortOf(gib), workers) != small {
		t.Error("the kills of an earlier shortage still count")
	}
}

// killsBeside returns how many other workers are killed before the neighbour, or 10 if there is no end to it. Each of
// them comes back as a new worker, and the neighbour grows meanwhile.
func killsBeside(neighbour *Worker, growth uint64, others ...*Worker) int {
	neighbour.ID = id.Worker{0, 0, 1}
	for i, w := range others {
		w.ID = id.Worker{0, byte(i)}
	}
	workers := append(slices.Clone(others), neighbour)
	var h History
	for kills := range 10 {
		h.Recall(workers, int64(kills))
		v := Choose(shortOf(gib), workers)
		if v == neighbour {
			return kills
		}
		h.Killed(v, workers, int64(kills))
		v.ID[0]++
		neighbour.Bytes += growth
	}
	return 10
}

func TestKillsThatHaveNotHelpedAreNotRepeatedBesideALeak(t *testing.T) {
	t.Parallel()
	actor := Worker{Bytes: 2 * gib, Requested: 4 * gib, Retriable: true, Actor: true}
	task := Worker{Bytes: 2 * gib, Requested: 4 * gib, Retriable: true}
	plainActor := Worker{Bytes: 2 * gib, Retriable: true, Actor: true}
	plainTask := Worker{Bytes: 2 * gib, Retriable: true}
	above := Worker{Bytes: 6 * gib}
	const never = 10
	for _, c := range []struct {
		name              string
		killed, neighbour Worker
		growth            uint64
		want              int
	}{
		{"an actor within its request beside a leak", actor, above, 100 * mib, 1},
		{"beside a leak that is too slow to be seen", actor, above, 0, 1},
		{"beside a leak that is smaller than the actor", actor, Worker{Bytes: 1500 * mib}, mib, 1},
		{"beside a leak that can restart", actor, Worker{Bytes: 3 * gib, Retriable: true}, mib, 0},
		{"beside a controller that leaks", actor, Worker{Bytes: 6 * gib, Essential: true}, 100 * mib, 1},
		{"beside a controller that stays as it is", actor, Worker{Bytes: 6 * gib, Essential: true}, 0, never},
		{"beside a worker that would free too little", actor, Worker{Bytes: 100 * mib}, 20 * mib, never},
		{"beside a worker within its request", actor, Worker{Bytes: 6 * gib, Requested: 8 * gib}, 100 * mib, never},
		{"tasks within their request beside a leak", task, above, 100 * mib, 1},
		{"such tasks beside a worker that stays as it is", task, above, 0, never},
		{"an actor without a request beside a leak", plainActor, above, 100 * mib, 2},
		{"such an actor beside a worker that stays as it is", plainActor, above, 0, never},
		{"such an actor beside a smaller worker that grows", plainActor, Worker{Bytes: gib}, 50 * mib, never},
		{"tasks without a request beside a worker that grows", plainTask, above, 100 * mib, never},
	} {
		if got := killsBeside(&c.neighbour, c.growth, &c.killed); got != c.want {
			t.Errorf("%s: %d kills come before that of the neighbour, want %d", c.name, got, c.want)
		}
	}
}

func TestASlowLeakIsKilledRatherThanALargerWorkerThatStaysAsItIs(t *testing.T) {
	t.Parallel()
	actor := &Worker{Bytes: 2 * gib, Requested: 4 * gib, Retriable: true, Actor: true}
	if got := killsBeside(&Worker{Bytes: 3 * gib}, 5*mib, actor, &Worker{Bytes: 9 * gib}); got != 1 {
		t.Errorf("%d kills come before that of the leak", got)
	}
}

func TestTheReasonNamesTheLargestUsersButNotTheWorkOfOtherJobs(t *testing.T) {
	t.Parallel()
	v := &Worker{Running: "f", PID: 7, Bytes: gib}
	workers := []*Worker{
		{Running: "tiny", Bytes: mib}, v, {Idle: true, PID: 8, Bytes: 2 * gib},
		{Running: "secret", Job: id.Job{1}, PID: 9, Bytes: 5 * gib},
	}
	got := Reason(Shortage{Used: 15*gib + mib, Total: 16 * gib, Threshold: 0.9, Store: 3 * gib}, v, workers)
	want := "The largest users of memory: a worker of another job 5.00 GiB; drivers, other programs and the system " +
		"4.00 GiB; the object store 3.00 GiB; an idle worker (pid 8) 2.00 GiB; f (pid 7) 1.00 GiB"
	if !strings.HasSuffix(got, want) {
		t.Errorf("the reason is %q", got)
	}
}

func TestOnlyTheControllersAndProxiesOfLibrariesAreEssential(t *testing.T) {
	t.Parallel()
	for class, want := range map[string]bool{
		"mobula.serve._controller.ServeController": true, "ray.serve._private.proxy.ProxyActor": true,
		"mobula.dev/jobs.Supervisor": true, "mobula.serve._replica.ServeReplica": false, "shop.ServeProxy": false,
	} {
		if IsEssential(class) != want {
			t.Errorf("%s is essential: %t", class, !want)
		}
	}
}
