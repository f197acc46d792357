package tune_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula/tune"
	"github.com/mobula-dev/mobula/services/tunereport"
)

var errNegative = errors.New("negative")

type experiment = tune.Experiment[float64, float64]

// over returns an experiment whose trials, one at a time and in this process, give their configuration ten times.
func over(values ...float64) experiment {
	return experiment{
		Objective: func(ctx context.Context, x float64) iter.Seq2[float64, error] {
			return func(yield func(float64, error) bool) {
				for range 10 {
					err := ctx.Err()
					if x < 0 {
						err = errNegative
					}
					if !yield(x, err) {
						return
					}
				}
			}
		},
		Space:       func(d *tune.Draw) float64 { return tune.Grid(d, values...) },
		Minimize:    math.Abs,
		Concurrency: 1,
	}
}

// outcome runs an experiment and returns "configuration:steps" of each trial.
func outcome(t *testing.T, e experiment) string {
	t.Helper()
	trials, err := tune.Run(t.Context(), e)
	if err != nil {
		t.Fatal(err)
	}
	words := make([]string, len(trials))
	for i, trial := range trials {
		words[i] = fmt.Sprintf("%v:%d", trial.Config, trial.Steps)
	}
	return strings.Join(words, " ")
}

func TestASHAStopsWhatIsWorseThanEarlierTrials(t *testing.T) {
	t.Parallel()
	e := over(4, 8, 5, math.NaN(), 1)
	e.ASHA = &tune.ASHA{MaxSteps: 8, Grace: 2, Factor: 2}
	if got, want := outcome(t, e), "1:8 4:8 5:4 8:2 NaN:2"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestFailuresComeLastAndAllIsWrittenForTheReport(t *testing.T) {
	t.Parallel()
	e := over(-9, 1, math.Inf(1), 2)
	e.Minimize, e.Maximize, e.Dir, e.Concurrency = nil, math.Abs, t.TempDir(), 3
	if got, want := outcome(t, e), "2:10 1:10 -9:0 +Inf:10"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	report, err := tunereport.Read(e.Dir)
	if err != nil {
		t.Fatal(err)
	}
	slices.SortFunc(report.Trials, func(a, b tunereport.Trial) int { return strings.Compare(a.Name, b.Name) })
	if report.Mode != "max" || report.Trials[0].Status != "ERROR" ||
		report.Trials[3].Curves["score"].Points[9] != [2]float64{10, 2} {
		t.Errorf("the report has %+v", report)
	}
	if _, err := tune.Run(t.Context(), e); err == nil {
		t.Error("a second experiment wrote into the same directory")
	}
}

func TestEachSampleHasTheWholeGridWhichMayBranch(t *testing.T) {
	t.Parallel()
	e := over()
	e.Samples, e.Space = 2, func(d *tune.Draw) float64 {
		if tune.Grid(d, true, false) {
			return tune.Grid(d, 10.0, 20) + tune.Grid(d, 1.0, 2)
		}
		return 0
	}
	if got, want := strings.ReplaceAll(outcome(t, e), ":10", ""), "0 0 11 11 12 12 21 21 22 22"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestRandomValuesAreSpreadAndFollowTheSeed(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		space             func(*tune.Draw) float64
		low, middle, high float64
	}{
		"uniform":     {func(d *tune.Draw) float64 { return d.Uniform(2, 4) }, 2, 3, 4},
		"logarithmic": {func(d *tune.Draw) float64 { return d.LogUniform(1, 100) }, 1, 10, 100},
		"integer":     {func(d *tune.Draw) float64 { return float64(d.Int(1, 4)) }, 1, 2, 3},
		"choice":      {func(d *tune.Draw) float64 { return tune.Choice(d, 1.0, 5, 7) }, 1, 5, 7},
	} {
		e := over()
		e.Samples, e.Space = 200, c.space
		trials, err := tune.Run(t.Context(), e)
		if err != nil || trials[0].Config < c.low || trials[75].Config > c.middle || trials[125].Config < c.middle ||
			trials[199].Config > c.high {
			t.Errorf("%s: %v, %v", name, trials, err)
		}
		first, again := outcome(t, e), outcome(t, e)
		if e.Seed = 1; first != again || first == outcome(t, e) {
			t.Errorf("%s does not follow the seed", name)
		}
	}
}

func TestTheTrialsSoFarAreReturnedWhenTheContextEnds(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	e := over(2, 1)
	e.Samples, e.Minimize = math.MaxInt, func(x float64) float64 {
		if x == 1 {
			cancel()
		}
		return x
	}
	if trials, err := tune.Run(ctx, e); !errors.Is(err, context.Canceled) || len(trials) > 3 || trials[0].Config != 2 {
		t.Errorf("got %v, %v", trials, err)
	}
}

func TestMistakesAreSaid(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(*experiment){
		"needs an Objective":          func(e *experiment) { e.Objective = nil },
		"either Minimize or Maximize": func(e *experiment) { e.Maximize = math.Abs },
		"can be negative":             func(e *experiment) { e.Samples = -1 },
		"Factor of at least 2":        func(e *experiment) { e.ASHA = &tune.ASHA{Factor: 1} },
		"has no values":               func(e *experiment) { *e = over() },
		"with -1: negative":           func(e *experiment) { *e = over(-1) },
		"its score is NaN":            func(e *experiment) { *e = over(math.NaN()) },
		"no logarithmic range": func(e *experiment) {
			e.Space = func(d *tune.Draw) float64 { return d.LogUniform(0, 1) }
		},
		"no range of integers": func(e *experiment) {
			e.Space = func(d *tune.Draw) float64 { return float64(d.Int(1, 1)) }
		},
		"write results": func(e *experiment) { e.Dir = os.DevNull },
	} {
		e := over(1)
		change(&e)
		if _, err := tune.Run(t.Context(), e); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
