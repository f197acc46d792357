package configured

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/clients/go/mobula/cluster"
	"github.com/mobula-dev/mobula/tests/framework/harness"
	"github.com/mobula-dev/mobula/tests/framework/wait"
	"github.com/mobula-dev/mobula/tests/integration/configured/greeting"
)

func TestMain(m *testing.M) {
	os.Exit(harness.Main(m, map[string]harness.Program{"stops": stops}))
}

func newEvents(t *testing.T) events {
	t.Helper()
	return events(filepath.Join(t.TempDir(), "events"))
}

// read returns the events so far, and apart from them the names of the spans.
func (e events) read() (happened, spans []string) {
	text, _ := os.ReadFile(string(e)) // The file is missing before the first event.
	for line := range strings.Lines(string(text)) {
		if name, ok := strings.CutPrefix(strings.TrimSpace(line), "span "); ok {
			spans = append(spans, name)
		} else {
			happened = append(happened, name)
		}
	}
	return happened, spans
}

func (e events) expect(t *testing.T, want ...string) {
	t.Helper()
	if got, _ := e.read(); !slices.Equal(got, want) {
		t.Errorf("the events are %q, want %q", got, want)
	}
}

func (e events) await(t *testing.T, event string) {
	t.Helper()
	wait.Until(t, "the event "+event, func() bool { got, _ := e.read(); return slices.Contains(got, event) })
}

// twoNodes starts a cluster whose second node has the resource far.
func twoNodes(t *testing.T) *cluster.Cluster {
	t.Helper()
	nodes, err := cluster.Start(t.Context(), cluster.Node{CPUs: 1},
		cluster.Node{CPUs: 1, Resources: map[string]float64{"far": 9}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = nodes.Close() }) // A test may have closed it.
	return nodes
}

func TestAWorkerIsSetUpOnceAndTornDown(t *testing.T) {
	t.Parallel()
	e := newEvents(t)
	ctx, stop := harness.OpenUntil(t, WithSetup(Config{Events: e, Secret: "swordfish"}))
	defer stop()
	for range 3 {
		secret, environment := SecretRemote(ctx)
		if got := harness.Get(t, secret); got != "swordfish" ||
			strings.Contains(strings.Join(harness.Get(t, environment), " "), "GO_SETUP") {
			t.Errorf("the secret is %q, or subprocesses inherit it", got)
		}
	}
	if err := harness.Failure(t, RefusedRemote(ctx), mobula.TaskFailed); !errors.Is(err, ErrRefused) ||
		err.Message != "attempt 1: refused" ||
		err.Execution != mobula.NotExecuted {
		t.Errorf("a refused call fails with %v", err)
	}
	if err := harness.Failure(t, SkippedRemote(ctx), mobula.TaskFailed); !strings.Contains(err.Message,
		"a middleware has returned nil") {
		t.Errorf("a skipped call fails with %v", err)
	}
	e.expect(t, "set up")
	stop()
	e.expect(t, "set up", "torn down")
}

func TestAPackageWithOnlyASetupFunctionIsRegistered(t *testing.T) {
	t.Parallel()
	ctx := harness.Open(t, greeting.WithGreeting("hello"))
	if got := harness.Get(t, GreetRemote(ctx)); got != "hello" {
		t.Errorf("the greeting is %q", got)
	}
}

func TestCloseAndTheTeardownWaitForRunningMethods(t *testing.T) {
	t.Parallel()
	for actor, want := range map[string][]string{
		"Journal": {"set up", "writes", "written", "closed", "torn down"},
		"Reader":  {"set up", "writes", "written", "torn down"},
	} {
		t.Run(actor, func(t *testing.T) {
			t.Parallel()
			e := newEvents(t)
			ctx, stop := harness.OpenUntil(t, WithSetup(Config{Events: e}), mobula.WithOutput(nil))
			defer stop()
			var call any
			if actor == "Journal" {
				call = NewJournalRemote(ctx).WriteRemote(ctx)
			} else {
				call = NewReaderRemote(ctx).WriteRemote(ctx)
			}
			e.await(t, "writes")
			stop()
			e.expect(t, want...)
			runtime.KeepAlive(call)
		})
	}
}

