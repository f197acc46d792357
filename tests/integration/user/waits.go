// Package user is what the integration tests run remotely as users write it: contexts that are at hand, goroutines,
// errors of the standard library.
package user

import (
	"context"
	"errors"
	"sync"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

//go:generate go run github.com/mobula-dev/mobula/codegen/cmd/mobula-gen .

// The ways in which Leaves waits for its calls.
const (
	ByGet        = "get"
	ByView       = "view"
	ByWait       = "wait"
	ByGoroutines = "goroutines"
)

// Leaves counts the leaves of a tree of that depth, each node a task. Nothing in it passes on a context.
//
//mobula:remote
func Leaves(depth int, how string) (int, error) {
	if depth == 0 {
		return 1, nil
	}
	ctx := context.Background()
	refs := []mobula.Ref[int]{LeavesRemote(ctx, depth-1, how), LeavesRemote(ctx, depth-1, how)}
	counts, errs := make([]int, len(refs)), make([]error, len(refs))
	var wg sync.WaitGroup
	for i, r := range refs {
		wait := func() { counts[i], errs[i] = leaves(ctx, r, how) }
		if how == ByGoroutines {
			wg.Go(wait)
		} else {
			wait()
		}
	}
	wg.Wait()
	return counts[0] + counts[1], errors.Join(errs...)
}

func leaves(ctx context.Context, r mobula.Ref[int], how string) (n int, err error) {
	switch how {
	case ByView:
		err = r.View(ctx, func(v int) error { n = v; return nil })
		return n, err
	case ByWait:
		if _, _, err := mobula.Wait(ctx, []mobula.Ref[int]{r}, 1, 0); err != nil {
			return 0, err
		}
	}
	return r.Get(ctx)
}

// Forest is an actor.
//
//mobula:actor
type Forest struct{ trees int }

// NewForest waits for tasks while it is made.
func NewForest(trees int) (*Forest, error) {
	f := &Forest{trees: trees}
	_, err := f.Leaves(1, ByGet)
	return f, err
}

// Leaves counts the leaves of all trees.
func (f *Forest) Leaves(depth int, how string) (int, error) {
	n, err := LeavesRemote(context.Background(), depth, how).Get(context.Background())
	return n * f.trees, err
}
