// Tune searches for the learning rate and the momentum with which gradient descent best minimizes x² + 100y². It runs a
// grid search, and then a random search with early stopping.
//
//	go run ./examples/tune [DIRECTORY]
//
// If a directory is given, the results of the random search are saved there for "mobula tune report".
package main

import (
	"context"
	"flag"
	"fmt"
	"iter"
	"log"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/clients/go/mobula/tune"
)

//go:generate go run github.com/mobula-dev/mobula/codegen/cmd/mobula-gen .

const epochs = 27

// Params are the hyperparameters of a trial.
type Params struct {
	Rate, Momentum float64
}

// Descend yields the loss after each epoch of ten steps.
//
//mobula:remote
func Descend(p Params) iter.Seq[float64] {
	return func(yield func(float64) bool) {
		x, y, vx, vy := 1.0, 1.0, 0.0, 0.0
		for range epochs {
			for range 10 {
				vx, vy = p.Momentum*vx-p.Rate*2*x, p.Momentum*vy-p.Rate*200*y
				x, y = x+vx, y+vy
			}
			if !yield(x*x + 100*y*y) {
				return
			}
		}
	}
}

// FinalLoss returns the loss after the last epoch.
//
//mobula:remote
func FinalLoss(p Params) (last float64) {
	for loss := range Descend(p) {
		last = loss
	}
	return last
}

func identity(loss float64) float64 { return loss }

func gridSearch(ctx context.Context) ([]tune.Trial[Params, float64], error) {
	return tune.Run(ctx, tune.Experiment[Params, float64]{
		Objective: tune.Once(FinalLossRemote),
		Space:     func(d *tune.Draw) Params { return Params{Rate: tune.Grid(d, 0.0001, 0.001, 0.1)} },
		Minimize:  identity,
	})
}

func randomSearch(ctx context.Context, dir string) ([]tune.Trial[Params, float64], error) {
	return tune.Run(ctx, tune.Experiment[Params, float64]{
		Objective: tune.Steps(DescendRemote),
		Space: func(d *tune.Draw) Params {
			return Params{Rate: d.LogUniform(1e-5, 1e-2), Momentum: tune.Grid(d, 0, 0.5)}
		},
		Samples:     50,
		Minimize:    identity,
		ASHA:        &tune.ASHA{MaxSteps: epochs, Factor: 3},
		Concurrency: 4,
		Dir:         dir,
	})
}

func main() {
	flag.Parse()
	if err := run(context.Background(), flag.Arg(0)); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, dir string) error {
	ctx, stop, err := mobula.Init(ctx)
	if err != nil {
		return err
	}
	defer stop()
	trials, err := gridSearch(ctx)
	if err != nil {
		return err
	}
	fmt.Printf("over a grid: loss %.3g with %+v\n", trials[0].Score, trials[0].Config)
	if trials, err = randomSearch(ctx, dir); err != nil {
		return err
	}
	fmt.Printf("at random:   loss %.3g with %+v\n", trials[0].Score, trials[0].Config)
	return nil
}
