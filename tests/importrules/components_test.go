package importrules

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"golang.org/x/tools/go/packages"
)

// nodeCode is the type-checked code of the node manager's packages, without their tests.
//
// A component is a struct that embeds *kernel.Shared, or to which its package's struct Components points. The structs
// named Components only list components, and are none themselves.
type nodeCode struct {
	structs   []*types.Named
	functions []function
	owner     map[*types.Var]*types.Named // the component of each field that belongs to one
	files     *token.FileSet
}

// function is a function or a method, with the package that declares it.
type function struct {
	*ast.FuncDecl

	pkg *packages.Package
}

// receiver returns the type of which fn is a method, or nil.
func (fn function) receiver() *types.Named {
	if fn.Recv == nil {
		return nil
	}
	return namedType(fn.pkg.TypesInfo.TypeOf(fn.Recv.List[0].Type))
}

// wiringFile creates the components of a package, and so may set their fields.
const wiringFile = "components.go"

// newNodeCode finds the structs, the components and the functions of some packages.
func newNodeCode(loaded []*packages.Package) *nodeCode {
	c := &nodeCode{files: loaded[0].Fset, owner: make(map[*types.Var]*types.Named)}
	for _, p := range loaded {
		for _, name := range p.Types.Scope().Names() {
			declared, ok := p.Types.Scope().Lookup(name).(*types.TypeName)
			if ok && !declared.IsAlias() && len(fieldsOf(declared.Type())) > 0 {
				c.structs = append(c.structs, namedType(declared.Type()))
			}
		}
		for _, f := range p.Syntax {
			for _, d := range f.Decls {
				if fn, ok := d.(*ast.FuncDecl); ok {
					c.functions = append(c.functions, function{fn, p})
				}
			}
		}
	}
	for _, s := range c.structs {
		if isComponent(s) {
			for _, field := range fieldsOf(s) {
				c.owner[field] = s
			}
		}
	}
	return c
}

func isComponent(s *types.Named) bool {
	if s.Obj().Name() == "Components" {
		return false
	}
	embedsShared := slices.ContainsFunc(fieldsOf(s), func(field *types.Var) bool {
		return field.Embedded() && types.TypeString(field.Type(), (*types.Package).Name) == "*kernel.Shared"
	})
	list := s.Obj().Pkg().Scope().Lookup("Components")
	return embedsShared || list != nil && slices.ContainsFunc(fieldsOf(list.Type()), func(field *types.Var) bool {
		return !field.Embedded() && namedType(field.Type()) == s
	})
}

// namedType returns the named type that t is or points to, or nil.
func namedType(t types.Type) *types.Named {
	if p, ok := t.(*types.Pointer); ok {
		t = p.Elem()
	}
	named, _ := t.(*types.Named)
	return named
}

// qualifiedName returns a name such as "kernel.Job".
func qualifiedName(t *types.Named) string { return t.Obj().Pkg().Name() + "." + t.Obj().Name() }

// fieldsOf returns the fields of a struct type, and nothing for any other type.
func fieldsOf(t types.Type) []*types.Var {
	if s, ok := t.Underlying().(*types.Struct); ok {
		return slices.Collect(s.Fields())
	}
	return nil
}

// exportedFields returns one sentence for each field that a component exports, unless that field is embedded.
func (c *nodeCode) exportedFields() (violations []string) {
	for _, s := range c.structs {
		for _, field := range fieldsOf(s) {
			if c.owner[field] != nil && field.Exported() && !field.Embedded() {
				violations = append(violations, fmt.Sprintf("%s exports the field %s", qualifiedName(s), field.Name()))
			}
		}
	}
	return violations
}

// foreignUses returns one sentence for each use of a component's field outside the methods of that component.
func (c *nodeCode) foreignUses() (violations []string) {
	for _, fn := range c.functions {
		if filepath.Base(c.files.Position(fn.Pos()).Filename) == wiringFile {
			continue
		}
		for node := range ast.Preorder(fn.FuncDecl) {
			s, ok := node.(*ast.SelectorExpr)
			if !ok {
				continue
			}
			field, _ := fn.pkg.TypesInfo.Uses[s.Sel].(*types.Var)
			if owner := c.owner[field]; owner != nil && owner != fn.receiver() {
				at := c.files.Position(s.Sel.Pos())
				violations = append(violations, fmt.Sprintf("%s:%d: %s uses the field %s of %s",
					filepath.Base(at.Filename), at.Line, fn.Name.Name, field.Name(), qualifiedName(owner)))
			}
		}
	}
	return violations
}

