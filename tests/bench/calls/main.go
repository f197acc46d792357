// Command calls measures the path of a call in Go. Its arguments name the cases, and "limit" measures processes that
// only pass frames. build-baseline.sh builds the same program with an earlier commit of Mobula, so it must not use a
// newer API.
package main

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"slices"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/bench/sample"
)

const (
	cpus = 2
	// batchSize is how many pipelined calls are submitted before their results are read.
	batchSize = 1000
	// shortTasks is how many tasks of shortLength are submitted at once.
	shortTasks, shortLength = 50_000, 20 * time.Microsecond
)

// emptyCase is a way to make empty calls.
type emptyCase struct {
	name, title string
	actor       bool
	batch       int
}

var emptyCases = []emptyCase{
	{"tasks", "An empty task, pipelined", false, batchSize},
	{"calls", "An empty actor call, pipelined", true, batchSize},
	{"task", "An empty task, one at a time", false, 1},
	{"call", "An empty actor call, one at a time", true, 1},
}

func main() {
	var err error
	switch names := os.Args[1:]; {
	case slices.Contains(names, "limit"):
		err = measureLimit()
	case slices.Contains(names, relayRole), slices.Contains(names, echoRole):
		err = passFrames(names[0])
	default:
		err = measure(context.Background(), names)
	}
	if err != nil {
		_, _ = fmt.Fprintln(os.Stderr, "calls:", err) // The exit status reports the failure too.
		os.Exit(1)
	}
}

func measure(ctx context.Context, names []string) error {
	ctx, cancel := context.WithCancel(ctx) // The calls of most programs can be cancelled, which has a cost.
	defer cancel()
	ctx, stop, err := mobula.Init(ctx, mobula.WithCPUs(cpus))
	if err != nil {
		return err
	}
	defer stop()
	for _, name := range names {
		if i := slices.IndexFunc(emptyCases, func(c emptyCase) bool { return c.name == name }); i >= 0 {
			err = emptyCases[i].measure(ctx)
		} else if name == "short" {
			err = measureShortTasks(ctx)
		} else {
			err = fmt.Errorf("there is no case %q", name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c emptyCase) measure(ctx context.Context) error {
	echo := EchoRemote
	if c.actor {
		echo = NewMirrorRemote(ctx).EchoRemote
	}
	refs := make([]mobula.Ref[int], c.batch)
	return c.record(func() error {
		for i := range refs {
			refs[i] = echo(ctx, i)
		}
		return expect(ctx, refs, func(i int) int { return i })
	})
}

// record repeats a batch to warm up, and then records the mean time of a call. That includes releasing the refs of
// earlier batches.
func (c emptyCase) record(batch func() error) error {
	length := time.Second
	if sample.Quick() {
		length /= 100
	}
	var each float64
	for _, phase := range []time.Duration{length / 4, length} {
		calls, start := 0, time.Now()
		for ; time.Since(start) < phase; calls += c.batch {
			if err := batch(); err != nil {
				return fmt.Errorf("%s: %w", c.name, err)
			}
		}
		each = time.Since(start).Seconds() * 1e6 / float64(calls)
	}
	return sample.Record(sample.Cell{
		Table: "path", Case: c.title, Column: sample.System(), Unit: "µs", Values: []float64{each},
	})
}

// measureShortTasks records the speed of short tasks, as a share of the speed of one CPU without Mobula times the
// number of CPUs.
func measureShortTasks(ctx context.Context) error {
	steps := stepsFor(shortLength)
	want := Compute(steps)
	var took time.Duration
	for _, count := range []int{batchSize, shortTasks} { // The first round starts the worker.
		refs, start := make([]mobula.Ref[int], count), time.Now()
		for i := range refs {
			refs[i] = ComputeRemote(ctx, steps)
		}
		if err := expect(ctx, refs, func(int) int { return want }); err != nil {
			return err
		}
		took = time.Since(start)
	}
	share := 100 * float64(shortTasks*shortLength/cpus) / float64(took)
	return sample.Record(sample.Cell{
		Table: "short", Case: "50,000 tasks of 20 µs", Column: sample.System(), Unit: "%", Values: []float64{share},
	})
}

// stepsFor returns how many steps Compute takes in a time, in the fastest of several trials.
func stepsFor(length time.Duration) int {
	const steps = 500_000
	best := time.Hour
	for range 50 {
		start := time.Now()
		runtime.KeepAlive(Compute(steps)) // Otherwise the compiler would remove the work.
		best = min(best, time.Since(start))
	}
	return int(steps * length / best)
}

// expect gets the refs, and fails unless each has the value that is wanted for its index.
func expect(ctx context.Context, refs []mobula.Ref[int], want func(int) int) error {
	for i, ref := range refs {
		got, err := ref.Get(ctx)
		if err != nil {
			return err
		}
		if got != want(i) {
			return fmt.Errorf("result %d is %d instead of %d", i, got, want(i))
		}
	}
	return nil
}
