// Command workloads runs the workloads of measure.py in Go. Its arguments are their names.
package main

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/bench/sample"
)

const (
	workers = 2
	// sweep is the ideal duration of one measurement in the search for the smallest efficient task.
	sweep = 200 * time.Millisecond
)

// titlesJSON maps the name of a workload to the title of its row. measure.py reads the same file.
//
//go:embed titles.json
var titlesJSON string

// pattern runs a number of tasks of one length, and returns how long that took.
type pattern func(ctx context.Context, tasks int, length time.Duration) (time.Duration, error)

func main() {
	if err := run(context.Background(), os.Args[1:]); err != nil {
		_, _ = fmt.Fprintln(os.Stderr, "workloads:", err) // the exit status says it too
		os.Exit(1)
	}
}

func run(ctx context.Context, names []string) error {
	ctx, stop, err := mobula.Init(ctx, mobula.WithCPUs(workers))
	if err != nil {
		return err
	}
	defer stop()
	if _, err := independent(ctx, 20, 20*time.Millisecond); err != nil {
		return fmt.Errorf("start the workers: %w", err)
	}
	var titles map[string]string
	if err := json.Unmarshal([]byte(titlesJSON), &titles); err != nil {
		return fmt.Errorf("read the titles: %w", err)
	}
	for _, name := range names {
		took, err := measure(ctx, name)
		cell := sample.Cell{
			Table: "times", Case: titles[name], Column: sample.System(), Unit: "s", Values: []float64{took.Seconds()},
		}
		if strings.HasPrefix(name, "metg") {
			cell.Table, cell.Unit, cell.Values = "metg", "µs", []float64{took.Seconds() * 1e6}
		}
		if errors.Is(err, errNeverEfficient) {
			cell.Values = nil // The other figures of the run are still valid.
		} else if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if err := sample.Record(cell); err != nil {
			return err
		}
	}
	return nil
}

func measure(ctx context.Context, name string) (time.Duration, error) {
	switch name {
	case "empty":
		return independent(ctx, 5_000, 0)
	case "once":
		return burnAll(ctx, 5_000, 0, mobula.MaxRetries(0))
	case "short":
		return independent(ctx, 10_000, 100*time.Microsecond)
	case "long":
		return independent(ctx, 2_000, time.Millisecond)
	case "graph":
		return graph(ctx, 4_000, 100*time.Microsecond)
	case "actor":
		return actor(ctx, 5_000)
	case "dicts":
		return records(ctx, 100, 5_000)
	case "metg-independent":
		return smallestEfficientTask(ctx, independent)
	case "metg-graph":
		return smallestEfficientTask(ctx, graph)
	default:
		return 0, fmt.Errorf("there is no workload %q", name)
	}
}

// expect gets the refs, and fails unless each has the wanted value.
func expect(ctx context.Context, want int, refs ...mobula.Ref[int]) error {
	for _, ref := range refs {
		got, err := ref.Get(ctx)
		if err != nil {
			return err
		}
		if got != want {
			return fmt.Errorf("a result is %d instead of %d", got, want)
		}
	}
	return nil
}

func independent(ctx context.Context, tasks int, length time.Duration) (time.Duration, error) {
	return burnAll(ctx, tasks, length)
}

func burnAll(ctx context.Context, tasks int, length time.Duration, opts ...mobula.Option) (time.Duration, error) {
	start := time.Now()
	refs := make([]mobula.Ref[int], tasks)
	for i := range refs {
		refs[i] = BurnRemote(ctx, length, 0, 0, opts...)
	}
	err := expect(ctx, 1, refs...)
	return time.Since(start), err
}

func graph(ctx context.Context, tasks int, length time.Duration) (time.Duration, error) {
	start := time.Now()
	d, left, right := mobula.Val(length), mobula.Val(0), mobula.Val(0)
	for range tasks / workers {
		left, right = BurnRefs(ctx, d, left, right), BurnRefs(ctx, d, left, right)
	}
	err := expect(ctx, tasks/workers, left, right)
	return time.Since(start), err
}

func actor(ctx context.Context, calls int) (time.Duration, error) {
	simulator := NewSimulatorRemote(ctx)
	if err := expect(ctx, 0, simulator.StepRemote(ctx, 0)); err != nil {
		return 0, err
	}
	start := time.Now()
	for i := range calls {
		if err := expect(ctx, i+1, simulator.StepRemote(ctx, 1)); err != nil {
			return 0, err
		}
	}
	return time.Since(start), nil
}

func records(ctx context.Context, tasks, size int) (time.Duration, error) {
	batches := make([][]Record, tasks)
	for task := range batches {
		for i := range size {
			batches[task] = append(batches[task], Record{
				ID: i, Name: "user " + strconv.Itoa(i), Tags: []string{"new", strconv.Itoa(task)},
			})
		}
	}
	start := time.Now()
	refs := make([]mobula.Ref[[]Record], tasks)
	for i := range refs {
		refs[i] = ScoreRemote(ctx, batches[i])
	}
	for i, ref := range refs {
		var err error
		if batches[i], err = ref.Get(ctx); err != nil {
			return 0, err
		}
		if len(batches[i]) != size || batches[i][size-1].Score != float64(size-1)/2 {
			return 0, fmt.Errorf("the result of task %d is wrong", i)
		}
	}
	return time.Since(start), nil
}

// smallestEfficientTask returns Task Bench's METG(50%): the task length at which the workers spend half of the time in
// tasks. It halves or doubles the length until the efficiency crosses 50 %, and interpolates between the last two
// lengths. If there is no such length, as on a busy machine, it returns errNeverEfficient.
func smallestEfficientTask(ctx context.Context, p pattern) (time.Duration, error) {
	var before, factor float64
	for length := time.Millisecond; time.Microsecond < length &&
		length < sweep; length = time.Duration(float64(length) * factor) {
		steps := max(8, int(sweep/length))
		took, err := p(ctx, steps*workers, length)
		if err != nil {
			return 0, err
		}
		now := float64(steps) * length.Seconds() / took.Seconds()
		if factor != 0 && (now < 0.5) != (before < 0.5) {
			return time.Duration(float64(length) / math.Pow(factor, (0.5-now)/(before-now))), nil
		}
		if before, factor = now, 0.5; now < 0.5 {
			factor = 2
		}
	}
	return 0, errNeverEfficient
}

var errNeverEfficient = errors.New("the efficiency never crossed 50 %")
