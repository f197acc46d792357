package activity

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

const (
	aFunction = mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION
	// start is the Unix time at which the tests begin.
	start  = int64(1_800_000_000e9)
	second = int64(1e9)
)

func pythonError(errorType string, line int) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind:    mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED,
		Message: errorType,
		Chain:   []*mobulav1.ErrorLink{{TypeName: errorType}},
		Stack: fmt.Sprintf("Traceback\n  File \"a.py\", line 1, in f\n  File \"b.py\", line %d, in g\n%s", line,
			errorType),
	}
}

// progressOf merges the shares of a job's records.
func progressOf(now int64, records ...*Job) *mobulav1.JobProgress {
	shares := make([]*mobulav1.JobProgress, len(records))
	for i, j := range records {
		shares[i] = j.Share(nil, false, now)
	}
	return Merge(shares, false)[0]
}

// Each task is owned by one of three nodes, and runs on any of them. The oracle counts in one place, and keeps every
// run time.
func TestCountsOfAMillionTasksOnThreeNodesAreExact(t *testing.T) {
	t.Parallel()
	type tally struct {
		submitted, finished, failed, retries uint64
		runTimes                             []int64
	}
	luck, now := rand.New(rand.NewPCG(1, 2)), start
	names, failures := []string{"read", "map", "reduce"}, []*mobulav1.ErrorValue{
		pythonError("KeyError", 3), pythonError("KeyError", 4), pythonError("OSError", 3),
	}
	var nodes [3]*Job
	var lanes [3][4]Lane
	for i := range nodes {
		nodes[i] = new(Ledger).Open(id.Job{1}, start)
	}
	want, edgeBytes, groups, attempts := make([]tally, len(names)), make(map[[2]string]uint64),
		make(map[[3]string]uint64), uint64(0)
	for range 1_000_000 {
		k := luck.IntN(len(names))
		owner, w := nodes[luck.IntN(3)].Function(names[k], aFunction), &want[k]
		owner.Submitted(now)
		if w.submitted++; luck.IntN(1000) == 0 {
			continue // It stays queued.
		}
		fails := luck.IntN(200) == 0
		for again := true; again; attempts++ {
			at, ran := luck.IntN(3), int64(math.Exp(luck.Float64()*float64(12+k)))
			now += ran
			again = luck.IntN(50) == 0
			runner := nodes[at].Function(names[k], aFunction)
			runner.Ran(ran)
			runner.Record(Attempt{Lane: &lanes[at][luck.IntN(4)], Ended: now, RanNs: ran, Failed: again || fails})
			if w.runTimes = append(w.runTimes, ran); again {
				runner.Retried()
				w.retries++
			}
		}
		producer, size := names[luck.IntN(len(names))], luck.Uint64N(1000)
		owner.Received(producer, size)
		edgeBytes[[2]string{producer, names[k]}] += size
		if !fails {
			owner.Finished(now)
			w.finished++
			continue
		}
		e := luck.IntN(len(failures))
		owner.Failed(failures[e], now)
		w.failed++
		groups[[3]string{names[k], failures[e].GetMessage(), fmt.Sprintf("b.py:%d", 3+e%2)}]++
	}

	got := progressOf(now, nodes[:]...)
	if got.GetTotal().GetSubmitted() != 1_000_000 || len(got.GetFunctions()) != len(names) ||
		got.GetFailuresOmitted() != 0 {
		t.Fatalf("the total is %v, of %d functions", got.GetTotal(), len(got.GetFunctions()))
	}
	for _, f := range got.GetFunctions() {
		w := want[slices.Index(names, f.GetFunction())]
		slices.Sort(w.runTimes)
		counts := []uint64{
			f.GetSubmitted(), f.GetFinished(), f.GetFailed(), f.GetFailedByKind()["TASK_FAILED"], f.GetQueued(),
			f.GetRetries(), uint64(f.GetMaxNs()),
		}
		if expected := []uint64{
			w.submitted, w.finished, w.failed, w.failed, w.submitted - w.finished - w.failed, w.retries,
			uint64(slices.Max(w.runTimes)),
		}; !slices.Equal(counts, expected) {
			t.Errorf("%s has the counts %v, want %v", f.GetFunction(), counts, expected)
		}
		for estimate, exact := range map[int64]int64{
			f.GetMedianNs(): w.runTimes[len(w.runTimes)/2], f.GetP95Ns(): w.runTimes[len(w.runTimes)*95/100],
		} {
			if math.Abs(float64(estimate)/float64(exact)-1) > 0.13 {
				t.Errorf("%s has a percentile of %d ns, want about %d", f.GetFunction(), estimate, exact)
			}
		}
	}
	if len(got.GetEdges()) != len(edgeBytes) || len(got.GetFailures()) != len(groups) {
		t.Errorf("%d edges and %d groups, want %d and %d", len(got.GetEdges()), len(got.GetFailures()),
			len(edgeBytes), len(groups))
	}
	for _, e := range got.GetEdges() {
		if e.GetSizeBytes() != edgeBytes[[2]string{e.GetProducer(), e.GetConsumer()}] {
			t.Errorf("the edge is %v", e)
		}
	}
	for _, g := range got.GetFailures() {
		if g.GetCount() != groups[[3]string{g.GetFunction(), g.GetErrorType(), g.GetLocation()}] {
			t.Errorf("the group is %v", g)
		}
	}
	pictures := make([]*mobulav1.GetTaskStreamResponse, len(nodes))
	for i, j := range nodes {
		pictures[i] = pictureOf(j, 4000)
	}
	if picture := MergePictures(pictures, 4000); attemptsIn(picture) != attempts || spansIn(picture) > pictureSpansMax {
		t.Errorf("the task stream has %d attempts in %d spans, want %d attempts", attemptsIn(picture),
			spansIn(picture), attempts)
	}
}

