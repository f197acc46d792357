package jobs

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/services/jobs/submission"
)

func TestTurnsGoByPriorityAndThenByArrival(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		const room = 3
		q := queue{placed: supervisorsMax - room}
		var all []*entry // in the order of arrival
		turns := make(map[*entry]context.Context)
		for n := range uint64(60) {
			switch action := rapid.IntRange(0, 4).Draw(t, "action"); {
			case action < 2 || len(all) == 0:
				demand := rapid.SampledFrom([]string{"", "a", "b"}).Draw(t, "demand")
				all = append(all, q.add(submission.Place{
					Arrival: n, Priority: rapid.IntRange(-1, 1).Draw(t, "priority"), Demand: demand,
				}))
			case action == 2:
				if e := all[rapid.IntRange(0, len(all)-1).Draw(t, "claimed")]; turns[e] != nil && !e.placed &&
					q.claim(turns[e], e) != (turns[e].Err() == nil) {
					t.Fatal("a claim must succeed exactly if its turn lasts")
				}
			case action == 3:
				q.putBack(rapid.SampledFrom(all).Draw(t, "failed"))
			default:
				i := rapid.IntRange(0, len(all)-1).Draw(t, "removed")
				q.remove(all[i])
				all = slices.Delete(all, i, i+1)
			}
			checkTurns(t, all, turns, room)
		}
	})
}

// checkTurns takes the new turns, and compares all turns with a model.
func checkTurns(t *rapid.T, all []*entry, turns map[*entry]context.Context, room int) {
	waiting := slices.DeleteFunc(slices.Clone(all), func(e *entry) bool { return e.placed })
	room -= len(all) - len(waiting)
	slices.SortStableFunc(waiting, func(a, b *entry) int { return b.place.Priority - a.place.Priority })
	for i, e := range waiting {
		if len(e.turns) > 0 {
			turns[e] = <-e.turns //nolint:fatcontext // It replaces the context, and derives none.
		}
		first := !slices.ContainsFunc(waiting[:i], func(other *entry) bool {
			return other.place.Demand == e.place.Demand
		})
		want := room > 0 && (first || e.place.Demand == "")
		if got := turns[e] != nil && turns[e].Err() == nil; got != want {
			t.Fatalf("%+v has a turn: %v", e.place, got)
		}
		if want {
			room--
		}
	}
}

func TestOnlySubmissionsThatFitNoNodeTimeOut(t *testing.T) {
	t.Parallel()
	s, _ := newService(t)
	node := &mobulav1.RegisterNode{
		Ref:       &mobulav1.NodeRef{NodeId: bytes.Repeat([]byte{1}, 16), Epoch: 1},
		Labels:    []*mobulav1.NodeLabel{{Name: "zone", Value: "a"}},
		Resources: []*mobulav1.Quantity{{Name: "CPU", Units: 20_000}, {Name: "memory", Units: 100}},
	}
	_, err := s.store.keys.Apply(t.Context(),
		&mobulav1.Command{Kind: &mobulav1.Command_RegisterNode{RegisterNode: node}})
	must(t, err)
	for id, request := range map[string]submission.Request{
		"no demand":      {},
		"the whole node": {CPUs: 2, Memory: 100, LabelSelector: map[string]string{"zone": "a"}},
		"bad CPUs":       {CPUs: 2.5},
		"bad memory":     {Memory: 101},
		"bad GPUs":       {GPUs: 1},
		"bad zone":       {LabelSelector: map[string]string{"zone": "b"}},
	} {
		arrival := s.arrivals.Add(1)
		s.runs[id] = newRun(s, submission.Record{Request: request, Arrival: arrival})
		s.queue.add(request.Place(arrival))
	}
	for _, waited := range []time.Duration{0, startTimeout - 1, startTimeout, 100 * startTimeout} {
		must(t, s.expireInfeasible(t.Context(), s.runs, time.Unix(1, 0).Add(waited)))
		for id, r := range s.runs {
			if failed := r.pending.Err() != nil; failed != (waited >= startTimeout && strings.HasPrefix(id, "bad")) {
				t.Errorf("%s has failed after %v: %v", id, waited, failed)
			}
		}
	}
}
