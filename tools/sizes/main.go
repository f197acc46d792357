// Sizes prints the largest packages, files, functions and types of the Go code below the current directory, without
// tests and generated files. A size is a reason to look at the code, and never a limit.
package main

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
)

const rowsPerTable = 10

// sizes maps names to counts. A method counts once for each platform that declares it.
type sizes struct {
	packageLines, fileLines, functionLines, methods, fields map[string]int
}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "sizes:", err)
		os.Exit(1) //nolint:forbidigo // This is main.
	}
}

func run() error {
	s, err := measure(os.DirFS("."))
	if err != nil {
		return err
	}
	_, err = os.Stdout.WriteString(s.report())
	return err
}

func measure(fsys fs.FS) (sizes, error) {
	s := sizes{map[string]int{}, map[string]int{}, map[string]int{}, map[string]int{}, map[string]int{}}
	return s, fs.WalkDir(fsys, ".", func(name string, entry fs.DirEntry, err error) error {
		switch base := path.Base(name); {
		case err != nil:
			return err
		case entry.IsDir() && name != "." &&
			(base[0] == '.' || slices.Contains([]string{"bin", "node_modules", "testdata", "tests"}, base)):
			return fs.SkipDir
		case path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go"):
			return nil
		}
		source, err := fs.ReadFile(fsys, name)
		if err != nil {
			return err
		}
		return s.add(name, source)
	})
}

func (s sizes) add(name string, source []byte) error {
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, name, source, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil || ast.IsGenerated(file) {
		return err
	}
	dir, line := path.Dir(name), files.File(file.Pos()).Line
	s.fileLines[name] = line(file.End())
	s.packageLines[dir] += s.fileLines[name]
	for node := range ast.Preorder(file) {
		switch d := node.(type) {
		case *ast.FuncDecl:
			owner := dir
			if d.Recv != nil {
				owner += "." + strings.TrimPrefix(types.ExprString(d.Recv.List[0].Type), "*")
				s.methods[owner]++
			}
			s.functionLines[owner+"."+d.Name.Name] = line(d.End()) - line(d.Pos()) + 1
		case *ast.TypeSpec:
			if fields, ok := d.Type.(*ast.StructType); ok {
				s.fields[dir+"."+d.Name.Name] = fields.Fields.NumFields()
			}
		}
	}
	return nil
}

func (s sizes) report() string {
	return strings.Join([]string{
		table("Lines of packages", s.packageLines), table("Lines of files", s.fileLines),
		table("Lines of functions", s.functionLines), table("Methods of types", s.methods),
		table("Fields of structs", s.fields),
	}, "\n")
}

// table lists the largest counts.
func table(title string, counts map[string]int) string {
	names := slices.SortedFunc(maps.Keys(counts), func(a, b string) int {
		return cmp.Or(cmp.Compare(counts[b], counts[a]), cmp.Compare(a, b))
	})
	var b strings.Builder
	fmt.Fprintln(&b, title)
	for _, name := range names[:min(len(names), rowsPerTable)] {
		fmt.Fprintf(&b, "%6d  %s\n", counts[name], name)
	}
	return b.String()
}
