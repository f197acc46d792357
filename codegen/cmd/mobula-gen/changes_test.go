package main

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/codegen/schema"
	"github.com/mobula-dev/mobula/tests/framework/long"
)

// project is the directory of changes.txtar, with its stubs generated and its programs built.
type project struct {
	dir, python, node, tsc string
}

const describeTypeScript = "node_modules/mobula/dist/gen-schema/main.js"

func newProject(t *testing.T) *project {
	t.Helper()
	p := &project{
		dir:    newModule(t, "example.com/changes"),
		python: tool(t, ".venv/bin/python", "make python"),
		node:   tool(t, "bin/mobula", "make build"),
		tsc:    tool(t, "clients/typescript/node_modules/.bin/tsc", "make typescript"),
	}
	p.restore(t, "prices.py", "words.ts")
	compile(t, p.dir, `"outDir": "js", "rootDir": "."`)
	p.run(t, p.python, "-m", "mobula.gen", "prices", "-o", "prices.json")
	p.run(t, "node", describeTypeScript, "words.ts", "-o", "words.json")
	p.generate(t, "-go", "generated", "-python", "generated", "-ts", "generated", "prices.json", "words.json")
	p.restore(t, "drive.py", "drive.ts", "driver/main.go")
	p.generate(t, "./driver")
	if out, err := goTool(t, p.dir, "build", "-o", "drive", "./driver"); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	return p
}

func (p *project) restore(t *testing.T, names ...string) {
	t.Helper()
	files := asMap(archives(t, "changes.txtar")["changes"].Files)
	for _, name := range names {
		writeFile(t, filepath.Join(p.dir, name), files[name])
	}
}

func (p *project) generate(t *testing.T, args ...string) {
	t.Helper()
	if code, out, errs := gen(t, p.dir, args...); code != exitFresh {
		t.Fatalf("exit %d\n%s%s", code, out, errs)
	}
}

// deploy restores the modules, applies pairs of text replacements, and compiles the TypeScript module.
func (p *project) deploy(t *testing.T, texts ...string) {
	t.Helper()
	for _, name := range []string{"prices.py", "words.ts"} {
		p.restore(t, name)
		rewrite(t, p.dir, name, texts...)
	}
	p.run(t, p.tsc, "--noCheck")
	p.run(t, "node", describeTypeScript, "--beside", "words.ts")
}

// run runs a command, which may start with environment assignments, and returns its standard output.
func (p *project) run(t *testing.T, command ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), 2*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "env", command...)
	var errs strings.Builder
	cmd.Dir, cmd.Stderr = p.dir, &errs
	cmd.Env = append(os.Environ(), "MOBULA_BINARY="+p.node, "MOBULA_PYTHON="+p.python, "MOBULA_ADDRESS=",
		"PYTHONDONTWRITEBYTECODE=1")
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", strings.Join(command, " "), err, out, errs.String())
	}
	return string(out)
}

// drive runs the program of each language and looks for texts in what it prints.
func (p *project) drive(t *testing.T, lazy string, want ...string) {
	t.Helper()
	for _, driver := range [][]string{{"./drive"}, {p.python, "drive.py"}, {"node", "js/drive.js"}} {
		out := p.run(t, append([]string{"MOBULA_LAZY_STUBS=" + lazy}, driver...)...)
		for _, text := range want {
			if !strings.Contains(out, text) {
				t.Errorf("%v does not say %q:\n%s", driver, text, out)
			}
		}
	}
}

