package integration

import (
	"slices"
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/framework/harness"
	"github.com/mobula-dev/mobula/tests/framework/harness/gate"
	"github.com/mobula-dev/mobula/tests/framework/long"
	"github.com/mobula-dev/mobula/tests/integration/work"
)

func TestAnAttemptThatLosesCancelsNothingThatItHasSubmitted(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		head := first(t, with("a"))
		member(t, head, with("b"))
		ctx := harness.Open(t, mobula.WithAddress(head.Address))
		for _, node := range []string{"a", "b"} { // An extra attempt has little time for the start of its worker.
			harness.Get(t, work.AddRemote(ctx, 1, 2, at(node)))
		}
		one, both := []string{"first"}, []string{"first", "second"}
		cases := []struct {
			way   string
			loser int // 0 for the first attempt, and 1 for the extra one
			want  []string
		}{
			{"own context", 0, both}, {"derived context", 1, one}, {"detached context", 0, one}, {"map", 0, both},
			{"pool", 0, one}, {"stream", 0, one}, {"trial", 0, one}, {"child", 0, one},
			{"own context", 1, both}, {"map", 1, both}, {"stream", 1, one}, {"child", 1, one},
		}
		for i, c := range cases[:long.Size(2, len(cases))] {
			g := gate.New(t)
			w := work.NewWitnessRemote(ctx, g.Address())
			harness.Get(t, w.KeepRemote(ctx, nil))
			kind := mobula.MaxRetries(i + 1) // Each case gets its own budget.
			for range 3 {
				harness.Get(t, work.CompeteRemote(ctx, w, "", "", kind))
			}
			ref := work.CompeteRemote(ctx, w, g.Address(), c.way, kind)
			attempts := []*gate.Visit{g.Await(t, "attempt"), g.Await(t, "attempt")}
			attempts[c.loser].Release("lose")
			g.Await(t, "first")
			attempts[1-c.loser].Release("win")
			if got := harness.Get(t, ref); got != "win" {
				t.Fatalf("%v: the task returns %q", c, got)
			}
			g.Await(t, "stopped").Release("")
			for _, name := range []string{"first", "second", "child"} {
				g.Open(name, "")
			}
			seen, kept := w.ReportRemote(ctx)
			if got := harness.Get(t, seen); !slices.Equal(got, c.want) {
				t.Errorf("%v: only the calls %q were not cancelled", c, got)
			}
			for _, child := range harness.Get(t, kept) {
				if _, err := child.Get(ctx); err != nil {
					t.Errorf("%v: a child that an actor holds has failed: %v", c, err)
				}
			}
		}
	})
}
