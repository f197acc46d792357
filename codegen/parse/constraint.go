package parse

import (
	"go/ast"
	"go/build"
	"go/build/constraint"
	"io"
	"path/filepath"
	"slices"
	"strings"
)

// constraintOf returns the build constraint that results from a file's //go:build line and its name. It returns "" if
// the file is always built.
func constraintOf(path string, f *ast.File) string {
	var parts []string
	for _, group := range f.Comments {
		if group.Pos() > f.Package {
			break
		}
		for _, c := range group.List {
			if !constraint.IsGoBuild(c.Text) {
				continue
			}
			if expr, err := constraint.Parse(c.Text); err == nil {
				parts = append(parts, expr.String())
			}
		}
	}
	parts = append(parts, platforms(path)...)
	return allOf(parts...)
}

// allOf joins build constraints with &&, and ignores empty constraints.
func allOf(parts ...string) string {
	parts = slices.DeleteFunc(parts, func(p string) bool { return p == "" })
	parts = slices.Compact(parts)
	for i, p := range parts {
		if len(parts) > 1 && strings.Contains(p, "||") {
			parts[i] = "(" + p + ")"
		}
	}
	return strings.Join(parts, " && ")
}

// platforms returns the operating system and the architecture that a file's name asks for, if any.
func platforms(path string) []string {
	name := strings.TrimSuffix(strings.TrimSuffix(filepath.Base(path), ".go"), "_test")
	words := strings.Split(name, "_")
	first := max(1, len(words)-2)
	for i := len(words) - 1; i >= first; i-- {
		if !isPlatform(words[i]) {
			return words[i+1:]
		}
	}
	return words[min(first, len(words)):]
}

// isPlatform reports whether a file name suffix is an operating system or an architecture. It checks whether go/build
// excludes such a file for an unknown platform, so it needs no list that could become outdated.
func isPlatform(word string) bool {
	elsewhere := build.Context{
		GOOS: "none", GOARCH: "none", Compiler: "gc",
		OpenFile: func(string) (io.ReadCloser, error) { return io.NopCloser(strings.NewReader("package p\n")), nil },
	}
	match, err := elsewhere.MatchFile("", "x_"+word+".go")
	return err == nil && !match
}

// shared returns the constraint that all files have, or none if they differ.
func shared(constraints []string) string {
	for _, c := range constraints {
		if c != constraints[0] {
			return ""
		}
	}
	if len(constraints) == 0 {
		return ""
	}
	return constraints[0]
}