//nolint:paralleltest // AllocsPerRun counts the allocations of all goroutines
func TestRecordingATaskAllocatesNothing(t *testing.T) {
	f, lane, now := new(Ledger).Open(id.Job{1}, start).Function("f", aFunction), new(Lane), start
	tasks := func() {
		for range 2 * spansMax {
			now += 2 * shortNs
			f.Submitted(now)
			f.Ran(shortNs)
			f.Record(Attempt{Lane: lane, Ended: now, RanNs: shortNs})
			f.Received("g", 1)
			f.Finished(now)
		}
	}
	// The first run, which fills the buffers, is not counted.
	if allocations := testing.AllocsPerRun(5, tasks); allocations != 0 {
		t.Errorf("%v allocations", allocations)
	}
}

func TestTheRateIsThatOfTheLastSeconds(t *testing.T) {
	t.Parallel()
	j := new(Ledger).Open(id.Job{1}, start)
	f, now := j.Function("f", aFunction), start
	for _, perSecond := range []int64{1000, 100} {
		for range 20 * perSecond {
			now += second / perSecond
			f.Submitted(now)
			f.Finished(now)
		}
		if got := progressOf(now, j).GetTotal().GetPerSecond(); math.Abs(got/float64(perSecond)-1) > 0.01 {
			t.Errorf("%v tasks per second, want %d", got, perSecond)
		}
	}
	if got := progressOf(now+10*second, j).GetTotal().GetPerSecond(); got != 0 {
		t.Errorf("%v tasks per second after a pause", got)
	}
}

func TestWhatALimitLeavesOutIsCounted(t *testing.T) {
	t.Parallel()
	j := new(Ledger).Open(id.Job{1}, start)
	const tasks = edgesMax + 100
	for i := range tasks {
		f := j.Function(fmt.Sprint("f", i), aFunction)
		f.Submitted(start + int64(i))
		f.Received(fmt.Sprint("g", i), 1)
		f.Failed(pythonError("KeyError", i), start)
	}
	got := progressOf(start, j)
	if other := got.GetFunctions()[functionsMax]; len(got.GetFunctions()) != functionsMax+1 ||
		other.GetFunction() != otherFunctions || other.GetFailed() != tasks-functionsMax {
		t.Errorf("%d functions, of which the last is %v", len(got.GetFunctions()), other)
	}
	if len(got.GetEdges()) != edgesMax || got.GetArgumentsOmitted() != 100 || len(got.GetFailures()) != groupsMax ||
		got.GetFailuresOmitted() != tasks-groupsMax {
		t.Errorf("%d edges without %d arguments, %d groups without %d tasks", len(got.GetEdges()),
			got.GetArgumentsOmitted(), len(got.GetFailures()), got.GetFailuresOmitted())
	}
	brief := Merge([]*mobulav1.JobProgress{j.Share(nil, true, start)}, true)[0]
	if g := brief.GetFailures(); len(g) != briefGroups || g[0].GetError().GetStack() != "" ||
		brief.GetFailuresOmitted() != tasks-briefGroups || brief.GetFunctions() != nil {
		t.Errorf("in brief, the job is %v", brief)
	}
}

