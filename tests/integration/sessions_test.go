package integration

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/framework/harness"
	"github.com/mobula-dev/mobula/tests/framework/harness/gate"
	"github.com/mobula-dev/mobula/tests/framework/long"
	"github.com/mobula-dev/mobula/tests/framework/wait"
	"github.com/mobula-dev/mobula/tests/integration/user"
	"github.com/mobula-dev/mobula/tests/integration/work"
)

func TestAProgramMayHaveSeveralSessions(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		var all sync.WaitGroup
		for i := range 6 {
			all.Go(func() {
				ctx := harness.Open(t, mobula.WithCPUs(float64(i+1)))
				total, _, err := mobula.Resources(ctx)
				if err != nil || total["CPU"] != float64(i+1) {
					t.Errorf("session %d has %v, %v", i, total, err)
				}
				if got := harness.Get(t, work.AddRemote(ctx, i, 1)); got != i+1 {
					t.Errorf("got %d, want %d", got, i+1)
				}
			})
		}
		all.Wait()
	})
}

func TestAnInitThatFailsLeavesNothing(t *testing.T) {
	t.Parallel()
	harness.SkipIfRemote(t, "it is about the node that Init starts")
	harness.Alone(t, func() { // which looks for descriptors, processes and files
		for name, option := range map[string]mobula.InitOption{
			"settings that cannot be sent to the node": mobula.WithCPUs(math.NaN()),
			"settings that the node refuses":           mobula.WithStoreBytes(1),
			"an address where no node is":              mobula.WithAddress("/no/such/node"),
		} {
			if _, _, err := mobula.Init(t.Context(), option); err == nil {
				t.Errorf("%s: a session opened", name)
			}
		}
	})
}

func TestTheFirstOpenSessionIsTheDefault(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		cpus := func() float64 {
			total, _, err := mobula.Resources(context.Background())
			if err != nil {
				t.Fatal(err)
			}
			return total["CPU"]
		}
		_, stopFirst := harness.OpenUntil(t, mobula.WithCPUs(1))
		second, stopSecond := harness.OpenUntil(t, mobula.WithCPUs(2))
		ref := work.AddRemote(second, 1, 2)
		if got := cpus(); got != 1 {
			t.Errorf("the default has %v CPUs, want the first session", got)
		}
		stopFirst()
		if got := cpus(); got != 2 {
			t.Errorf("the default has %v CPUs, want the second session", got)
		}
		if got, err := ref.Get(context.Background()); got != 3 || err != nil {
			t.Errorf("got %d, %v from a ref of the second session", got, err)
		}
		stopSecond()
		harness.Fails(t, work.AddRemote(context.Background(), 1, 2), mobula.InvalidArgument)
	})
}

func TestARefOfAnotherSessionIsRefusedAtAnyDepth(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		one, two := harness.Open(t), harness.Open(t)
		ref, actor := work.AddRemote(two, 1, 2), user.NewFriendRemote(two)
		for name, put := range map[string]func() error{
			"a ref": func() error { _, err := mobula.Put(one, ref); return err },
			"many refs": func() error {
				_, err := mobula.Put(one, map[string]any{"a": []mobula.Ref[int]{ref}})
				return err
			},
			"an actor": func() error { _, err := mobula.Put(one, actor); return err },
		} {
			if e, ok := errors.AsType[*mobula.Error](put()); !ok || e.Kind != mobula.BadValue ||
				!strings.Contains(e.Message, "another session") {
				t.Errorf("%s of another session: %v", name, e)
			}
		}
	})
}

func TestSessionsOneAfterAnother(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		rounds := long.Size(10, 100)
		for i := range rounds {
			ctx, stop := harness.OpenUntil(t)
			if got := harness.Get(t, work.AddRemote(ctx, i, 1)); got != i+1 {
				t.Fatalf("got %d, want %d", got, i+1)
			}
			stop()
		}
	})
}

