package pool

import (
	"context"
	"maps"
	"testing"
	"testing/synctest"
)

func openOnTwoNodes(t *testing.T) *Pool[assignedReplica] {
	t.Helper()
	p := Open(t.Context(), Spec[assignedReplica]{
		Assigned: []string{"far1", "near1", "far2", "near2"}, Near: []string{"near1", "near2"},
		MaxOngoing: 2,
		Start:      func(_ context.Context, at Place) (assignedReplica, error) { return assignedReplica(at.ID), nil },
	})
	synctest.Wait()
	return p
}

func TestNearReplicasGetTheRequestsAndEachFarOneGetsAFew(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := openOnTwoNodes(t)
		defer p.Close()
		got := map[assignedReplica]int{}
		for range 2 * farEvery {
			_ = p.Do(t.Context(), "", func(r assignedReplica) (Outcome, error) { got[r]++; return Alive, nil })
		}
		want := map[assignedReplica]int{"near1": farEvery, "near2": farEvery - 2, "far1": 1, "far2": 1}
		if !maps.Equal(got, want) {
			t.Errorf("the replicas got %v, want %v", got, want)
		}
	})
}

func TestARequestGoesFarOnlyUntilANearSlotIsReleased(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := openOnTwoNodes(t)
		defer p.Close()
		end := make(chan struct{})
		defer close(end)
		hold := func(want string) (release func()) {
			t.Helper()
			var got assignedReplica
			go func() {
				_ = p.DoAndRelease(t.Context(), "", func(r assignedReplica, free func()) (Outcome, error) {
					got, release = r, free
					<-end
					return Alive, nil
				})
			}()
			if synctest.Wait(); len(got) == 0 || string(got[:len(got)-1]) != want {
				t.Fatalf("the request went to %q, want a %s replica", got, want)
			}
			return release
		}
		release := hold("near")
		for range 3 {
			hold("near")
		}
		hold("far")
		release()
		release()
		hold("near")
		hold("far")
	})
}
