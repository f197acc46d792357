package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/tools/txtar"

	"github.com/mobula-dev/mobula/tests/framework/fixture"
)

// TestOtherLanguagesAreGoldenAndPassTheirCheckers generates Python and TypeScript for all archives, and compares the
// output with the golden files. It then runs the formatters and type checkers of both languages on the output.
func TestOtherLanguagesAreGoldenAndPassTheirCheckers(t *testing.T) {
	t.Parallel()
	dir := newModule(t, "example.com/golden")
	all := archives(t, "languages/*.txtar")
	for name, a := range all {
		for _, f := range a.Files {
			if strings.HasSuffix(f.Name, ".go") {
				writeFile(t, filepath.Join(dir, name, f.Name), string(f.Data))
			}
		}
	}
	if code, out, errs := gen(t, dir, "-python", "python", "-ts", "typescript"); code != exitFresh || out != "" {
		t.Fatalf("exit %d\n%s%s", code, out, errs)
	}
	for name, a := range all {
		module := strings.TrimSuffix(name, ".txtar")
		got := []txtar.File{
			{Name: "python", Data: []byte(readFile(t, filepath.Join(dir, "python", module, "__init__.py")))},
			{Name: "typescript", Data: []byte(readFile(t, filepath.Join(dir, "typescript", module+".ts")))},
		}
		want := slices.DeleteFunc(slices.Clone(a.Files), func(f txtar.File) bool {
			return strings.HasSuffix(f.Name, ".go")
		})
		if *update {
			a.Files = append(slices.DeleteFunc(a.Files, func(f txtar.File) bool {
				return !strings.HasSuffix(f.Name, ".go")
			}), got...)
			writeFile(t, filepath.Join(goldenDir, "languages", name+".txtar"), string(txtar.Format(a)))
		} else if d := cmp.Diff(asMap(want), asMap(got)); d != "" {
			t.Errorf("%s: generated files differ (-golden +now); run with -update if that is right:\n%s", name, d)
		}
	}
	if code, out, _ := gen(t, dir, "check", "-python", "python", "-ts", "typescript"); code != exitFresh {
		t.Errorf("a second run would change something: exit %d\n%s", code, out)
	}
	t.Run("python", func(t *testing.T) {
		t.Parallel()
		checkPython(t, filepath.Join(dir, "python"))
	})
	t.Run("typescript", func(t *testing.T) {
		t.Parallel()
		checkTypeScript(t, filepath.Join(dir, "typescript"))
	})
}

// tool returns the path of a tool of the repository. The test is skipped where it was not installed.
func tool(t *testing.T, path, command string) string {
	t.Helper()
	path, err := filepath.Abs(filepath.Join(repository, path))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(path); err != nil {
		t.Skipf("%s is not installed: `%s` does that", filepath.Base(path), command)
	}
	return path
}

// accept runs a checker, and fails the test if the checker fails.
func accept(t *testing.T, dir, name string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%s %s: %v\n%s", filepath.Base(name), strings.Join(args, " "), err, out)
	}
}

// readAnnotations is a Python program that evaluates the annotations of every function and method, as a first call
// does.
const readAnnotations = `
import importlib, pathlib
from mobula import stubs
for path in pathlib.Path().glob("*/__init__.py"):
    for one in vars(importlib.import_module(path.parent.name)).values():
        for declared in vars(one).values() if isinstance(one, type) else [one]:
            if isinstance(declared, (stubs.Function, stubs.MethodOf)):
                stubs._check.Parameters(declared.__wrapped__, False).check((), {})
`

// checkPython runs ruff, mypy and pyright on generated packages, with strict settings.
func checkPython(t *testing.T, dir string) {
	t.Helper()
	bin := filepath.Dir(tool(t, ".venv/bin/mypy", "make python"))
	accept(t, dir, filepath.Join(bin, "ruff"), "format", "--isolated", "--diff", ".")
	accept(t, dir, filepath.Join(bin, "ruff"), "check", "--isolated", "--select=E4,E7,E9,F,I,UP,B",
		"--target-version=py311", ".")
	mypy(t, dir, ".")
	accept(t, dir, filepath.Join(bin, "python"), "-B", "-c", readAnnotations)
	writeFile(t, filepath.Join(dir, "pyrightconfig.json"),
		`{"typeCheckingMode": "strict", "reportMissingModuleSource": false}`)
	accept(t, dir, filepath.Join(bin, "basedpyright"), "--pythonpath="+filepath.Join(bin, "python"), ".")
}

