package main

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/tools/txtar"
)

// TestGoStubsOfOtherLanguagesAreGoldenAndPassVet writes a Go package for each schema in testdata/crosslanguage and
// compares it with the golden package. It then compiles and vets all of them.
func TestGoStubsOfOtherLanguagesAreGoldenAndPassVet(t *testing.T) {
	t.Parallel()
	dir := newModule(t, "example.com/crosslanguage")
	for name, a := range archives(t, "crosslanguage/*.txtar") {
		i := slices.IndexFunc(a.Files, func(f txtar.File) bool { return f.Name == "schema.json" })
		writeFile(t, filepath.Join(dir, name+".json"), string(a.Files[i].Data))
		if code, out, errs := gen(t, dir, "-go", name, name+".json"); code != exitFresh || out+errs != "" {
			t.Fatalf("exit %d\n%s%s", code, out, errs)
		}
		written, err := filepath.Glob(filepath.Join(dir, name, "*", "*.go"))
		if err != nil || len(written) != 1 {
			t.Fatalf("wrote %v, %v", written, err)
		}
		got := txtar.File{Name: filepath.Base(written[0]), Data: []byte(readFile(t, written[0]))}
		if *update {
			a.Files = append(a.Files[:i+1], got)
			writeFile(t, filepath.Join(goldenDir, "crosslanguage", name+".txtar"), string(txtar.Format(a)))
		} else if d := cmp.Diff(asMap(a.Files[i+1:]), asMap([]txtar.File{got})); d != "" {
			t.Errorf("%s: the package differs (-golden +now); run with -update if that is right:\n%s", name, d)
		}
		if code, out, _ := gen(t, dir, "check", "-go", name, name+".json"); code != exitFresh {
			t.Errorf("a second run would change something: exit %d\n%s", code, out)
		}
	}
	if out, err := goTool(t, dir, "vet", "./..."); err != nil {
		t.Errorf("go vet of generated packages: %v\n%s", err, out)
	}
}

func TestInvalidGoNamesAreRefused(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for what, functions := range map[string]string{
		"both be SizeOfRemote": `{"name": "size_of", "id": "size_of"}, {"name": "sizeOf", "id": "sizeOf"}`,
		"not an identifier":    `{"name": "größe!", "id": "x"}`,
		"unknown option":       `{"name": "f", "id": "f", "options": {"cpus": "2"}}`,
	} {
		writeFile(t, filepath.Join(dir, "s.json"),
			`{"language": "LANGUAGE_PYTHON", "module": "m", "name": "m", "functions": [`+functions+`]}`)
		code, _, errs := gen(t, dir, "-go", "out", "s.json")
		if code != exitSource || !strings.Contains(errs, what) || strings.Count(errs, "\n") != 1 {
			t.Errorf("exit %d, want one line that says %q:\n%s", code, what, errs)
		}
	}
}
