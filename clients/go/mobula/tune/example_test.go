//go:build !mobula_thin

package tune_test

import (
	"context"
	"fmt"
	"iter"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/demo"
	"github.com/mobula-dev/mobula/clients/go/mobula/tune"
)

func ExampleRun() {
	trials := must(tune.Run(ctx, tune.Experiment[int, int]{
		Objective: tune.Once(demo.SquareRemote),
		Space:     func(d *tune.Draw) int { return tune.Grid(d, -3, 1, 2) },
		Minimize:  func(square int) float64 { return float64(square) },
	}))
	for _, trial := range trials { // The best trial is the first.
		fmt.Println(trial.Config, trial.Score)
	}
	// Output:
	// 1 1
	// 2 4
	// -3 9
}

func ExampleSteps() {
	trials := must(tune.Run(ctx, tune.Experiment[int, int]{
		Objective: tune.Steps(demo.CountRemote), // Count yields the numbers from 1 to n.
		Space:     func(d *tune.Draw) int { return tune.Grid(d, 2, 1000) },
		Maximize:  func(n int) float64 { return float64(n) },
		ASHA:      &tune.ASHA{MaxSteps: 5},
	}))
	for _, trial := range trials {
		fmt.Println(trial.Config, "ran", trial.Steps, "steps")
	}
	// Output:
	// 1000 ran 5 steps
	// 2 ran 2 steps
}

func ExampleDraw() {
	type params struct {
		Rate, Dropout float64
		Layers        int
		Optimizer     string
	}
	trials := must(tune.Run(ctx, tune.Experiment[params, float64]{
		// This objective runs in the calling process. tune.Once and tune.Steps run each trial as a task.
		Objective: func(_ context.Context, p params) iter.Seq2[float64, error] {
			return func(yield func(float64, error) bool) { yield(p.Rate+p.Dropout, nil) }
		},
		Space: func(d *tune.Draw) params {
			return params{
				Rate:      d.LogUniform(1e-4, 1),
				Dropout:   d.Uniform(0, 0.5),
				Layers:    d.Int(1, 5),
				Optimizer: tune.Choice(d, "adam", "sgd"),
			}
		},
		Samples:  20,
		Seed:     1, // The same seed gives the same configurations.
		Minimize: func(loss float64) float64 { return loss },
	}))
	best := trials[0].Config
	fmt.Printf("rate %.4f, dropout %.2f, %d layers, %s\n", best.Rate, best.Dropout, best.Layers, best.Optimizer)
	// Output:
	// rate 0.0001, dropout 0.02, 4 layers, adam
}
