package integration

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/clients/go/mobula/cluster"
	"github.com/mobula-dev/mobula/tests/framework/harness"
	"github.com/mobula-dev/mobula/tests/framework/harness/gate"
	"github.com/mobula-dev/mobula/tests/framework/wait"
	"github.com/mobula-dev/mobula/tests/integration/work"
)

// read reads a stream to its end, and returns the error that ended it.
func read[T any](ctx context.Context, s mobula.Stream[T]) ([]T, error) {
	var all []T
	for v, err := range s.All(ctx) {
		if err != nil {
			return all, err
		}
		all = append(all, v)
	}
	return all, nil
}

// upTo returns the numbers from 1 to n.
func upTo(n int) []int {
	out := make([]int, n)
	for i := range out {
		out[i] = i + 1
	}
	return out
}

func TestStreamsGiveTheirItemsInOrder(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		ctx := harness.Open(t, mobula.WithCPUs(1))
		for _, n := range []int{0, 1, 10_000} {
			if got, err := read(ctx, work.CountRemote(ctx, n)); err != nil || !slices.Equal(got, upTo(n)) {
				t.Errorf("a stream of %d gave %d items, %v", n, len(got), err)
			}
		}
		if got, err := read(ctx, work.CountRefs(ctx, work.AddRemote(ctx, 1, 2))); err != nil || len(got) != 3 {
			t.Errorf("a stream whose argument is a ref gave %v, %v", got, err)
		}
		if got := harness.Get(t, work.SumOfRemote(ctx, 1000)); got != 500_500 {
			t.Errorf("a task that reads a stream got %d", got)
		}
		reel := work.NewReelRemote(ctx)
		for i := range 3 {
			if got, err := read(ctx, reel.TurnRemote(ctx, 2)); err != nil ||
				!slices.Equal(got, []int{2*i + 1, 2*i + 2}) {
				t.Errorf("the actor gave %v, %v", got, err)
			}
		}
	})
}

func TestRefsOfItemsArePassedOn(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		ctx := harness.Open(t, mobula.WithCPUs(2))
		var sums []mobula.Ref[int]
		for ref, err := range work.CountRemote(ctx, 20).Refs(ctx) {
			if err != nil {
				t.Fatal(err)
			}
			sums = append(sums, work.AddRefs(ctx, ref, mobula.Val(100)))
		}
		for i, sum := range sums {
			if got := harness.Get(t, sum); got != i+101 {
				t.Errorf("item %d became %d", i+1, got)
			}
		}
	})
}

func TestAnErrorComesAfterTheItemsBeforeIt(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		ctx := harness.Open(t, mobula.WithCPUs(1))
		got, err := read(ctx, work.CountToRemote(ctx, 3))
		if !slices.Equal(got, upTo(3)) || !errors.Is(err, work.ErrEmpty) {
			t.Errorf("got %v and %v, want three items and then ErrEmpty", got, err)
		}
		harness.HasKind(t, err, mobula.TaskFailed)
		s := work.CountRemote(ctx, 3)
		if _, err := read(ctx, s); err != nil {
			t.Fatal(err)
		}
		if _, err := read(ctx, s); err == nil {
			t.Error("a stream was read a second time, as if it had no items")
		}
		if _, err := read(ctx, mobula.Stream[int]{}); err == nil {
			t.Error("the zero stream has an end")
		}
	})
}

func TestAStreamEndsWhenItsLoopIsLeft(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		ctx := harness.Open(t, mobula.WithCPUs(1))
		for name, leave := range map[string]func(context.Context, context.CancelFunc, *gate.Gate){
			"by break": func(ctx context.Context, _ context.CancelFunc, g *gate.Gate) {
				for i, err := range work.PacesRemote(ctx, g.Address()).All(ctx) {
					if i != 1 || err != nil {
						t.Errorf("the first item is %d, %v", i, err)
					}
					break
				}
			},
			"by its context": func(ctx context.Context, cancel context.CancelFunc, g *gate.Gate) {
				var last error
				for _, err := range work.PacesRemote(ctx, g.Address()).All(ctx) {
					last = err
					cancel()
				}
				if !errors.Is(last, context.Canceled) {
					t.Errorf("the loop ended with %v", last)
				}
			},
			"by Close": func(ctx context.Context, _ context.CancelFunc, g *gate.Gate) {
				work.PacesRemote(ctx, g.Address()).Close()
			},
		} {
			t.Run(name, func(t *testing.T) {
				g := gate.New(t)
				for i := range 100 {
					g.Open(fmt.Sprint(i+1), "")
				}
				g.Open("end", "")
				keepWorker(ctx, t)
				ctx, cancel := context.WithCancel(ctx)
				defer cancel()
				leave(ctx, cancel, g)
				if name != "by Close" { // it may not have begun
					wait.Until(t, "the producer returns", func() bool { return g.Count("end") == 1 })
				}
				harness.Get(t, work.AddRemote(context.WithoutCancel(ctx), 1, 1)) // has the CPU
			})
		}
	})
}