//nolint:tparallel // the subtests modify a shared directory
func TestStubsOfEachLanguageDetectChangedModules(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.run(t, p.tsc)
	if out := p.run(t, p.node, "call", "words.json", "shout", "--json", `{"text": "hi"}`); out != "\"hi!\"\n" {
		t.Errorf("mobula call says %s", out)
	}
	t.Run("additions are compatible", func(t *testing.T) {
		p.deploy(t, "    cents: int\n", "    cents: int\n    note: str = ''\n", "*, times", "tax: float = 0, *, times",
			"text: string", "text: string, _n?: number",
			"import mobula\n", "import mobula\n@mobula.remote\ndef untyped(x, y: 'Unknown', **more): ...\n")
		p.drive(t, "", "9 13 hi!")
	})
	for name, c := range map[string]struct{ old, now, file, want string }{
		"a field that must be given": {
			"    cents: int\n", "    cents: int\n    note: str | None\n", "prices.py",
			"total: parameter items[].note was added, and has to be given",
		},
		"the result of a method": {
			"amounts: int) -> int", "amounts: int) -> str", "prices.py",
			"stubs:  Till.add(...amounts int?) int\n  served: Till.add(...amounts int?) text",
		},
		"a parameter in TypeScript": {
			"text: string", "text: number", "words.js",
			"stubs:  shout(text text) text\n  served: shout(text float) text",
		},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "a field that must be given" {
				long.Test(t, "it runs each driver twice")
			}
			p.deploy(t, c.old, c.now)
			p.drive(t, "", "connect: ", c.file, c.want)
			p.drive(t, "1", "call: ", c.file, c.want)
		})
	}
	t.Run("a module without a schema is checked by its names", func(t *testing.T) {
		long.Test(t, "it runs each driver again")
		p.deploy(t, "shout", "yell")
		if err := os.Remove(filepath.Join(p.dir, "js", "words.js.schema.json")); err != nil {
			t.Fatal(err)
		}
		p.drive(t, "", "connect: ", "shout: it is gone")
	})
	t.Run("a folder named like a missing module does not block other calls", func(t *testing.T) {
		p.deploy(t)
		writeFile(t, filepath.Join(p.dir, "prices", "prices.go"), "")
		if err := os.Remove(filepath.Join(p.dir, "prices.py")); err != nil {
			t.Fatal(err)
		}
		const program = "import mobula; from generated import prices, words; mobula.init(); " +
			"print(mobula.get(words.shout.remote('hi')))"
		if out := p.run(t, p.python, "-c", program); out != "hi!\n" {
			t.Errorf("it says %q", out)
		}
	})
	t.Run("the cluster keeps the schemas with the job", func(t *testing.T) {
		p.deploy(t)
		text := p.storedSchemas(t)
		stored, err := schema.Read([]byte(text))
		if err != nil || len(stored) != 3 {
			t.Fatalf("%v\n%s", err, text)
		}
		for i, want := range []struct{ doc, option, value string }{
			{"Says it loudly.", "", ""}, {"Half is of the driver's own `package`.", "cpu", "0.5"},
			{"Adds the `cents` up.", "max_retries", "7"},
		} {
			if f := stored[i].GetFunctions()[0]; f.GetDoc() != want.doc || f.GetOptions()[want.option] != want.value ||
				len(stored[i].GetFingerprint()) != 16 {
				t.Errorf("want %v and a fingerprint in %v", want, stored[i])
			}
		}
		writeFile(t, filepath.Join(p.dir, "stored.json"), text)
		p.generate(t, "check", "-go", "generated", "stored.json") // The stored schemas must produce the same stubs.
	})
}

// storedSchemas runs the Go program on a node, restarts the node, and returns the schemas that it has stored for the
// job.
func (p *project) storedSchemas(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "node") //nolint:usetesting // the test's name is too long for the path of a socket
	if err != nil {
		t.Fatal(err)
	}
	at := "MOBULA_ADDRESS=" + dir
	t.Cleanup(func() {
		p.run(t, at, p.node, "down")
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	p.run(t, p.node, "up", "--detach", "--dir", dir)
	p.run(t, at, "./drive")
	p.run(t, at, p.node, "down")
	p.run(t, p.node, "up", "--detach", "--dir", dir)
	var listed struct {
		Jobs []struct {
			ID string `json:"job_id"`
		}
	}
	if out := p.run(t, at, p.node, "list", "jobs", "--json"); json.Unmarshal([]byte(out), &listed) != nil ||
		len(listed.Jobs) != 1 {
		t.Fatalf("the jobs are %s", out)
	}
	return p.run(t, at, p.node, "describe", "--json", "--job", listed.Jobs[0].ID)
}