func TestFinishedJobsAreKeptWithinTheLimits(t *testing.T) {
	t.Parallel()
	var l Ledger
	running := l.Open(id.Job{255}, start)
	for i := range byte(finishedJobsMax + 5) {
		f := l.Open(id.Job{i}, start).Function("f", aFunction)
		lane := new(Lane)
		for k := range int64(2000) {
			f.Record(Attempt{Lane: lane, Ended: start + k*second, RanNs: second})
		}
		l.Close(id.Job{i})
	}
	size := 0
	for j := range l.Jobs() {
		size += j.size()
	}
	if size > finishedBytesMax || l.Job(id.Job{255}) != running || l.Job(id.Job{4}) != nil || l.Job(id.Job{5}) == nil {
		t.Fatalf("%d jobs take %d bytes", len(l.jobs), size)
	}
	if spans, forgotten := l.Job(id.Job{5}).Spans(0, 0, 4000); len(spans) != 0 || forgotten != 2000 {
		t.Errorf("the oldest job has %d spans, and has forgotten %d", len(spans), forgotten)
	}
	if spans, _ := l.Job(id.Job{finishedJobsMax + 4}).Spans(0, 0, 4000); len(spans) != 2000 {
		t.Errorf("the newest job has %d spans", len(spans))
	}
}

func TestThePlaceOfAnErrorIsReadFromItsStack(t *testing.T) {
	t.Parallel()
	for stack, want := range map[string]string{
		"":                      "",
		"no frames":             "",
		" File \"broken":        "",
		"goroutine 1 [running]": "",
		"ray::f() (pid=3)\n  File \"/a/b.py\", line 7, in f\n    g()\n  File \"/a/c d.py\", line 12, in g\n" +
			"    raise E\nE: x\n": "/a/c d.py:12",
		"goroutine 7 [running]:\nruntime/debug.Stack()\n\t/go/stack.go:26 +0x5e\npanic({0x1, 0x2})\n" +
			"\t/go/panic.go:860 +0x13a\n" +
			"runtime.goPanicIndex(0x1)\n\t/go/panic.go:115 +0x74\nmain.Divide(...)\n\t/app/main.go:41 +0x1d\n" +
			"main.run()\n\t/app/main.go:9\n": "/app/main.go:41",
		"TypeError: x\n    at parse (node:internal/url:8:3)\n    at load (file:///app/a.mjs:3:9)\n" +
			"    at /app/b.js:1:1\n": "/app/a.mjs:3",
		"Error: x\n    at /app/b.js:14:2": "/app/b.js:14",
	} {
		if got := raisedAt(stack); got != want {
			t.Errorf("%q was raised at %q, want %q", stack, got, want)
		}
	}
}

func TestALongTextIsShortenedAndSaysSo(t *testing.T) {
	t.Parallel()
	got := Shorten("first"+strings.Repeat("€", 1000)+"last\xff", 100)
	if !utf8.ValidString(got) || len(got) > 150 || !strings.HasPrefix(got, "first") ||
		!strings.HasSuffix(got, "last") || !strings.Contains(got, "left out") {
		t.Error(got)
	}
}

func TestSamplesAreKeptByTheSecondAndByTheMinute(t *testing.T) {
	t.Parallel()
	s, first := NewSeries(), start/second/60*60
	last := first + 25*3600 + 9
	for at := first; at <= last; at++ {
		s.Add(Sample{UnixS: at, TasksPerSecond: float64(at % 60)})
		s.Add(Sample{UnixS: at, TasksPerSecond: 1e6}) // A repeated second is ignored.
	}
	seconds, minutes, latest := new(mobulav1.NodeUsage), new(mobulav1.NodeUsage), new(mobulav1.NodeUsage)
	s.Fill(seconds, false, 0)
	s.Fill(minutes, true, 0)
	s.Fill(latest, false, (last-2)*second)
	if len(seconds.GetUnixS()) != secondsKept || !slices.IsSorted(seconds.GetUnixS()) ||
		!slices.Equal(latest.GetTasksPerSecond(), []float64{8, 9}) {
		t.Errorf("%d samples by the second, of which the last are %v", len(seconds.GetUnixS()), latest)
	}
	if means := minutes.GetTasksPerSecond(); len(means) != minutesKept+1 || math.Abs(means[0]-29.5) > 1e-9 ||
		math.Abs(means[minutesKept]-4.5) > 1e-9 {
		t.Errorf("%d samples by the minute, from %v to %v", len(means), means[0], means[len(means)-1])
	}
}

func TestCancelledTasksDoNotHideAFailureInBrief(t *testing.T) {
	t.Parallel()
	j := new(Ledger).Open(id.Job{1}, start)
	j.Function("broken", aFunction).Failed(&mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED},
		start+1)
	for i := range 2 * briefGroups {
		j.Function(string(rune('a'+i/2)), aFunction).Failed(&mobulav1.ErrorValue{
			Kind: mobulav1.ErrorKind_ERROR_KIND_CANCELLED,
		}, start+2)
	}
	if p := Merge([]*mobulav1.JobProgress{j.Share(nil, true, start)},
		true)[0]; p.GetFailures()[0].GetFunction() != "broken" || p.GetLastFailedUnixNs() != start+1 {
		t.Errorf("in brief, the job is %v", p)
	}
}
