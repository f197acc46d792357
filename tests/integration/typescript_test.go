package integration

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/framework/harness"
)

const typescriptTools = `
export const words = (text) => text.split(" ");
export function fail() {
  throw new RangeError("too far");
}
export function* letters(n) {
  for (let i = 0; i < n; i++) yield String.fromCharCode(97 + i);
}
export class Counter {
  constructor(n) {
    this.n = n;
  }
  async add(by) {
    return (this.n += by);
  }
}
`

// openTypeScript opens a session in a directory with a module, and the npm package of this checkout if it is built
// (make typescript).
func openTypeScript(t *testing.T) context.Context {
	t.Helper()
	node, err := exec.LookPath("node")
	if err != nil {
		t.Skip("there is no Node.js")
	}
	npm, err := filepath.Abs(filepath.Join("..", "..", "clients", "typescript"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(npm, "dist", "worker", "index.js")); err != nil {
		t.Skip("the npm package is not built: run make typescript")
	}
	dir := t.TempDir()
	t.Chdir(dir)
	for _, err := range []error{
		os.WriteFile("tools.mjs", []byte(typescriptTools), 0o600), os.Mkdir("node_modules", 0o700),
		os.Symlink(npm, filepath.Join("node_modules", "mobula")),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	return harness.Open(t, mobula.WithWorkerEnv("MOBULA_NODE", node))
}

func TestGoCallsTypeScript(t *testing.T) { //nolint:paralleltest // it changes the working directory
	ctx := openTypeScript(t)
	if got := harness.Get(t,
		mobula.TypeScriptFunction[[]string]("./tools.mjs", "words").Remote(ctx, "so it goes")); len(got) != 3 ||
		got[2] != "goes" {
		t.Errorf("got %q", got)
	}
	var letters string
	for letter, err := range mobula.TypeScriptFunction[string]("./tools.mjs", "letters").Stream(ctx, 3).All(ctx) {
		if err != nil {
			t.Fatal(err)
		}
		letters += letter
	}
	if letters != "abc" {
		t.Errorf("read %q from a stream", letters)
	}
	counter := mobula.NewTypeScriptClass("./tools.mjs", "Counter").Remote(ctx, 10)
	add := mobula.TypeScriptMethod[int](counter, "add")
	add.Remote(ctx, 1)
	if got := harness.Get(t, add.Remote(ctx, 2)); got != 13 {
		t.Errorf("the counter is at %d, want 13", got)
	}
	_, err := mobula.TypeScriptFunction[any]("./tools.mjs", "fail").Remote(ctx).Get(ctx)
	if err == nil || !strings.Contains(err.Error(), "RangeError: too far") {
		t.Errorf("got %v, want the error of the function", err)
	}
	_, err = mobula.TypeScriptFunction[any]("./tools.mjs", "word").Remote(ctx).Get(ctx)
	if err == nil || !strings.Contains(err.Error(), "it has words, fail, Counter, letters") {
		t.Errorf("got %v, want what there is", err)
	}
	if _, err := mobula.TypeScriptFunction[any]("", "word").Remote(ctx).Get(ctx); err == nil {
		t.Error("a function without a module was called")
	}
}