func TestAFailedSetupFailsCallsUntilItSucceeds(t *testing.T) {
	t.Parallel()
	needs := filepath.Join(t.TempDir(), "database")
	ctx := harness.Open(t, mobula.WithAddress(twoNodes(t).Address()), WithSetup(Config{Needs: needs}))
	far := mobula.Resource("far", 1)
	err := harness.Failure(t, HalveRemote(ctx, 2), mobula.WorkerStart)
	if !errors.Is(err, fs.ErrNotExist) || err.Execution != mobula.NotExecuted ||
		!strings.Contains(err.Message, "configured.Setup failed: stat "+needs) {
		t.Errorf("the call fails with %v", err)
	}
	if err := harness.Failure(t, HalveRemote(ctx, 2, far), mobula.WorkerStart); !strings.Contains(err.Error(),
		"configured.Setup failed") {
		t.Errorf("on another node, the call fails with %v", err)
	}
	if err := os.WriteFile(needs, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "a call succeeds", func() bool { _, err := HalveRemote(ctx, 2).Get(ctx); return err == nil })
}

func TestACallThatWaitsForTheSetupCanBeCancelled(t *testing.T) {
	t.Parallel()
	e := newEvents(t)
	ctx := harness.Open(t, WithSetup(Config{Events: e, Hangs: true}))
	ref := HalveRemote(ctx, 2)
	e.await(t, "set up")
	if err := mobula.Cancel(ref); err != nil {
		t.Fatal(err)
	}
	harness.Fails(t, ref, mobula.Cancelled)
}

func TestAConfigurationThatIsTooLargeIsRefused(t *testing.T) {
	t.Parallel()
	if _, _, err := mobula.Init(t.Context(), WithSetup(Config{Secret: strings.Repeat("x", 1<<16)})); err == nil ||
		!strings.Contains(err.Error(), "the limit is") {
		t.Errorf("Init returns %v", err)
	}
}

// stops is a driver that stops while it has an actor.
func stops(ctx context.Context, input string, _ io.Writer) error {
	ctx, stop, err := mobula.Init(ctx, mobula.WithCPUs(1), WithSetup(Config{Events: events(input)}))
	if err != nil {
		return err
	}
	journal := NewJournalRemote(ctx)
	_, err = journal.ThreadsRemote(ctx).Get(ctx)
	stop()
	runtime.KeepAlive(journal)
	return err
}

func TestStopWaitsForCloseAndShowsItsError(t *testing.T) {
	t.Parallel()
	e := newEvents(t)
	d := harness.StartDriver(t, "stops", string(e))
	if state := d.Wait(t); !state.Success() {
		t.Errorf("the driver exited with %v", state)
	}
	e.expect(t, "set up", "closed", "torn down")
	d.Said(t, "the disk is full")
}

func TestAnIsolatedActorIsClosedAtEveryOrderlyEnd(t *testing.T) {
	t.Parallel()
	for _, end := range []string{
		"ExitActor", "the end of the job", "the exit of a driver with a detached actor", "the shutdown of the node",
	} {
		t.Run(end, func(t *testing.T) {
			t.Parallel()
			e, nodes := newEvents(t), twoNodes(t)
			ctx, stop := harness.OpenUntil(t, mobula.WithAddress(nodes.Address()), WithSetup(Config{Events: e}),
				mobula.WithOutput(nil))
			defer stop()
			far := mobula.Resource("far", 1)
			journal := NewJournalRemote(ctx, mobula.IsolateProcess(), far)
			harness.Get(t, journal.ThreadsRemote(ctx))
			switch end {
			case "ExitActor":
				harness.Get(t, journal.ExitRemote(ctx))
			case "the end of the job":
				stop()
			case "the exit of a driver with a detached actor":
				harness.Get(t, NewJournalRemote(ctx, mobula.Detached(), far).ThreadsRemote(ctx))
				stop()
			default:
				if err := nodes.Close(); err != nil {
					t.Fatal(err)
				}
			}
			e.await(t, "torn down")
			if got, _ := e.read(); !slices.Equal(got[len(got)-2:], []string{"closed", "torn down"}) {
				t.Errorf("the events are %q", got)
			}
			runtime.KeepAlive(journal)
		})
	}
}

