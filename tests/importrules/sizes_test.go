package importrules

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// methodsMax is how many methods a type may have. A type that nears the limit has a second job.
const methodsMax = 60

// methodLimits holds the exceptions to methodsMax. Node only assembles, and router only routes. The pure state machines
// have a method for every event.
var methodLimits = map[string]int{
	"nodemanager/node/service.Node":        40,
	"nodemanager/node/service.router":      40,
	"nodemanager/cluster.Node":             40,
	"nodemanager/pure/scheduler.Scheduler": 110,
	"nodemanager/pure/lifecycle.Machine":   110,
	"nodemanager/system/objectstore.Store": 110,
	"controlplane/state.State":             110,
}

// fieldLimits holds the records that many components share. What one component keeps in such a record belongs in one
// struct field.
var fieldLimits = map[string]int{
	"nodemanager/node/kernel.Job": 20, "nodemanager/node/kernel.Actor": 20, "nodemanager/node/kernel.Template": 20,
}

// typeSize describes a named type. A method that is declared for several platforms counts once.
type typeSize struct {
	methods  map[string]bool
	fields   int
	embedded []string // the embedded types of the same package, and those of nodePackages
}

// typeSizes maps "directory.Name" to the size of a type.
type typeSizes map[string]*typeSize

func (s typeSizes) of(name string) *typeSize {
	if s[name] == nil {
		s[name] = &typeSize{methods: make(map[string]bool)}
	}
	return s[name]
}

// methodCount includes the methods of embedded types, so that embedding hides nothing.
func (s typeSizes) methodCount(name string, seen map[string]bool) int {
	if seen[name] || s[name] == nil {
		return 0
	}
	seen[name] = true
	count := len(s[name].methods)
	for _, embedded := range s[name].embedded {
		count += s.methodCount(embedded, seen)
	}
	return count
}

// add counts the methods and fields that one file of a directory declares.
func (s typeSizes) add(dir string, syntax *ast.File) {
	for node := range ast.Preorder(syntax) {
		switch d := node.(type) {
		case *ast.FuncDecl:
			if d.Recv != nil {
				s.of(dir + "." + localTypeName(d.Recv.List[0].Type)).methods[d.Name.Name] = true
			}
		case *ast.TypeSpec:
			if fields, ok := d.Type.(*ast.StructType); ok {
				size := s.of(dir + "." + d.Name.Name)
				size.fields = fields.Fields.NumFields()
				for _, field := range fields.Fields.List {
					if len(field.Names) == 0 {
						size.embedded = append(size.embedded, embeddedName(dir, field.Type))
					}
				}
			}
		}
	}
}

// embeddedName returns the key in typeSizes of a type that a struct of a directory embeds.
func embeddedName(dir string, e ast.Expr) string {
	if pointer, ok := e.(*ast.StarExpr); ok {
		e = pointer.X
	}
	if s, ok := e.(*ast.SelectorExpr); ok && within(dir, "nodemanager") {
		for _, other := range nodeDirs() {
			if path.Base(other) == localTypeName(s.X) {
				return other + "." + s.Sel.Name
			}
		}
	}
	return dir + "." + localTypeName(e)
}

// localTypeName returns the name of a receiver's type or an embedded type. It returns "" for a type of another package.
func localTypeName(e ast.Expr) string {
	switch x := e.(type) {
	case *ast.Ident:
		return x.Name
	case *ast.StarExpr:
		return localTypeName(x.X)
	case *ast.IndexExpr:
		return localTypeName(x.X)
	case *ast.IndexListExpr:
		return localTypeName(x.X)
	default:
		return ""
	}
}

// measureTypes returns the sizes of the types of a module, without its tests and generated files.
func measureTypes(t *testing.T, fsys fs.FS) typeSizes {
	t.Helper()
	m, err := load(fsys)
	if err != nil {
		t.Fatal(err)
	}
	sizes := make(typeSizes)
	for _, f := range m.files {
		if f.test || f.generated {
			continue
		}
		src, err := fs.ReadFile(fsys, f.path)
		if err != nil {
			t.Fatal(err)
		}
		syntax, err := parser.ParseFile(token.NewFileSet(), f.path, src, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		sizes.add(f.dir, syntax)
	}
	return sizes
}

// oversized returns one sentence for each limit that a type exceeds.
func (s typeSizes) oversized() (violations []string) {
	for _, name := range slices.Sorted(maps.Keys(s)) {
		limit, special := methodLimits[name]
		if !special {
			limit = methodsMax
		}
		if count := s.methodCount(name, make(map[string]bool)); count > limit {
			violations = append(violations, fmt.Sprintf("%s has %d methods, and may have %d", name, count, limit))
		}
		if limit, limited := fieldLimits[name]; limited && s[name].fields > limit {
			violations = append(violations,
				fmt.Sprintf("%s has %d fields, and may have %d", name, s[name].fields, limit))
		}
	}
	return violations
}

func TestNoTypeIsTooLarge(t *testing.T) {
	t.Parallel()
	sizes := measureTypes(t, os.DirFS(moduleRoot))
	for _, violation := range sizes.oversized() {
		t.Errorf("%s: move one of its jobs into a new type", violation)
	}
	for _, name := range slices.Concat(slices.Collect(maps.Keys(methodLimits)),
		slices.Collect(maps.Keys(fieldLimits))) {
		if sizes[name] == nil {
			t.Errorf("%s has a limit, but does not exist", name)
		}
	}
}

func TestLargeTypesAreFound(t *testing.T) {
	t.Parallel()
	withMethods := func(name string, count int) string {
		var b strings.Builder
		for i := range count {
			fmt.Fprintf(&b, "func (*%s) %s%d() {}\n", name, name, i)
		}
		return b.String()
	}
	source := func(parts ...string) *fstest.MapFile {
		return &fstest.MapFile{Data: []byte("package service\n" + strings.Join(parts, "\n"))}
	}
	got := measureTypes(t, fstest.MapFS{
		"go.mod": {Data: []byte("module example.com/m\n")},
		"nodemanager/node/service/a.go": source("type Node struct{ *base; *kernel.Shared }", withMethods("Node", 39),
			withMethods("base", 1), withMethods("fits", 60)),
		"nodemanager/node/service/a_darwin.go": source(withMethods("fits", 60), withMethods("large", 61)),
		"nodemanager/node/service/a_test.go":   source(withMethods("fake", 61)),
		"nodemanager/node/kernel/job.go":       source("type Job struct{", strings.Repeat("_, _, _ int\n", 7), "}"),
		"nodemanager/node/kernel/shared.go":    source(withMethods("Shared", 1)),
	}).oversized()
	want := []string{
		"nodemanager/node/kernel.Job has 21 fields, and may have 20",
		"nodemanager/node/service.Node has 41 methods, and may have 40",
		"nodemanager/node/service.large has 61 methods, and may have 60",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
