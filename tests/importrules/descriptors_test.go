package importrules

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"slices"
	"testing"
	"testing/fstest"
)

// unguardedFd returns the positions at which code outside internal/descriptor names a method Fd. Tests may do that.
func unguardedFd(t *testing.T, fsys fs.FS) (positions []string) {
	t.Helper()
	m, err := load(fsys)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range m.files {
		if f.test || f.generated || f.dir == "internal/descriptor" {
			continue
		}
		src, err := fs.ReadFile(fsys, f.path)
		if err != nil {
			t.Fatal(err)
		}
		set := token.NewFileSet()
		syntax, err := parser.ParseFile(set, f.path, src, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(syntax) {
			if s, ok := node.(*ast.SelectorExpr); ok && s.Sel.Name == "Fd" {
				positions = append(positions, set.Position(s.Sel.Pos()).String())
			}
		}
	}
	return positions
}

func TestOnlyPackageDescriptorCallsFd(t *testing.T) {
	t.Parallel()
	for _, at := range unguardedFd(t, os.DirFS(moduleRoot)) {
		t.Errorf("%s: the number that Fd returns belongs to another file once this file is closed: call "+
			"descriptor.Use instead", at)
	}
}

func TestCallsOfFdAreFound(t *testing.T) {
	t.Parallel()
	code := &fstest.MapFile{Data: []byte("package p\n\n// f.Fd() in a comment is allowed.\nvar a, b = f.Fd(), f.Fd\n")}
	got := unguardedFd(t, fstest.MapFS{
		"go.mod":                   {Data: []byte("module example.com/m\n")},
		"p/p_darwin.go":            code,
		"p/p_test.go":              code,
		"internal/descriptor/p.go": code,
	})
	if want := []string{"p/p_darwin.go:4:14", "p/p_darwin.go:4:22"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
