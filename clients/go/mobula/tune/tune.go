// Package tune searches for the best configuration of a remote function: over a grid, at random, or both, and with ASHA
// to stop poor trials early. See docs/libraries/tune.md.
//
//	trials, err := tune.Run(ctx, tune.Experiment[Params, float64]{
//		Objective: tune.Steps(TrainRemote),
//		Space: func(d *tune.Draw) Params {
//			return Params{Rate: d.LogUniform(1e-4, 1), Layers: tune.Grid(d, 1, 2)}
//		},
//		Samples:  20,
//		Minimize: func(loss float64) float64 { return loss },
//		ASHA:     &tune.ASHA{MaxSteps: 27},
//	})
package tune

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
)

// Objective runs one trial with a configuration C, and yields its results R. An error must be the last item. The trial
// must stop when the caller leaves the loop or ctx is done. Several goroutines call the Objective concurrently.
type Objective[C, R any] func(ctx context.Context, config C) iter.Seq2[R, error]

// Once returns an Objective for the generated stub of a function with one result.
func Once[C, R any](
	remote func(context.Context, C, ...mobula.Option) mobula.Ref[R], options ...mobula.Option,
) Objective[C, R] {
	return func(ctx context.Context, config C) iter.Seq2[R, error] {
		return func(yield func(R, error) bool) {
			loss := core.LossOf(ctx)
			ref := remote(ctx, config, options...)
			result, err := ref.Get(ctx)
			if err != nil && ctx.Err() != nil && !loss.Happened() {
				err = errors.Join(err, mobula.Cancel(ref))
			}
			yield(result, err)
		}
	}
}

// Steps returns an Objective for the generated stub of a function that returns an iter.Seq. Each item is the result of
// one step. Backpressure keeps the function from running far beyond the step at which it is stopped.
func Steps[C, R any](
	remote func(context.Context, C, ...mobula.Option) mobula.Stream[R], options ...mobula.Option,
) Objective[C, R] {
	options = slices.Concat([]mobula.Option{mobula.Backpressure(1)}, options)
	return func(ctx context.Context, config C) iter.Seq2[R, error] {
		return remote(ctx, config, options...).All(ctx)
	}
}

// Experiment describes the function to optimize, the search space and the search method.
type Experiment[C, R any] struct {
	Objective Objective[C, R]
	// Space returns one configuration. It is called once for each trial, by the goroutine that called Run.
	Space func(*Draw) C
	// Samples is how often the whole grid is tried, each time with new random values. Zero means once.
	Samples int
	// Seed decides the random values: the same seed gives the same configurations.
	Seed uint64
	// Minimize or Maximize returns the score of a result. Set exactly one of them. Several goroutines call it
	// concurrently.
	Minimize, Maximize func(R) float64
	// ASHA stops poor trials early. If it is nil, every trial runs to completion.
	ASHA *ASHA
	// Concurrency is how many trials run at a time. Zero means the number of CPUs in the cluster.
	Concurrency int
	// Dir is a new directory for the results, which "mobula tune report" reads. Empty means that nothing is written.
	Dir string
}

// Trial is a configuration and its outcome.
type Trial[C, R any] struct {
	// Number counts the trials in the order in which they were created, from 0.
	Number int
	Config C
	// Last is the last of the trial's Steps results, and Score is its score. Score is NaN if there is no result.
	Last  R
	Steps int
	Score float64
	// Err says why the trial failed or was interrupted. It is nil for a trial that ASHA stopped.
	Err error
}