// mypy runs mypy on a file or a directory, with strict settings.
func mypy(t *testing.T, dir, target string) {
	t.Helper()
	program := tool(t, ".venv/bin/mypy", "make python")
	python := filepath.Join(filepath.Dir(program), "python")
	fixture.WithMypyCache(t, func(cache string) {
		accept(t, dir, program, "--strict", "--python-executable="+python, cache, target)
	})
}

// checkTypeScript runs biome and tsc on generated modules, with strict settings.
func checkTypeScript(t *testing.T, dir string) {
	t.Helper()
	biome := tool(t, "clients/typescript/node_modules/.bin/biome", "make typescript")
	files, err := filepath.Glob(filepath.Join(dir, "*.ts"))
	if err != nil {
		t.Fatal(err)
	}
	accept(t, dir, biome, append([]string{"check"}, files...)...)
	compile(t, dir, `"noEmit": true`)
}

// compile links the client into a directory, and runs tsc on the modules there.
func compile(t *testing.T, dir, options string) {
	t.Helper()
	tsc := tool(t, "clients/typescript/node_modules/.bin/tsc", "make typescript")
	client := filepath.Dir(filepath.Dir(tool(t, "clients/typescript/dist/index.js", "make typescript")))
	writeFile(t, filepath.Join(dir, "package.json"), `{"type": "module"}`)
	writeFile(t, filepath.Join(dir, "tsconfig.json"), `{"compilerOptions": {
		"target": "es2022", "lib": ["es2023", "esnext.disposable"], "module": "nodenext", "strict": true, "noUncheckedIndexedAccess": true,
		"exactOptionalPropertyTypes": true, "verbatimModuleSyntax": true, "noUnusedLocals": true, "skipLibCheck": true, "types": ["node"],
		"typeRoots": ["`+filepath.Join(client, "node_modules", "@types")+`"], `+options+`
	}}`)
	if err := os.MkdirAll(filepath.Join(dir, "node_modules"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(client, filepath.Join(dir, "node_modules", "mobula")); err != nil {
		t.Fatal(err)
	}
	accept(t, dir, tsc, "-p", ".")
}

// TestGeneratedPackagesReachTheirProgram builds a Go program, and calls it from Python and TypeScript through the
// generated stubs.
func TestGeneratedPackagesReachTheirProgram(t *testing.T) {
	t.Parallel()
	dir := newModule(t, "example.com/serving")
	for _, f := range archives(t, "serving.txtar")["serving"].Files {
		writeFile(t, filepath.Join(dir, f.Name), string(f.Data))
	}
	if code, out, errs := gen(t, dir, "-python", "generated", "-ts", "generated"); code != exitFresh {
		t.Fatalf("exit %d\n%s%s", code, out, errs)
	}
	if out, err := goTool(t, dir, "build", "-o", "program", "./shop"); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	rewrite(t, dir, filepath.Join("shop", "main.go"), "Sum(xs []float64)", "Sum(xs []string)", "total += x",
		"total += float64(len(x))",
		"Doubled(xs []int32)", "Doubled(xs []int32, more ...int)", "Cents int64", "Price int64",
		"item.Cents", "item.Price")
	if code, out, errs := gen(t, dir); code != exitFresh {
		t.Fatalf("exit %d\n%s%s", code, out, errs)
	}
	if out, err := goTool(t, dir, "build", "-o", "changed", "./shop"); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	node, err := filepath.Abs(filepath.Join(repository, "bin", "mobula"))
	if err != nil {
		t.Fatal(err)
	}
	client := func(t *testing.T, program, name string, args ...string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), name, args...)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "MOBULA_BINARY="+node, "MOBULA_GO_PROGRAM="+filepath.Join(dir, program),
			"PYTHONPATH="+dir, "MOBULA_ADDRESS=")
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "served") {
			t.Errorf("%s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
	t.Run("python", func(t *testing.T) {
		t.Parallel()
		python := filepath.Join(filepath.Dir(tool(t, ".venv/bin/mypy", "make python")), "python")
		mypy(t, dir, "client.py")
		client(t, "program", python, "client.py")
		client(t, "changed", python, "changed.py")
	})
	t.Run("typescript", func(t *testing.T) {
		t.Parallel()
		compile(t, dir, `"outDir": "js", "rootDir": "."`)
		client(t, "program", "node", "js/client.js")
		client(t, "changed", "node", "js/changed.js")
	})
}

// rewrite replaces texts in a file.
func rewrite(t *testing.T, dir, name string, texts ...string) {
	t.Helper()
	path := filepath.Join(dir, name)
	writeFile(t, path, strings.NewReplacer(texts...).Replace(readFile(t, path)))
}
