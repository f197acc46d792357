package parse

import (
	"bytes"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// In a worker, the takeover never returns, so its init function must be the last of the program. A package is
// initialised after its imports. Within a package, the go command passes the compiler the files without cgo and then
// the files with cgo, each sorted by name. The init functions run in that order.
//
// So the takeover file gets a name that sorts last. A program with cgo files gets two takeover files, for builds with
// and without cgo. The takeover of tests is in the external test package. That package imports the package under test,
// which is therefore initialised first.

// The name suffixes of takeover files.
const (
	mainFile = "mobula_main_gen.go"
	cgoFile  = "mobula_main_gen_cgo.go"
	testFile = "mobula_main_gen_test.go"
)

// IsGenerated reports whether a file has the name of a generated one, of this version or an earlier one.
func IsGenerated(name string) bool {
	return name == StubFile || strings.HasSuffix(name, mainFile) || strings.HasSuffix(name, cgoFile) ||
		strings.HasSuffix(name, testFile)
}

// GeneratedIn returns the file names in a directory for which IsGenerated is true.
func GeneratedIn(dir string) []string {
	return slices.DeleteFunc(goFiles(dir), func(name string) bool { return !IsGenerated(name) })
}

// Annotated reports whether any file in a directory declares a remote function, an actor, a set-up function, a codec or
// a union, regardless of build constraints.
func Annotated(dir string) bool {
	return slices.ContainsFunc(goFiles(dir), func(name string) bool {
		if IsGenerated(name) || strings.HasSuffix(name, "_test.go") {
			return false
		}
		text, err := os.ReadFile(filepath.Join(dir, name))
		return err == nil && slices.ContainsFunc([]string{
			directiveRemote, directiveActor, directiveSetup, directiveCodec, directiveUnion,
		}, func(name string) bool {
			return bytes.Contains(text, []byte("\n//mobula:"+name))
		})
	})
}

// goFiles returns the sorted names of the Go files in a directory, regardless of build constraints. It returns nil if
// the directory cannot be read.
func goFiles(dir string) []string {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil
	}
	var names []string
	for _, e := range entries {
		if n := e.Name(); strings.HasSuffix(n, ".go") && !strings.HasPrefix(n, ".") && !strings.HasPrefix(n, "_") {
			names = append(names, n)
		}
	}
	return names
}

// lastName returns a file name with the given suffix that sorts after the user's files in a directory. It compares a
// test file only with test files, and other files only with non-test files.
func lastName(dir, end string) string {
	name := "zz_" + end
	for _, other := range goFiles(dir) {
		if !IsGenerated(other) && strings.HasSuffix(other, "_test.go") == (end == testFile) && other > name {
			name = strings.TrimSuffix(other, ".go") + "_" + end // An underscore sorts after a dot.
		}
	}
	return name
}

// usesCgo reports whether some build of the main package in a directory has a file that uses cgo.
func usesCgo(dir string) bool {
	return slices.ContainsFunc(goFiles(dir), func(name string) bool {
		if IsGenerated(name) || strings.HasSuffix(name, "_test.go") {
			return false
		}
		path := filepath.Join(dir, name)
		f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ImportsOnly|parser.ParseComments)
		if err != nil || f.Name.Name != "main" || constraintOf(path, f) == "ignore" {
			return false
		}
		for _, spec := range f.Imports {
			if spec.Path.Value == `"C"` {
				return true
			}
		}
		return false
	})
}

// takeovers returns the takeover files that a package's program and its tests need.
func (l *listing) takeovers(s *source) []Takeover {
	var out []Takeover
	path, dir := s.meta.PkgPath, s.meta.Dir
	if s.meta.Name == "main" && len(s.files) > 0 && l.reach(s.meta) {
		plain := Takeover{File: lastName(dir, mainFile), Package: "main", Build: s.build, Scope: s.scope}
		if usesCgo(dir) {
			with := plain
			with.File, with.Cgo = lastName(dir, cgoFile), true
			plain.Build = allOf(plain.Build, "!cgo")
			out = append(out, with)
		}
		out = append(out, plain)
	}
	t := l.tests[path]
	if t == nil || t.binary == nil || !l.reach(t.binary) || len(t.internal)+len(t.external) == 0 {
		return out
	}
	test := Takeover{
		File: lastName(dir, testFile), Package: s.meta.Name + "_test", Build: allOf(s.build, s.internalBuild),
	}
	if len(t.external) > 0 {
		test.Package, test.Build, test.Scope = t.importer.Name, s.externalBuild, s.externalScope
	}
	if len(s.files)+len(t.internal) > 0 {
		test.Tested = path // A directory with only external tests has no package to import.
	}
	return append(out, test)
}