// Run runs an experiment and returns its trials, the best first. Trials that failed or have no finite score come last.
//
// If the error is nil, the first trial succeeded and has a finite score. Run returns an error if no trial did, if the
// experiment is invalid or its results cannot be written, or if ctx is done. The trials so far are returned with the
// error, so a deadline works as a time budget.
func Run[C, R any](ctx context.Context, e Experiment[C, R]) ([]Trial[C, R], error) {
	s, err := newSearch(ctx, e)
	if err != nil {
		return nil, fmt.Errorf("tune: %w", err)
	}
	trials, err := s.run(ctx)
	slices.SortStableFunc(trials, func(a, b Trial[C, R]) int { return cmp.Compare(s.merit(&b), s.merit(&a)) })
	if err = cmp.Or(err, context.Cause(ctx)); err != nil {
		return trials, fmt.Errorf("tune: %w", err)
	}
	if first := &trials[0]; math.IsInf(s.merit(first), -1) {
		why := cmp.Or(first.Err, fmt.Errorf("its score is %v after %d results", first.Score, first.Steps))
		return trials, fmt.Errorf("tune: none of %d trials succeeded; the first, with %+v: %w",
			len(trials), first.Config, why)
	}
	return trials, nil
}

// search is an experiment while it runs.
type search[C, R any] struct {
	Experiment[C, R]

	score   func(R) float64
	sign    float64 // after which more is better
	rungs   *rungs
	journal journal
}

func newSearch[C, R any](ctx context.Context, e Experiment[C, R]) (*search[C, R], error) {
	switch {
	case e.Objective == nil || e.Space == nil:
		return nil, errors.New("an experiment needs an Objective and a Space")
	case (e.Minimize == nil) == (e.Maximize == nil):
		return nil, errors.New("an experiment needs either Minimize or Maximize")
	case e.Samples < 0 || e.Concurrency < 0:
		return nil, errors.New("neither Samples nor Concurrency can be negative")
	}
	if e.Concurrency == 0 {
		total, _, err := mobula.ClusterResources(ctx)
		if err != nil && !errors.Is(err, mobula.ErrIncomplete) {
			return nil, fmt.Errorf("count the CPUs: %w", err)
		}
		e.Concurrency = max(1, int(total["CPU"]))
	}
	s, mode := &search[C, R]{Experiment: e, score: e.Maximize, sign: 1}, "max"
	if e.Minimize != nil {
		s.score, s.sign, mode = e.Minimize, -1, "min"
	}
	var err error
	if s.rungs, err = newRungs(e.ASHA); err != nil {
		return nil, err
	}
	s.journal, err = openJournal(e.Dir, mode, e.Seed)
	return s, err
}

// run returns the trials in the order in which they were made, when all have ended.
func (s *search[C, R]) run(ctx context.Context) ([]Trial[C, R], error) {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(s.Concurrency)
	var started []*Trial[C, R]
	var invalid error
	for config, err := range configs(s.Space, max(1, s.Samples), s.Seed) {
		if invalid = err; err != nil || ctx.Err() != nil {
			break
		}
		t := &Trial[C, R]{Number: len(started), Config: config, Score: math.NaN()}
		started = append(started, t)
		group.Go(func() error { return s.attend(ctx, t) })
	}
	err := cmp.Or(invalid, group.Wait())
	trials := make([]Trial[C, R], len(started))
	for i, t := range started {
		trials[i] = *t
	}
	return trials, err
}

// attend follows a trial to its end. Its error is one of writing; the trial's own is in the trial.
func (s *search[C, R]) attend(ctx context.Context, t *Trial[C, R]) error {
	if err := s.journal.begin(t.Number, t.Config); err != nil {
		return err
	}
	for result, err := range s.Objective(ctx, t.Config) {
		if t.Err = err; err != nil {
			break
		}
		t.Last, t.Steps, t.Score = result, t.Steps+1, s.score(result)
		if err := s.journal.result(t.Number, t.Steps, t.Score, result); err != nil {
			return err
		}
		if s.rungs.stops(t.Steps, s.merit(t)) {
			break
		}
	}
	return s.journal.end(t.Number, t.Err)
}

// merit ranks trials: more is better.
func (s *search[C, R]) merit(t *Trial[C, R]) float64 {
	if t.Err != nil || !finite(t.Score) {
		return math.Inf(-1)
	}
	return s.sign * t.Score
}

func finite(x float64) bool { return !math.IsNaN(x) && !math.IsInf(x, 0) }
