// This test downloads large modules, so only `make library-types` builds it.

//go:build libraries && !race

package languages

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
)

// The Go libraries are requirements of the test's own module, and not of Mobula.
const (
	kubernetes = "k8s.io/api@v0.35.0"
	gonum      = "gonum.org/v1/gonum@v0.17.0"
)

// TestTypesOfRealLibrariesArrive sends the types of Kubernetes, gonum, image and decimal.js between the three
// languages. It also generates stubs for every resource of Kubernetes. testdata/libraries.txtar has the programs.
func TestTypesOfRealLibrariesArrive(t *testing.T) {
	t.Parallel()
	generator := filepath.Join(t.TempDir(), "mobula-gen")
	if err := build(generator, "../../codegen/cmd/mobula-gen"); err != nil {
		t.Fatal(err)
	}
	dir, env, python := writeModule(t, "libraries", nil)
	env = append(env, "GOFLAGS=-mod=mod")
	npm := filepath.Join(filepath.Dir(filepath.Dir(filepath.Dir(python))), "clients", "typescript")
	must := func(command ...string) string {
		t.Helper()
		out := runFor(t, 5*waitLimit, dir, env, command...)
		if t.Failed() {
			t.FailNow()
		}
		return out
	}
	const decimal = "../../.bin/library-types/node_modules/decimal.js" // make installs it
	if err := os.CopyFS(filepath.Join(dir, "node_modules", "decimal.js"), os.DirFS(decimal)); err != nil {
		t.Fatal(err)
	}
	must("go", "get", kubernetes, gonum)
	writeAllResources(t, strings.TrimSpace(must("go", "list", "-m", "-f", "{{.Dir}}", "k8s.io/api")),
		filepath.Join(dir, "resources"))
	must("node", filepath.Join(npm, "dist", "gen-schema", "main.js"), "--beside", "tsmod.ts", "-o", "tsmod.json")
	must(generator, "-go", "gostubs", "-python", "stubs", "-ts", "stubs", "tsmod.json")
	must("go", "list", "-deps", "./...") // adds the missing requirements
	must(generator, "-python", "stubs", "-ts", "stubs", "./...")
	must(filepath.Join(npm, "node_modules", ".bin", "tsc"), "--module", "nodenext", "--target", "es2022", "--lib",
		"es2023,esnext.disposable", "--strict", "--skipLibCheck",
		"--types", "node", "--typeRoots", filepath.Join(npm, "node_modules", "@types"), "drive.ts",
		"stubs/resources.ts")
	must(filepath.Join(filepath.Dir(python), "mypy"), "--strict", "--python-executable="+python,
		"--cache-dir="+t.TempDir(), "drive.py")
	must("go", "build", "-ldflags=-s -w", "-o", "program", ".")
	for _, command := range [][]string{{"./program"}, {python, "drive.py"}, {"node", "drive.js"}} {
		if out := must(command...); out != "ok\n" {
			t.Errorf("%s printed %q", command, out)
		}
	}
}

// resource matches the declaration of a struct that embeds TypeMeta.
var resource = regexp.MustCompile(`(?m)^type (\w+) struct \{\n(?:\s*//.*\n)*\s*metav1\.TypeMeta`)

// writeAllResources writes a package with a remote function for each resource of the module k8s.io/api.
func writeAllResources(t *testing.T, module, dir string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(module, "*", "v*", "types.go"))
	if err != nil {
		t.Fatal(err)
	}
	var imports, functions strings.Builder
	count := 0
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		group, version := filepath.Base(filepath.Dir(filepath.Dir(file))), filepath.Base(filepath.Dir(file))
		found := resource.FindAllSubmatch(text, -1)
		if len(found) > 0 {
			fmt.Fprintf(&imports, "import %s%s \"k8s.io/api/%s/%s\"\n", group, version, group, version)
		}
		for _, m := range found {
			count++
			fmt.Fprintf(&functions, "\n//mobula:remote\nfunc Take%d(r *%s%s.%s) {}\n", count, group, version, m[1])
		}
	}
	if t.Logf("%d resources in %d packages", count, len(files)); count < 200 {
		t.Fatal("most resources were not found")
	}
	if err := os.CopyFS(dir, fstest.MapFS{
		"resources.go": {Data: []byte("package resources\n" + imports.String() + functions.String())},
	}); err != nil {
		t.Fatal(err)
	}
}