func TestWhatWorkersPrintedIsThereWhenStopReturns(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		var out strings.Builder
		ctx, stop := harness.OpenUntil(t, mobula.WithOutput(&out))
		const lines = 2000
		harness.Get(t, user.PrintRemote(ctx, lines))
		stop()
		if got := strings.Count(out.String(), "line "); got != lines ||
			!strings.Contains(out.String(), fmt.Sprintf("line %d\n", lines-1)) {
			t.Errorf("%d lines came, want %d", got, lines)
		}
	})
}

func TestWhatAProcessPrintedLastIsThereBeforeItsError(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		var out safeBuilder
		ctx := harness.Open(t, mobula.WithOutput(&out))
		harness.Fails(t, user.CrashRemote(ctx), mobula.WorkerCrashed)
		if text := out.String(); !strings.Contains(text, "last words") ||
			!strings.Contains(text, "panic: in a goroutine") || !strings.Contains(text, "user.Crash") {
			t.Errorf("when the error came, the output was %q", text)
		}
	})
}

// exits is a program that ends without stopping its session.
func exits(ctx context.Context, _ string, _ io.Writer) error {
	ctx, _, err := mobula.Init(ctx)
	if err != nil {
		return err
	}
	_, err = user.PrintRemote(ctx, 3).Get(ctx)
	return err
}

func TestWhatWorkersPrintedIsSeenWhenTheDriverExits(t *testing.T) {
	t.Parallel()
	harness.SkipIfRemote(t, "it is about the node that Init starts")
	p := harness.StartDriver(t, "exits", "")
	p.Wait(t)
	wait.Until(t, "the output of the worker", func() bool { return strings.Contains(p.Stderr(), "line 2") })
}

// printsTwice is a program whose worker prints two lines, and then 2,000 more when the test lets a task pass the gate,
// which is the input.
func printsTwice(ctx context.Context, address string, _ io.Writer) error {
	ctx, stop, err := mobula.Init(ctx)
	if err != nil {
		return err
	}
	defer stop()
	work.PrintRemote(ctx, 1, 1)
	if _, err := gate.Pass(ctx, address, "driver"); err != nil {
		return err
	}
	attempt := work.FlakyRemote(ctx, address, "task")
	user.PrintRefs(ctx, work.AddRefs(ctx, attempt, mobula.Val(1999)))
	_, err = gate.Pass(ctx, address, "submitted")
	return err
}

func TestTheNodePrintsWhatItsKilledDriverHadNotWritten(t *testing.T) {
	t.Parallel()
	harness.SkipIfRemote(t, "it is about the node that Init starts")
	harness.Alone(t, func() {
		g := gate.New(t)
		d := harness.StartDriver(t, "prints twice", g.Address())
		early := func() int { return strings.Count(d.Stderr(), " 0 x\n") }
		wait.Until(t, "the driver writes two lines", func() bool { return early() == 2 })
		g.Open("driver", "")
		g.Await(t, "submitted")
		task, node := g.Await(t, "task"), harness.Embedded(t)
		wait.Until(t, "the node has the tasks", func() bool {
			return harness.Status(t, node).GetTasks().GetWaiting() == 2
		})
		harness.Stop(t, d.PID())
		task.Release("")
		wait.Until(t, "the tasks finish", func() bool {
			tasks := harness.Status(t, node).GetTasks()
			return tasks.GetWaiting()+tasks.GetQueued()+tasks.GetRunning() == 0
		})
		d.Signal(t, syscall.SIGKILL)
		d.Wait(t)
		wait.Until(t, "the node writes the last line", func() bool {
			return strings.Contains(d.Stderr(), "line 1999\n")
		})
		if got := strings.Count(d.Stderr(), ") line "); got != 2000 {
			t.Errorf("%d lines were written, want 2000", got)
		}
		if early() > 3 { // The driver may have been stopped before it acknowledged the second line.
			t.Error("the node repeats what the driver has written")
		}
	})
}

// safeBuilder is a strings.Builder for several goroutines.
type safeBuilder struct {
	mu sync.Mutex // guards b
	b  strings.Builder
}

func (s *safeBuilder) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *safeBuilder) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}
