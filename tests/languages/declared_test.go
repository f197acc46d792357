// The programs that this test builds have no race detector, so a run with it would only repeat the test.

//go:build !race

package languages

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/tools/txtar"

	"github.com/mobula-dev/mobula/tests/framework/usermodule"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first seed of the tests of random types")
	seedCount = flag.Uint64("seeds", 1, "how many seeds TestTheDeclaredTypeArrives tries")
)

// generatorBinary builds mobula-gen, once.
var generatorBinary = sync.OnceValues(func() (string, error) {
	path := filepath.Join(built, "mobula-gen")
	return path, build(path, "../../codegen/cmd/mobula-gen")
})

// TestTheDeclaredTypeArrives declares random types in Go, Python and TypeScript, and sends a random value of each
// through every pair of languages by every route. Whoever receives a value prints it with its runtime types, and the
// test compares that text with what the receiver's declaration promises. testdata/declared.txtar has the drivers, which
// explain the routes.
//
//nolint:tparallel // one seed is enough work for a machine with two cores
func TestTheDeclaredTypeArrives(t *testing.T) {
	t.Parallel()
	generator, err := generatorBinary()
	if err != nil {
		t.Fatal(err)
	}
	for seed := *firstSeed; seed < *firstSeed+*seedCount; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			samples := newSamples(rand.New(rand.NewPCG(seed, 0)))
			dir, env, python := buildSamples(t, generator, samples)
			for caller, command := range map[language][]string{
				golang: {"./program"}, py: {python, "drive.py"}, ts: {"node", "drive.js"},
			} {
				compare(t, caller, samples, run(t, dir, env, command...))
			}
			if t.Failed() {
				t.Logf("to repeat: go test ./tests/languages -run TestTheDeclaredTypeArrives -seed %d", seed)
			}
		})
	}
}

// writeModule writes a Go module with the files of an archive in testdata. It appends the texts in more to the files of
// their names.
func writeModule(t *testing.T, archive string, more map[string]string) (dir string, env []string, python string) {
	t.Helper()
	dir, env, python = setUp(t)
	dir = filepath.Join(dir, archive)
	env = append(env, "PYTHONPATH="+dir, "MOBULA_GO_PROGRAM="+filepath.Join(dir, "program"))
	files, err := txtar.ParseFile("testdata/" + archive + ".txtar")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	usermodule.Write(t, dir, "example.com/gomod")
	usermodule.CompileClient(t)
	for _, f := range files.Files {
		if err := os.WriteFile(filepath.Join(dir, f.Name), []byte(string(f.Data)+more[f.Name]), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir, env, python
}

// buildSamples writes a module for each language, generates all stubs, and builds everything.
func buildSamples(t *testing.T, generator string, samples []sample) (dir string, env []string, python string) {
	t.Helper()
	more := map[string]string{}
	for _, s := range samples {
		more["main.go"] += s.source(golang)
		more["pymod.py"] += s.source(py)
		more["tsmod.ts"] += s.source(ts)
	}
	dir, env, python = writeModule(t, "declared", more)
	root := filepath.Dir(filepath.Dir(filepath.Dir(python)))
	npm := filepath.Join(root, "clients", "typescript")
	for _, command := range [][]string{
		{python, "-m", "mobula.gen", "pymod", "-o", "pymod.json"},
		{"node", filepath.Join(npm, "dist", "gen-schema", "main.js"), "--beside", "tsmod.ts", "-o", "tsmod.json"},
		{generator, "-go", "gostubs", "-python", "stubs", "-ts", "stubs", "pymod.json", "tsmod.json"},
		{generator, "-python", "stubs", "-ts", "stubs", "."},
		{
			filepath.Join(npm, "node_modules", ".bin", "tsc"), "--module", "nodenext", "--target", "es2022",
			"--noCheck", "tsmod.ts", "stubs/gomod.ts", "stubs/pymod.ts", "stubs/tsmod.ts",
		},
		{"go", "build", "-ldflags=-s -w", "-o", "program", "."},
	} {
		if run(t, dir, env, command...); t.Failed() {
			t.FailNow()
		}
	}
	return dir, env, python
}

// byKey returns the texts of lines that have the form "key: text".
func byKey(output string) map[string]string {
	texts := map[string]string{}
	for line := range strings.Lines(output) {
		key, text, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": ")
		texts[key] = text
	}
	return texts
}

// compare checks the lines that a driver printed, each of which is "callee sample route: text".
func compare(t *testing.T, caller language, samples []sample, output string) {
	t.Helper()
	got := byKey(output)
	wrong := 0
	for _, callee := range languages {
		if text := got[string(callee)+" member"]; caller == golang && callee != golang && text != "text:ring" {
			t.Errorf("%s gets the ref of a case as %s", callee, text)
		}
		for _, s := range samples {
			for route, v := range routes(caller, callee) {
				key := fmt.Sprint(callee, " ", s.name, " ", route)
				if want := v.show(s.typ, s.value); got[key] != want {
					t.Errorf("%s calls %s, of type %s:\n got %s\nwant %s", caller, key,
						s.typ.spell(callee), got[key], want)
					if wrong++; wrong == 10 {
						return
					}
				}
			}
		}
	}
}

// routes returns the routes that a driver tries with a callee, and how the value must look at the end of each.
func routes(caller, callee language) map[string]view {
	inCaller := view{declaredIn: callee, readIn: caller, throughStub: true, zoneless: callee == ts}
	sentBack := view{declaredIn: callee, readIn: callee, zoneless: callee == ts || caller == ts}
	all := map[string]view{
		"result": inCaller, "stream": inCaller, "direct": sentBack, "put": sentBack, "nested-put": sentBack,
	}
	for _, maker := range languages {
		if caller == golang && maker != callee {
			continue // Go's compiler refuses a ref of another package's type
		}
		fromTask := view{declaredIn: callee, readIn: callee, zoneless: maker == ts}
		all["task-"+string(maker)], all["nested-"+string(maker)] = fromTask, fromTask
	}
	if caller != golang {
		all["own-function"] = view{declaredIn: caller, readIn: caller, zoneless: callee == ts}
		untyped := inCaller
		untyped.instances = true
		all["own-untyped"] = untyped
	}
	return all
}