// loadNodeManager type-checks the packages that share the node's lock, once for all tests. They are loaded together, so
// a field is the same object in all of them.
var loadNodeManager = sync.OnceValues(func() ([]*packages.Package, error) {
	return packages.Load(&packages.Config{
		Dir: moduleRoot, Mode: packages.NeedName | packages.NeedSyntax | packages.NeedTypes | packages.NeedTypesInfo,
	}, "./nodemanager/node/...", "./nodemanager/cluster/...")
})

// nodeManager returns the code of the real node manager.
func nodeManager(t *testing.T) *nodeCode {
	t.Helper()
	loaded, err := loadNodeManager()
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range loaded {
		if len(p.Errors) > 0 {
			t.Fatal(p.Errors)
		}
	}
	c := newNodeCode(loaded)
	withComponents := make(map[string]bool)
	for _, component := range c.owner {
		withComponents[component.Obj().Pkg().Name()] = true
	}
	for _, p := range loaded {
		if !withComponents[p.Name] {
			t.Fatalf("no component of package %s was found", p.Name)
		}
	}
	return c
}

// onlyImport is an importer that knows one package.
type onlyImport struct{ pkg *types.Package }

func (o onlyImport) Import(string) (*types.Package, error) { return o.pkg, nil }

// fixture returns the code of two packages. Package kernel has the files kernel.go and the wiring file. Package upper
// has upper.go, and may import kernel. fixture adds the package clauses.
func fixture(t *testing.T, kernel, wiring, upper string) *nodeCode {
	t.Helper()
	files := token.NewFileSet()
	check := func(name string, imports types.Importer, sources ...[2]string) *packages.Package {
		p := &packages.Package{Fset: files, TypesInfo: &types.Info{
			Types: make(map[ast.Expr]types.TypeAndValue), Uses: make(map[*ast.Ident]types.Object),
			Selections: make(map[*ast.SelectorExpr]*types.Selection),
		}}
		for _, f := range sources {
			parsed, err := parser.ParseFile(files, f[0], "package "+name+f[1], parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			p.Syntax = append(p.Syntax, parsed)
		}
		var err error
		if p.Types, err = (&types.Config{Importer: imports}).Check(name, files, p.Syntax, p.TypesInfo); err != nil {
			t.Fatal(err)
		}
		return p
	}
	low := check("kernel", nil, [2]string{"kernel.go", kernel}, [2]string{wiringFile, wiring})
	return newNodeCode([]*packages.Package{low, check("upper", onlyImport{low.Types}, [2]string{"upper.go", upper})})
}

func TestComponentsExportNoField(t *testing.T) {
	t.Parallel()
	for _, violation := range nodeManager(t).exportedFields() {
		t.Errorf("%s: give the component a method instead", violation)
	}
}

func TestComponentsOwnTheirFields(t *testing.T) {
	t.Parallel()
	for _, violation := range nodeManager(t).foreignUses() {
		t.Errorf("%s: add a method to the component", violation)
	}
}

func TestComponentViolationsAreFound(t *testing.T) {
	t.Parallel()
	c := fixture(t, `
type Shared struct{ ID int }
type Components struct { *Shared; Low *Low; Plain *Plain }
type Low struct { *Shared; count int }
type Plain struct{ Size int }
type Record struct{ Name string }
func (l *Low) Add() { l.count += l.ID }
func (p *Plain) add(l *Low) { l.Add(); l.count += l.ID }`, `
func New(c *Components) { c.Low.count = 1 }`, `
import "kernel"
type High struct { *kernel.Shared; Low *kernel.Low }
func (h *High) add(r *kernel.Record) { h.Low.Add(); r.Name = "" }
func route(h *High) { h.Low.Add() }`)
	want := []string{"kernel.Plain exports the field Size", "upper.High exports the field Low"}
	if got := c.exportedFields(); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	want = []string{
		"kernel.go:8: add uses the field count of kernel.Low", "upper.go:5: route uses the field Low of upper.High",
	}
	if got := c.foreignUses(); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
