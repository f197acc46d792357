package integration

import (
	"slices"
	"sync"
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/framework/harness"
	"github.com/mobula-dev/mobula/tests/framework/long"
	"github.com/mobula-dev/mobula/tests/integration/work"
)

// sizes are numbers of elements: of values that travel inline, that lie in a shared segment, and that have one of their
// own.
var sizes = []int{10, 5_000, 40_000, 2_000_000}

func TestArgumentsMayBeKeptAndChanged(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		ctx := harness.Open(t)
		for _, n := range long.Size(sizes[:3], sizes) { // Each size has four actors with five values each.
			put := func(number byte) (mobula.Ref[work.Crate], mobula.Ref[[]float64]) {
				crate := work.NewCrate(n, number)
				a, err := mobula.Put(ctx, crate)
				if err != nil {
					t.Fatal(err)
				}
				b, err := mobula.Put(ctx, crate.Column)
				if err != nil {
					t.Fatal(err)
				}
				return a, b
			}
			crate, column := put(1)
			cellar := work.NewCellarRefs(ctx, crate)
			harness.Get(t, cellar.StoreRefs(ctx, crate, column, column)) // two arguments that are one object
			harness.Get(t, cellar.FetchRemote(ctx, []mobula.Ref[work.Crate]{crate}))
			crate.Release()
			column.Release()
			for range 3 { // other values take the place of those that were given
				crate, column := put(2)
				harness.Get(t, work.NewCellarRefs(ctx, crate).StoreRefs(ctx, crate, column, column))
				crate.Release()
				column.Release()
			}
			check := func(want ...float64) {
				t.Helper()
				for i, got := range harness.Get(t, cellar.NumbersRemote(ctx)) {
					if !slices.Equal(got, want[i:i+1]) {
						t.Errorf("%d elements: the actor's value %d holds %v, want %v", n, i, got, want[i])
					}
				}
			}
			check(1, 1, 1, 1, 1)
			if got := harness.Get(t, cellar.ChangeRemote(ctx)); len(got) != n || got[0] != 2 {
				t.Errorf("%d elements: changed to %d that begin with %v", n, len(got), got[0])
			}
			check(1, 1, 1, 2, 1)
		}
	})
}

func TestArgumentsThatAreChangedLeaveTheObjectAsItIs(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		ctx := harness.Open(t)
		for _, n := range sizes {
			xs := make([]float64, n)
			for i := range xs {
				xs[i] = float64(n - i)
			}
			ref, err := mobula.Put(ctx, xs)
			if err != nil {
				t.Fatal(err)
			}
			if got := harness.Get(t, work.SortedRefs(ctx, ref)); !slices.IsSorted(got) || len(got) != n {
				t.Errorf("%d elements are not sorted", n)
			}
			if got := harness.Get(t, ref); !slices.Equal(got, xs) {
				t.Errorf("the object of %d elements changed", n)
			}
		}
	})
}

func TestArgumentsThatAreLentFaultOnceTheCallHasReturned(t *testing.T) {
	t.Parallel()
	harness.SkipIfPortable(t, "lending needs mremap")
	harness.Alone(t, func() {
		ctx := harness.Open(t)
		for _, n := range sizes[2:] {
			xs := slices.Repeat([]float64{3}, n)
			ref, err := mobula.Put(ctx, xs)
			if err != nil {
				t.Fatal(err)
			}
			if got, want := harness.Get(t, work.DotRefs(ctx, ref, ref)), float64(9*n); got != want {
				t.Errorf("the product is %v, want %v", got, want)
			}
			cellar := work.NewCellarRemote(ctx, work.Crate{})
			if got := harness.Get(t, cellar.BorrowRefs(ctx, ref)); got != 3 {
				t.Errorf("the last number is %v, want 3", got)
			}
			harness.Fails(t, cellar.NumbersRemote(ctx), mobula.TaskFailed)
			harness.Fails(t, work.ScribbleRefs(ctx, ref, mobula.MaxRetries(0)), mobula.TaskFailed)
			harness.Get(t, cellar.BorrowRefs(ctx, ref)) // the actor lives, and so does its process
			if got := harness.Get(t, ref); !slices.Equal(got, xs) {
				t.Error("the object changed")
			}
		}
	})
}

// The calls share an object if their arguments are equal. Each task sorts its argument in place.
func TestConcurrentCallsGetTheirArgumentsAsTheyWereAtTheCall(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		ctx := harness.Open(t)
		const goroutines, calls = 4, 12
		var refs [goroutines][calls]mobula.Ref[[]float64]
		var submitting sync.WaitGroup
		for g := range goroutines {
			submitting.Go(func() {
				xs := make([]float64, 40_000)
				for i := range calls {
					xs[101] = -float64(i / 4)
					refs[g][i] = work.SortedRemote(ctx, xs)
				}
			})
		}
		submitting.Wait()
		for g := range goroutines {
			for i, ref := range refs[g] {
				if got := harness.Get(t, ref); got[0] != -float64(i/4) || got[1] != 0 {
					t.Errorf("call %d of goroutine %d has got %v, want %d and 0", i, g, got[:2], -(i / 4))
				}
			}
		}
	})
}