func TestAnIsolatedWorkerHasAThreadForEachCPU(t *testing.T) {
	t.Parallel()
	ctx := harness.Open(t, mobula.WithCPUs(3), mobula.WithOutput(nil))
	for _, c := range []struct {
		cpus float64
		want int
	}{{3, 3}, {1, 1}, {1.5, 2}, {0, 1}} {
		if got := harness.Get(t, ThreadsRemote(ctx, mobula.CPU(c.cpus))); got != c.want {
			t.Errorf("a task with %v CPUs has %d threads", c.cpus, got)
		}
	}
	if got := harness.Get(t, ThreadsRemote(ctx, mobula.Env("GOMAXPROCS", "5"), mobula.CPU(2))); got != 5 {
		t.Errorf("a task with GOMAXPROCS=5 has %d threads", got)
	}
	if got := harness.Get(t,
		NewJournalRemote(ctx, mobula.IsolateProcess(), mobula.CPU(2)).ThreadsRemote(ctx)); got != 2 {
		t.Errorf("an actor with 2 CPUs has %d threads", got)
	}
}

func TestLogsArriveAsJSONAndSpansReachTheProgramsProvider(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	e := newEvents(t)
	ctx, stop := harness.OpenUntil(t, WithSetup(Config{Events: e}), mobula.WithOutput(&out))
	defer stop()
	short := LogRemote(ctx, "short")
	harness.Get(t, short)
	harness.Get(t, LogRemote(ctx, strings.Repeat(`"é`, 20_000)))
	stop()
	type record struct {
		Msg, Function, Start string
		Task                 string `json:"task_id"`
		Trace                string `json:"trace_id"`
		Attempt              int
		Own                  struct{ Text string }
	}
	var records []record
	for line := range bytes.Lines(out.Bytes()) {
		var r record
		if err := json.Unmarshal(line, &r); err != nil {
			t.Fatalf("%.200q: %v", line, err)
		}
		records = append(records, r)
	}
	if len(records) != 2 {
		t.Fatalf("the records are %+v", records)
	}
	if r := records[0]; r.Task == "" || !strings.HasPrefix(short.ID(), r.Task) || r.Attempt != 1 ||
		len(r.Trace) != 32 || r.Own.Text != "short" {
		t.Errorf("the first record is %+v", r)
	}
	if r := records[1]; !strings.Contains(r.Msg, "too long") || !strings.Contains(r.Start, "task_id") {
		t.Errorf("the long record is %+v", r)
	}
	if _, spans := e.read(); !slices.Equal(spans, []string{"log", "run configured.Log", "log", "run configured.Log"}) {
		t.Errorf("the spans are %q", spans)
	}
}

func TestMapYieldsEachInputOnceWithinItsLimit(t *testing.T) {
	t.Parallel()
	ctx := harness.Open(t)
	const inputs, limit = 200, 7
	seen := map[int]bool{}
	numbers := func(yield func(int) bool) {
		for n := 0; n < inputs && yield(n); n++ {
			if n+1-len(seen) >= limit {
				t.Errorf("%d inputs are read, and %d yielded", n+1, len(seen))
			}
		}
	}
	for r := range mobula.Map(ctx, numbers, limit, HalveRemote) {
		if seen[r.Input] || (r.Err != nil) != (r.Input%2 == 1) || r.Err == nil && r.Value != r.Input/2 {
			t.Errorf("it yields %+v", r)
		}
		seen[r.Input] = true
	}
	if len(seen) != inputs {
		t.Errorf("it yields %d inputs", len(seen))
	}
}

func TestLeavingMapCancelsItsCalls(t *testing.T) {
	t.Parallel()
	e := newEvents(t)
	ctx := harness.Open(t, WithSetup(Config{Events: e}))
	for r := range mobula.Map(ctx, slices.Values([]int{-1, 4, 6}), 2, HalveRemote) {
		if r.Input != 4 {
			t.Errorf("it yields %+v first", r)
		}
		e.await(t, "waits")
		break
	}
	e.await(t, "cancelled")
}

func TestMapReportsThatItsContextIsDone(t *testing.T) {
	t.Parallel()
	base := harness.Open(t)
	endless := func(yield func(int) bool) {
		for n := 0; yield(n); {
			n = -1
		}
	}
	for _, limit := range []int{1, 3} {
		ctx, cancel := context.WithCancel(base)
		var errs []error
		for r := range mobula.Map(ctx, endless, limit, HalveRemote) {
			cancel()
			errs = append(errs, r.Err)
		}
		cancel()
		if len(errs) < 2 || len(errs) > limit+1 || errs[0] != nil || !errors.Is(errs[len(errs)-1], context.Canceled) {
			t.Errorf("with a limit of %d, the errors are %v", limit, errs)
		}
	}
}
