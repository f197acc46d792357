package languages

import (
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/tests/framework/long"
)

// Each driver stops an endless stream of every kind of producer in every way that its language has, with and without
// backpressure. A producer creates a file in its clean-up, which a killed process cannot do. Each driver also lets a
// function of every language exceed a time limit.
//
//nolint:tparallel // the drivers run one after another, as in TestEachLanguageCallsEach
func TestEachLanguageStopsEach(t *testing.T) {
	t.Parallel()
	const producers, languages = 14, 3
	dir, env, python := setUp(t)
	addTools(t, dir)
	for _, caller := range []struct {
		driver
		ways int
	}{
		{driver{"go", []string{"./tools", "stop"}}, 5},
		{driver{"python", []string{python, "stop.py"}}, 4},
		{driver{"typescript", []string{"node", "stop.js"}}, 4},
	} {
		t.Run("from "+caller.name, func(t *testing.T) {
			if caller.name != "go" {
				long.Test(t, "each driver starts workers of three languages")
			}
			out := run(t, dir, env, caller.command...)
			if got, want := strings.Count(out, " ok\n"), 2*producers*caller.ways+languages; got != want {
				t.Errorf("%d of %d cases have passed:\n%s", got, want, out)
			}
		})
	}
}
