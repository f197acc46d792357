package languages

import (
	"path/filepath"
	"testing"

	"github.com/mobula-dev/mobula/tests/framework/long"
)

func TestEchoPrintsTheSameInEveryLanguage(t *testing.T) {
	t.Parallel()
	long.Test(t, "it builds an example in several languages")
	_, env, python := setUp(t)
	dir := example(t, "echo")
	if err := build(filepath.Join(dir, "program"), "../../examples/echo"); err != nil {
		t.Fatal(err)
	}
	for _, command := range [][]string{{"./program"}, {python, "echo.py"}, {"node", "dist/echo.js"}} {
		if got, want := run(t, dir, env, command...), "Hello, 世界\n界世 ,olleH\n"; got != want {
			t.Errorf("%v printed %q, want %q", command, got, want)
		}
	}
}
