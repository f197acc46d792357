// Package languages holds that what is written in one language works when it is called from another: Go, Python and
// TypeScript, each from each.
package languages

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/tests/framework/fixture"
	"github.com/mobula-dev/mobula/tests/framework/long"
)

// waitLimit is how long a driver may take for all that it tries; under the race detector and beside other tests that is
// a while.
const waitLimit = 3 * time.Minute

// things are what each driver tries with each language; drive.go, drive.py and drive.js say how.
var things = []string{
	"task", "actor", "ref", "stream", "cancel", "deadline", "error", "crash", "array", "values", "misspelt",
}

// built is the directory for the programs that several tests use.
var built string

func TestMain(m *testing.M) {
	var err error
	if built, err = os.MkdirTemp("", "languages"); err != nil {
		panic(err)
	}
	code := fixture.Isolated(m.Run)
	if err := os.RemoveAll(built); err != nil {
		panic(err)
	}
	os.Exit(code)
}

// mobulaBinary returns the mobula program.
var mobulaBinary = sync.OnceValues(func() (string, error) {
	path, _, err := fixture.Binary(built)
	return path, err
})

// toolsBinary builds the Go program of this directory, once.
var toolsBinary = sync.OnceValues(func() (string, error) {
	path := filepath.Join(built, "tools")
	return path, build(path, "./tools")
})

// addTools puts the Go program into a directory that setUp has made.
func addTools(t *testing.T, dir string) {
	t.Helper()
	path, err := toolsBinary()
	if err == nil {
		err = os.Symlink(path, filepath.Join(dir, "tools"))
	}
	if err != nil {
		t.Fatal(err)
	}
}

// build builds a program of Go.
func build(path, pkg string) error {
	if out, err := exec.Command("go", "build", "-o", path, pkg).CombinedOutput(); err != nil {
		return fmt.Errorf("build %s: %w\n%s", pkg, err, out)
	}
	return nil
}

// setUp makes a directory with the modules of Python and TypeScript and their packages, and returns it with the
// environment of a driver there. What is missing skips the test.
func setUp(t *testing.T) (dir string, env []string, python string) {
	t.Helper()
	root, err := filepath.Abs(filepath.Join("..", ".."))
	if err != nil {
		t.Fatal(err)
	}
	python = filepath.Join(root, ".venv", "bin", "python")
	npm := filepath.Join(root, "clients", "typescript")
	for file, command := range map[string]string{
		python: "python", filepath.Join(npm, "dist", "worker", "index.js"): "typescript",
	} {
		if _, err := os.Stat(file); err != nil {
			t.Skipf("%s is not there: run make %s", file, command)
		}
	}
	dir = t.TempDir()
	for _, err := range []error{
		os.CopyFS(dir, os.DirFS(".")), os.RemoveAll(filepath.Join(dir, "tools")),
		os.Mkdir(filepath.Join(dir, "node_modules"), 0o700),
		os.Symlink(npm, filepath.Join(dir, "node_modules", "mobula")),
		os.WriteFile(filepath.Join(dir, "package.json"), []byte(`{"type": "module"}`), 0o600),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	binary, err := mobulaBinary()
	if err != nil {
		t.Fatal(err)
	}
	return dir, append(os.Environ(), "MOBULA_BINARY="+binary, "MOBULA_PYTHON="+python, "PYTHONPATH="+dir,
		"MOBULA_ADDRESS="), python
}

// run runs a program to its end and returns what it prints.
func run(t *testing.T, dir string, env []string, command ...string) string {
	t.Helper()
	return runFor(t, waitLimit, dir, env, command...)
}

// runFor is run with another time limit.
func runFor(t *testing.T, limit time.Duration, dir string, env []string, command ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Dir, cmd.Env = dir, env
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Errorf("%s: %v\n%s\n%s", strings.Join(command, " "), errors.Join(err, ctx.Err()), out, stderr.String())
	}
	return string(out)
}

// driver is a program that calls all languages.
type driver struct {
	name    string
	command []string
}

func drivers(python string) []driver {
	return []driver{
		{"go", []string{"./tools"}}, {"python", []string{python, "drive.py"}},
		{"typescript", []string{"node", "drive.js"}},
	}
}

//nolint:tparallel // one driver after another: a machine with two cores has enough to do with one
func TestEachLanguageCallsEach(t *testing.T) {
	t.Parallel()
	dir, env, python := setUp(t)
	addTools(t, dir)
	for _, caller := range drivers(python) {
		t.Run("from "+caller.name, func(t *testing.T) {
			if caller.name != "go" {
				long.Test(t, "each driver starts workers of three languages, "+
					"and the quick tests of its client call the other two")
			}
			out := run(t, dir, env, caller.command...)
			for _, language := range []string{"go", "python", "typescript"} {
				for _, thing := range things {
					if !slices.Contains(strings.Split(out, "\n"), language+" "+thing+" ok") {
						t.Errorf("%s of %s called from %s", thing, language, caller.name)
					}
				}
			}
			if t.Failed() {
				t.Log("it said:\n" + out)
			}
		})
	}
}