func TestAProducerWaitsForItsReader(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		ctx := harness.Open(t, mobula.WithCPUs(1), mobula.WithStoreBytes(32<<20))
		t.Run("as near as the option says", func(t *testing.T) {
			reel := work.NewReelRemote(ctx, mobula.MaxConcurrency(2))
			next := 0
			for i, err := range reel.TurnRemote(ctx, 1000, mobula.Backpressure(3)).All(ctx) {
				if next++; i != next || err != nil {
					t.Fatalf("item %d is %d, %v", next, i, err)
				}
				if turns := harness.Get(t, reel.TurnsRemote(ctx)); turns > i+3 {
					t.Fatalf("it has turned %d times when %d items were read", turns, i)
				}
				if i == 50 {
					break
				}
			}
		})
		t.Run("when there is no room", func(t *testing.T) {
			n, size := 0, 1<<20 // four times the store in all
			for b, err := range work.BlocksRemote(ctx, 128, size).All(ctx) {
				if err != nil || len(b) != size || b[0] != byte(n) || b[size-1] != byte(n) {
					t.Fatalf("block %d has %d bytes, %v", n, len(b), err)
				}
				n++
			}
			if n != 128 {
				t.Errorf("%d blocks came", n)
			}
		})
		t.Run("side by side", func(t *testing.T) {
			streams := make([]mobula.Stream[[]byte], 4)
			for i := range streams {
				streams[i] = work.BlocksRemote(ctx, 64, 300_000, mobula.CPU(0.25))
			}
			for i, s := range streams {
				if got, err := read(ctx, s); err != nil || len(got) != 64 {
					t.Errorf("stream %d gave %d blocks, %v", i, len(got), err)
				}
			}
		})
	})
}

func TestAStreamGoesOnWhenItsProcessDied(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		ctx := harness.Open(t, mobula.WithCPUs(1))
		if got, err := read(ctx, work.CrashOnceRemote(ctx, filepath.Join(t.TempDir(), "once"), 10)); err != nil ||
			!slices.Equal(got, upTo(10)) {
			t.Errorf("got %v, %v, want each item once", got, err)
		}
		got, err := read(ctx, work.CrashOnceRemote(ctx, filepath.Join(t.TempDir(), "once"), 10, mobula.MaxRetries(0)))
		if len(got) > 5 || !slices.Equal(got, upTo(len(got))) {
			t.Errorf("got %v before the crash", got)
		}
		harness.HasKind(t, err, mobula.WorkerCrashed)
	})
}

func TestStreamsCrossBetweenNodes(t *testing.T) {
	t.Parallel()
	harness.SkipIfRemote(t, "the nodes of package cluster have no gateway")
	harness.Alone(t, func() {
		nodes, err := cluster.Start(t.Context(), cluster.Node{CPUs: 1},
			cluster.Node{CPUs: 1, Resources: map[string]float64{"far": 2}})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = nodes.Close() }()
		ctx := harness.Open(t, mobula.WithAddress(nodes.Address()))
		far := mobula.Resource("far", 1)
		if got, err := read(ctx, work.CountRemote(ctx, 1000, far)); err != nil || !slices.Equal(got, upTo(1000)) {
			t.Errorf("%d items came, %v", len(got), err)
		}
		g := gate.New(t)
		for i := range 100 {
			g.Open(fmt.Sprint(i+1), "")
		}
		keepWorker(ctx, t, far)
		for _, err := range work.PacesRemote(ctx, g.Address(), far).All(ctx) {
			if err != nil {
				t.Fatal(err)
			}
			break
		}
		g.Await(t, "end").Release("")
		harness.Get(t, work.AddRemote(ctx, 1, 1, far)) // has the CPU
	})
}

func TestStreamsOfPythonAreReadFromGo(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		ctx := openPython(t)
		if got, err := read(ctx, py[int]("count").Stream(ctx, 1000)); err != nil || !slices.Equal(got, upTo(1000)) {
			t.Errorf("%d items came, %v", len(got), err)
		}
		got, err := read(ctx, py[int]("count").Stream(ctx, work.AddRemote(ctx, 1, 2), true))
		if !slices.Equal(got, upTo(3)) || err == nil {
			t.Errorf("got %v, %v, want three items and an error", got, err)
		}
		if e := harness.Kind(t, err, mobula.TaskFailed); !strings.Contains(e.Message, "the box is empty") {
			t.Error(e)
		}
		type turn struct {
			Turn int `mobula:"turn"`
		}
		reel := mobula.NewPythonClass("pyside", "Reel").Remote(ctx)
		if got, err := read(ctx, mobula.PythonMethod[turn](reel, "turn").Stream(ctx, 2)); err != nil ||
			!slices.Equal(got, []turn{{1}, {2}}) {
			t.Errorf("got %v, %v", got, err)
		}
		for i, err := range py[int]("count").Stream(ctx, 1_000_000_000).All(ctx) {
			if i != 1 || err != nil {
				t.Errorf("the first item is %d, %v", i, err)
			}
			break // which ends the function
		}
		if _, err := read(ctx, mobula.PythonFunc[int]{}.Stream(ctx)); err == nil {
			t.Error("a function without a name gives a stream")
		}
	})
}
