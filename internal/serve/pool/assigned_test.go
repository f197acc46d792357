package pool

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

type assignedReplica string

func (assignedReplica) Watch(ctx context.Context)           { <-ctx.Done() }
func (assignedReplica) Stop(context.Context, time.Duration) {}

func TestAssignedPoolHoldsAReplicaUntilItsRequestsFinish(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		spec := func(failure string, ids ...string) Spec[assignedReplica] {
			return Spec[assignedReplica]{
				Assigned:   append([]string{}, ids...),
				Failure:    failure,
				MaxOngoing: 1,
				MaxQueued:  1,
				Drain:      time.Hour,
				Start: func(_ context.Context, at Place) (assignedReplica, error) {
					return assignedReplica(at.ID), nil
				},
			}
		}
		p := Open(t.Context(), spec("", "a"))
		defer p.Close()
		expect := func(want ...string) {
			t.Helper()
			synctest.Wait()
			if got := p.Held(); !slices.Equal(got, want) {
				t.Errorf("the pool holds %v, want %v", got, want)
			}
		}
		finish := make(chan struct{})
		go func() {
			_ = p.Do(t.Context(), "", func(assignedReplica) (Outcome, error) { <-finish; return Alive, nil })
		}()
		expect("a")
		p.Update(spec("", "b"))
		expect("a", "b")
		close(finish)
		expect("b")

		p.Update(spec("no model"))
		if err := p.Do(t.Context(), "", nil); !errors.Is(err, ErrUnavailable) {
			t.Errorf("a request to a failed deployment gives %v, want %v", err, ErrUnavailable)
		}
	})
}

// openAssigned returns a pool with one slot at each replica, and the functions that make its replicas silent.
func openAssigned(t *testing.T, ids ...string) (*Pool[assignedReplica], map[string]func(bool)) {
	t.Helper()
	var mu sync.Mutex
	setSilent := map[string]func(bool){}
	p := Open(t.Context(), Spec[assignedReplica]{
		Assigned: ids, MaxOngoing: 1, MaxQueued: 1,
		Start: func(_ context.Context, at Place) (assignedReplica, error) {
			mu.Lock()
			defer mu.Unlock()
			setSilent[at.ID] = at.SetSilent
			return assignedReplica(at.ID), nil
		},
	})
	t.Cleanup(p.Close)
	synctest.Wait()
	mu.Lock()
	defer mu.Unlock()
	return p, setSilent
}

// The Python test test_the_scores_are_those_of_the_proxy expects the same choices from Python's handles.
func TestAKeyMovesOnlyWithItsOwnReplica(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p, setSilent := openAssigned(t, "a", "b", "c")
		choices := func() (chosen []byte) {
			for _, key := range "0123456789" {
				_ = p.Do(t.Context(), string(key), func(r assignedReplica) (Outcome, error) {
					chosen = append(chosen, r...)
					return Alive, nil
				})
			}
			return chosen
		}
		const want = "abcbaabcca"
		if got := choices(); string(got) != want {
			t.Fatalf("the keys choose %s, want %s", got, want)
		}
		setSilent["c"](true)
		for i, got := range choices() {
			if got == 'c' || want[i] != 'c' && got != want[i] {
				t.Errorf("while c is silent, key %d moves from %c to %c", i, want[i], got)
			}
		}
	})
}

func TestRequestsWaitForASilentReplicaAndKeepItsRoom(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p, setSilent := openAssigned(t, "a")
		var tries atomic.Int32
		results := make(chan error, 3)
		for range cap(results) {
			go func() {
				results <- p.Do(t.Context(), "", func(assignedReplica) (Outcome, error) {
					if tries.Add(1) > 1 {
						return Alive, nil
					}
					setSilent["a"](true)
					return Skipped, errors.New("silent")
				})
			}()
			synctest.Wait()
		}
		if err := <-results; !errors.Is(err, ErrFull) || tries.Load() != 1 {
			t.Fatalf("after %d tries the third request gives %v, want %v after one", tries.Load(), err, ErrFull)
		}
		setSilent["a"](false)
		if err := errors.Join(<-results, <-results); err != nil || p.Status().Lost != 0 {
			t.Errorf("the waiting requests give %v, and %d replicas are lost", err, p.Status().Lost)
		}
	})
}
