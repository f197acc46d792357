//go:build !mobula_thin

package mobula_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/clients/go/mobula/cluster"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/demo"
)

// open opens a session for one test. Its deadline is shorter than the two minutes after which Go collects garbage
// unasked.
func open(t *testing.T, options ...mobula.InitOption) context.Context {
	t.Helper()
	limited, cancel := context.WithTimeout(t.Context(), 100*time.Second)
	t.Cleanup(cancel)
	ctx, stop, err := mobula.Init(limited, options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(stop)
	return ctx
}

//nolint:paralleltest // The allocations of other tests would cause collections.
func TestDroppedActorsFreeTheirResourcesForWaitingWork(t *testing.T) {
	ctx := open(t, mobula.WithCPUs(1), mobula.WithGPUs(1))
	for _, resource := range []mobula.Option{mobula.CPU(1), mobula.GPU(1)} {
		for range 2 {
			if _, err := demo.NewCalculatorRemote(ctx, resource).AddRemote(ctx, 1).Get(ctx); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := demo.SquareRemote(ctx, 2, resource).Get(ctx); err != nil {
			t.Fatal(err)
		}
	}
}

//nolint:paralleltest // The allocations of other tests would cause collections.
func TestADroppedActorFreesTheGPUOfAnotherNode(t *testing.T) {
	ctx := open(t, mobula.WithAddress(address))
	if _, err := demo.NewCalculatorRemote(ctx, mobula.GPU(1)).AddRemote(ctx, 1).Get(ctx); err != nil {
		t.Fatal(err)
	}
	if _, err := demo.SquareRemote(ctx, 2, mobula.GPU(1)).Get(ctx); err != nil {
		t.Fatal(err)
	}
}

func TestAConcurrencyGroupRunsAsManyCallsAsItsLimit(t *testing.T) {
	t.Parallel()
	ctx := open(t, mobula.WithCPUs(1))
	one, two := mobula.InConcurrencyGroup("one"), mobula.InConcurrencyGroup("two")
	c := demo.NewCalculatorRemote(ctx, mobula.ConcurrencyGroup("one", 1), mobula.ConcurrencyGroup("two", 2))
	c.AwaitRemote(ctx, one)
	c.AwaitRemote(ctx, two)
	queued := c.AddRemote(ctx, 100, one)
	if total := must(c.AddRemote(ctx, 1, two).Get(ctx)); total != 1 {
		t.Errorf("the total is %d, so a group ran more calls than its limit", total)
	}
	c.OpenRemote(ctx)
	if total := must(queued.Get(ctx)); total != 101 {
		t.Errorf("the total is %d, want 101", total)
	}
}

func TestAPoolKeepsTheOrderAndPassesOverADeadActor(t *testing.T) {
	t.Parallel()
	ctx := open(t, mobula.WithCPUs(1))
	actors := []demo.CalculatorHandle{
		demo.NewCalculatorRemote(ctx), demo.NewCalculatorRemote(ctx), demo.NewCalculatorRemote(ctx),
	}
	check(mobula.Kill(actors[0]))
	inputs, n := make([]int, 200), 0
	for i := range inputs {
		inputs[i] = i
	}
	for square, err := range mobula.NewPool(actors, demo.CalculatorHandle.SquareRemote).Map(ctx,
		slices.Values(inputs)) {
		if square != n*n || (err != nil) != (n == 0) {
			t.Errorf("result %d is %d, %v", n, square, err)
		}
		n++
	}
	if n != len(inputs) {
		t.Errorf("%d results, want %d", n, len(inputs))
	}
	for _, err := range mobula.NewPool(actors[:1], demo.CalculatorHandle.SquareRemote).Map(ctx,
		slices.Values(inputs[:3])) {
		if n++; kind(err) != mobula.ActorDied {
			t.Errorf("a pool of dead actors yields %v", err)
		}
	}
	if n != len(inputs)+3 {
		t.Errorf("a pool of dead actors yields %d results, want 3", n-len(inputs))
	}
}

func TestLeavingAPoolsLoopCancelsItsCalls(t *testing.T) {
	t.Parallel()
	ctx := open(t, mobula.WithCPUs(1))
	var blocked mobula.Ref[struct{}]
	actors := []demo.CalculatorHandle{demo.NewCalculatorRemote(ctx), demo.NewCalculatorRemote(ctx)}
	pool := mobula.NewPool(actors, func(
		c demo.CalculatorHandle, ctx context.Context, blocks bool, _ ...mobula.Option,
	) mobula.Ref[struct{}] {
		if blocks {
			blocked = c.AwaitRemote(ctx)
			return blocked
		}
		return c.OpenRemote(ctx)
	})
	for _, err := range pool.MapUnordered(ctx, slices.Values([]bool{true, false})) {
		check(err)
		break
	}
	if _, err := blocked.Get(ctx); kind(err) != mobula.Cancelled {
		t.Errorf("the unfinished call ends with %v", err)
	}
}

func TestATaskReleasesItsCPUWhileItWaitsForAPlacementGroup(t *testing.T) {
	t.Parallel()
	ctx := open(t, mobula.WithCPUs(1))
	if got, err := demo.ReserveRemote(ctx).Get(ctx); err != nil {
		t.Errorf("the task returns %v, %v", got, err)
	}
}

func TestInvalidArgumentsAreRefused(t *testing.T) {
	t.Parallel()
	ctx := open(t, mobula.WithCPUs(1))
	errs := make(map[string]error)
	for name, option := range map[string]mobula.Option{
		"node":             mobula.OnNode("head"),
		"group":            mobula.InGroup(mobula.PlacementGroup{}),
		"bundle":           mobula.InBundle(mobula.PlacementGroup{}, -1),
		"label":            mobula.LabelSelector("", "a"),
		"limit":            mobula.ConcurrencyGroup("io", 0),
		"group of a task":  mobula.InConcurrencyGroup("io"),
		"unknown operator": mobula.LabelSelector("zone", "!In(a)"),
		"unclosed list":    mobula.LabelSelector("zone", "!in(a"),
	} {
		_, errs[name] = demo.SquareRemote(ctx, 1, option).Get(ctx)
	}
	for _, b := range []mobula.Bundle{{}, {"CPU": 0}, {"CPU": -1}, {"CPU": math.NaN()}, {"memory": math.Inf(1)}} {
		_, errs[fmt.Sprint(b)] = mobula.NewPlacementGroup(ctx, mobula.StrategyPack, []mobula.Bundle{b})
	}
	for _, selectors := range [][]mobula.Selector{nil, {{"": "a"}}, {{"zone": "notin(a)"}}} {
		_, errs[fmt.Sprint(selectors)] = mobula.NewPlacementGroupOn(ctx, mobula.StrategyPack,
			[]mobula.Bundle{{"CPU": 1}}, selectors)
	}
	_, errs["option of a group"] = mobula.NewPlacementGroup(ctx, mobula.StrategyPack,
		[]mobula.Bundle{{"CPU": 1}}, mobula.CPU(1))
	_, errs["strategy"] = mobula.NewPlacementGroup(ctx, 0, []mobula.Bundle{{"CPU": 1}})
	_, errs["state"] = mobula.ListActors(ctx, mobula.Filter{State: "RUNNING"})
	_, errs["job"] = mobula.ListTasks(ctx, mobula.Filter{JobID: "mine"})
	for name, err := range errs {
		if err == nil || kind(err) != mobula.InvalidArgument {
			t.Errorf("%s: %v", name, err)
		}
	}
	_, _, err := mobula.Init(t.Context(), mobula.WithWorkingDir(filepath.Join(t.TempDir(), "missing")))
	if !errors.Is(err, fs.ErrNotExist) || kind(err) != mobula.RuntimeEnvFailed {
		t.Errorf("a missing working directory: %v", err)
	}
}

func TestLabelSelectorsAcceptEveryOperator(t *testing.T) {
	t.Parallel()
	ctx := open(t, mobula.WithCPUs(1))
	for _, expression := range []string{"!a", "!in(a, b)", "!exists()"} {
		if _, err := demo.SquareRemote(ctx, 1, mobula.LabelSelector("zone", expression)).Get(ctx); err != nil {
			t.Errorf("%s: %v", expression, err)
		}
	}
}

func TestAMethodCallSaysWhyItsActorWasNotCreated(t *testing.T) {
	t.Parallel()
	ctx := open(t, mobula.WithCPUs(1))
	calculator := demo.NewCalculatorRemote(ctx, mobula.ConcurrencyGroup("io", 0))
	if _, err := calculator.SquareRemote(ctx, 1).Get(ctx); err == nil ||
		!strings.Contains(err.Error(), "option ConcurrencyGroup") {
		t.Errorf("the call fails with %v", err)
	}
}

func TestALongListHasAllPagesAndSaysThatItWasCut(t *testing.T) {
	t.Parallel()
	ctx := open(t, mobula.WithCPUs(1), mobula.WithOutput(nil))
	refs := make([]mobula.Ref[int], 10_001)
	for i := range refs {
		refs[i] = demo.SquareRemote(ctx, i, mobula.Resource("missing", 1))
	}
	tasks, err := mobula.ListTasks(ctx, mobula.Filter{})
	ids := make(map[string]bool)
	for _, task := range tasks {
		ids[task.ID] = true
	}
	if len(tasks) != 10_000 || len(ids) != len(tasks) || !errors.Is(err, mobula.ErrIncomplete) {
		t.Errorf("%d rows of %d tasks, %v", len(tasks), len(ids), err)
	}
	runtime.KeepAlive(refs)
}

func TestDriversAndWorkersReportTheirMetrics(t *testing.T) {
	t.Parallel()
	nodes := must(cluster.Start(t.Context(), cluster.Node{}))
	defer func() { check(nodes.Close()) }()
	dir := filepath.Join(nodes.Address(), "metrics") // A node with a metrics port creates this folder.
	check(os.Mkdir(dir, 0o700))
	ctx := open(t, mobula.WithAddress(nodes.Address()))
	for range 2 {
		must(demo.OrderRemote(ctx, "apple").Get(ctx))
	}
	level, size := mobula.NewGauge("level", ""), mobula.NewHistogram("size", "", []float64{1, 10})
	level.Set(ctx, 1)
	level.Set(ctx, math.Inf(-1))
	for _, v := range []float64{1, 2, 10, 11} {
		size.Observe(ctx, v)
	}
	want := []string{
		"false gauge level [{[] [-inf]}]", "false histogram size [{[] [1 2 1 24]}]",
		"true counter orders_total [{[apple] [2]}]",
	}
	for got := reported(dir); !slices.Equal(got, want); got = reported(dir) {
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			t.Fatalf("reported %q, want %q", got, want)
		}
	}
}

// reported describes each metric in a node's metrics folder, beginning with whether it is a worker's.
func reported(dir string) []string {
	var all []string
	for _, file := range must(filepath.Glob(filepath.Join(dir, "*.json"))) {
		var report struct {
			Worker  string
			Metrics []struct {
				Name, Kind string
				Series     []struct{ Tags, Values []any }
			}
		}
		check(json.Unmarshal(must(os.ReadFile(file)), &report))
		for _, m := range report.Metrics {
			all = append(all, fmt.Sprintf("%v %s %s %v", report.Worker != "", m.Kind, m.Name, m.Series))
		}
	}
	slices.Sort(all)
	return all
}

func TestAJobTakesItsPriorityFromTheOptionOrTheEnvironment(t *testing.T) {
	t.Setenv("MOBULA_PRIORITY", "urgent")
	for _, options := range [][]mobula.InitOption{nil, {mobula.WithPriority(10)}} {
		if _, _, err := mobula.Init(t.Context(), options...); err == nil ||
			!strings.Contains(err.Error(), "from -9 to 9") {
			t.Fatalf("an invalid priority gives %v", err)
		}
	}
	t.Setenv("MOBULA_PRIORITY", "4")
	high, low := open(t, mobula.WithAddress(address)), open(t, mobula.WithAddress(address), mobula.WithPriority(0))
	holder := demo.NewCalculatorRemote(high, mobula.GPU(1))
	must(holder.AddRemote(high, 1).Get(high))
	first, second := demo.SquareRemote(high, 2, mobula.GPU(1)), demo.SquareRemote(low, 2, mobula.GPU(1))
	for poll := time.Tick(10 * time.Millisecond); !strings.Contains(must(mobula.Explain(low, second)),
		"is ahead with priority 4"); {
		<-poll
	}
	if _, err := holder.AddRemote(high, 1, mobula.Priority(1)).Get(high); err == nil ||
		!strings.Contains(err.Error(), "do not apply to a method") {
		t.Errorf("the priority of a method gives %v", err)
	}
	check(mobula.Kill(holder))
	must(first.Get(high))
	must(second.Get(low))
}
