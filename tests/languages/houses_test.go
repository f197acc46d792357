package languages

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/mobula-dev/mobula/tests/framework/long"
)

func TestAParameterServerLearnsHousePricesInEachLanguage(t *testing.T) {
	t.Parallel()
	long.Test(t, "it builds an example in several languages")
	_, env, python := setUp(t)
	dir := example(t, "houses")
	if err := build(filepath.Join(dir, "houses"), "../../examples/houses"); err != nil {
		t.Fatal(err)
	}
	// The noise in the prices accounts for 16,000, and always guessing the mean price misses by six times that. A
	// worker that ran alone at the end would stay below the bound too, so the order of gradients does not matter.
	const errorMax = 20_000
	for _, command := range [][]string{{"./houses"}, {python, "houses.py"}, {"node", "houses.js"}} {
		printed := run(t, dir, env, command...)
		var mean int
		if _, err := fmt.Sscanf(printed, "mean error on unseen sales: %d", &mean); err != nil || mean > errorMax {
			t.Errorf("%v printed %q, want an error of at most %d", command, printed, errorMax)
		}
	}
}
