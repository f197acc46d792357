package pool

import (
	"context"
	"errors"
	"slices"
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
				Config: Config{
					Assigned:   append([]string{}, ids...),
					Failure:    failure,
					MaxOngoing: 1,
					MaxQueued:  1,
					Drain:      time.Hour,
				},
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
