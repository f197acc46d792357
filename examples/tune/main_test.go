package main

import (
	"os"
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/framework/fixture"
)

func TestMain(m *testing.M) { os.Exit(fixture.Isolated(m.Run)) }

func TestBothSearchesFindAGoodRate(t *testing.T) {
	t.Parallel()
	ctx, stop, err := mobula.Init(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	trials, err := gridSearch(ctx)
	if err != nil || trials[0].Config.Rate != 0.001 {
		t.Fatalf("grid search: %+v, %v", trials, err)
	}
	if trials, err = randomSearch(ctx, t.TempDir()); err != nil {
		t.Fatal(err)
	}
	steps := 0
	for _, trial := range trials {
		if steps += trial.Steps; trial.Err != nil {
			t.Errorf("%+v", trial)
		}
	}
	if best := trials[0]; len(trials) != 100 || best.Steps != epochs || best.Score > 1e-3 || steps > 100*epochs/2 {
		t.Errorf("%d trials with %d steps in all; the best is %+v", len(trials), steps, best)
	}
}
