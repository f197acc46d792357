package languages

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/tests/framework/fixture"
	"github.com/mobula-dev/mobula/tests/newuser/module"
)

// readmeModule returns a user's module that has the README's files, and in which the README's commands have run.
func readmeModule(t *testing.T) *module.Module {
	t.Helper()
	m := module.New(t)
	readme, err := os.ReadFile(filepath.Join(m.Repository, "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range regexp.MustCompile("(?s)<!-- file: (\\S+) -->\n```\\w+\n(.*?)```").FindAllSubmatch(readme,
		-1) {
		m.Write(t, string(file[1]), string(file[2]))
	}
	script := regexp.MustCompile("(?s)```sh\n(go tool mobula-gen .*?)```").FindSubmatch(readme)
	if script == nil {
		t.Fatal("the README does not show how to generate stubs")
	}
	// Until it has stubs, the reader's module does not import the client, so it lacks the checksums of the client's
	// dependencies.
	m.Write(t, "go.sum", regexp.MustCompile(`(?m)^go\.opentelemetry\.io/\S+ [^/ ]+ .*\n`).ReplaceAllString(m.Read(t,
		"go.sum"), ""))
	if r := m.Run(t, "", []string{"GOSUMDB=off"}, "bash", "-euo", "pipefail", "-c", string(script[1])); r.Err != nil {
		t.Fatalf("the README's commands: %v\n%s%s", r.Err, r.Stdout, r.Stderr)
	}
	return m
}

func TestTheTypedCallsOfTheReadmeRunAndWrongTypesAreRejected(t *testing.T) {
	t.Parallel()
	dir, env, python := setUp(t)
	m := readmeModule(t)
	m.Write(t, "package.json", `{"type": "module"}`)
	if err := os.Symlink(filepath.Join(dir, "node_modules"), filepath.Join(m.Dir, "node_modules")); err != nil {
		t.Fatal(err)
	}
	fixture.WithMypyCache(t, func(cache string) { checkReadmeCallers(t, m, env, python, cache) })
}

// checkReadmeCallers checks and runs the README's callers, and then checks them again with mistakes.
func checkReadmeCallers(t *testing.T, m *module.Module, env []string, python, mypyCache string) {
	t.Helper()
	npm := filepath.Join(m.Repository, "clients", "typescript", "node_modules")
	for _, caller := range []struct {
		file, output string
		check, start []string
		mistakes     string   // A wrong argument and a wrong use of the result.
		errors       []string // The type checker's message for each mistake.
	}{
		{
			file: "area.py", output: "12.0\n", start: []string{python, "area.py"},
			check:    []string{python, "-m", "mypy", "--strict", mypyCache, "area.py"},
			mistakes: "shapes.area.remote(shapes.Rect(width=\"3\", height=4))\ntext: str = mobula.get(ref)\n",
			errors:   []string{`Argument "width" to "Rect" has incompatible type "str"`, `expression has type "float"`},
		},
		{
			file: "area.ts", output: "12\n", start: []string{"node", "area.js"},
			check: []string{
				filepath.Join(npm, ".bin", "tsc"), "--strict", "--skipLibCheck", "--target", "es2022",
				"--module", "nodenext", "--typeRoots", filepath.Join(npm, "@types"), "--types", "node", "area.ts",
			},
			mistakes: "shapes.area.remote({ width: \"3\", height: 4 });\nconst text: string = await mobula.get(ref);\n",
			errors: []string{
				"'string' is not assignable to type 'number'", "'number' is not assignable to type 'string'",
			},
		},
	} {
		run(t, m.Dir, env, caller.check...)
		if got := run(t, m.Dir, env, caller.start...); got != caller.output {
			t.Errorf("%s prints %q, want %q", caller.file, got, caller.output)
		}
		m.Write(t, caller.file, m.Read(t, caller.file)+caller.mistakes)
		r := m.Run(t, "", nil, caller.check[0], caller.check[1:]...)
		for _, want := range caller.errors {
			if r.Err == nil || !strings.Contains(r.Stdout, want) {
				t.Errorf("the check of %s with mistakes does not report %q: %v\n%s%s", caller.file, want,
					r.Err, r.Stdout, r.Stderr)
			}
		}
	}
}
