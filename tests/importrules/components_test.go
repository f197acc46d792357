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

// componentRules checks the components of the node manager. A component is a struct of the package to which a field of
// Node points. The order of Node's fields is the order of the layers.
type componentRules struct {
	files     *token.FileSet
	pkg       *types.Package
	info      *types.Info
	node      *types.Named
	functions []*ast.FuncDecl
	// layer maps each component to its position among Node's fields, and owner maps each field of a component to that
	// component.
	layer      map[*types.Named]int
	owner      map[*types.Var]*types.Named
	violations []string
}

// wiringFile creates the components, and so may set their fields.
const wiringFile = "components.go"

// nodeTakers lists the functions that take a *Node in order to create it.
var nodeTakers = []string{"newNode", "openPool"}

// isComponent reports whether a field of Node points to a component, which may belong to another package of the module.
func isComponent(field *types.Var) bool {
	_, isPointer := field.Type().(*types.Pointer)
	return isPointer && !field.Embedded() && field.Type().String() != "*time.Timer"
}

// newComponentRules finds the components and the functions of a type-checked package.
func newComponentRules(files *token.FileSet, pkg *types.Package, info *types.Info, syntax []*ast.File) *componentRules {
	r := &componentRules{
		files: files, pkg: pkg, info: info, node: namedType(pkg.Scope().Lookup("Node").Type()),
		layer: make(map[*types.Named]int), owner: make(map[*types.Var]*types.Named),
	}
	for i, field := range fieldsOf(r.node) {
		if c := namedType(field.Type()); c != nil && c.Obj().Pkg() == pkg && isComponent(field) &&
			len(fieldsOf(c)) > 0 {
			r.layer[c] = i
			for _, own := range fieldsOf(c) {
				r.owner[own] = c
			}
		}
	}
	for _, f := range syntax {
		for _, d := range f.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok {
				r.functions = append(r.functions, fn)
			}
		}
	}
	return r
}

// checkComponents returns one sentence for each violation of the rules on pointers and fields.
func (r *componentRules) checkComponents() []string {
	r.checkPointers()
	for _, fn := range r.functions {
		r.checkFunction(fn)
	}
	return r.violations
}

// mentionsRoutes reports whether t mentions clusterRoutes. Its functions lead to Node, so only Node may have it.
func (r *componentRules) mentionsRoutes(t types.Type) bool {
	return mentions(t, namedType(r.pkg.Scope().Lookup("clusterRoutes").Type()))
}

// namedType returns the named type that t is or points to, or nil.
func namedType(t types.Type) *types.Named {
	if p, ok := t.(*types.Pointer); ok {
		t = p.Elem()
	}
	named, _ := t.(*types.Named)
	return named
}

// fieldsOf returns the fields of a struct type, and nothing for any other type.
func fieldsOf(t types.Type) []*types.Var {
	if s, ok := t.Underlying().(*types.Struct); ok {
		return slices.Collect(s.Fields())
	}
	return nil
}

func (r *componentRules) report(pos token.Pos, format string, args ...any) {
	at := r.files.Position(pos)
	r.violations = append(r.violations,
		fmt.Sprintf("%s:%d: ", filepath.Base(at.Filename), at.Line)+fmt.Sprintf(format, args...))
}

// checkPointers checks that no struct holds a Node, and that a component points only to lower components.
func (r *componentRules) checkPointers() {
	for _, name := range r.pkg.Scope().Names() {
		declared, ok := r.pkg.Scope().Lookup(name).(*types.TypeName)
		if !ok {
			continue
		}
		from, inLayer := r.layer[namedType(declared.Type())]
		for _, field := range fieldsOf(declared.Type()) {
			if mentions(field.Type(), r.node) {
				r.report(field.Pos(), "%s holds a Node", name)
			} else if name != "Node" && r.mentionsRoutes(field.Type()) {
				r.report(field.Pos(), "%s holds the routes of Node", name)
			} else if to, ok := r.layer[namedType(field.Type())]; ok && inLayer && to >= from {
				r.report(field.Pos(), "%s points to %s, which is not a lower component", name,
					namedType(field.Type()).Obj().Name())
			}
		}
	}
}

// mentions reports whether t is target, or a pointer, container or generic type of it.
func mentions(t types.Type, target *types.Named) bool {
	switch x := t.(type) {
	case *types.Named:
		return x == target || slices.ContainsFunc(slices.Collect(x.TypeArgs().Types()), func(arg types.Type) bool {
			return mentions(arg, target)
		})
	case interface{ Elem() types.Type }:
		return mentions(x.Elem(), target)
	default:
		return false
	}
}

// checkFunction checks that a function takes no Node, and uses no field of a component unless it is a method of that
// component.
func (r *componentRules) checkFunction(fn *ast.FuncDecl) {
	var receiver *types.Named
	if fn.Recv != nil {
		receiver = namedType(r.info.TypeOf(fn.Recv.List[0].Type))
	}
	for _, parameter := range fn.Type.Params.List {
		if mentions(r.info.TypeOf(parameter.Type), r.node) &&
			(receiver != nil || !slices.Contains(nodeTakers, fn.Name.Name)) {
			r.report(parameter.Pos(), "%s takes a Node", fn.Name.Name)
		} else if r.mentionsRoutes(r.info.TypeOf(parameter.Type)) {
			r.report(parameter.Pos(), "%s takes the routes of Node", fn.Name.Name)
		}
	}
	if filepath.Base(r.files.Position(fn.Pos()).Filename) == wiringFile {
		return
	}
	for node := range ast.Preorder(fn) {
		if s, ok := node.(*ast.SelectorExpr); ok {
			field, _ := r.info.Uses[s.Sel].(*types.Var)
			if owner := r.owner[field]; owner != nil && owner != receiver {
				r.report(s.Sel.Pos(), "%s uses the field %s of %s", fn.Name.Name, field.Name(), owner.Obj().Name())
			}
		}
	}
}

// loadNodeManager type-checks the node manager once for all tests.
var loadNodeManager = sync.OnceValues(func() ([]*packages.Package, error) {
	return packages.Load(&packages.Config{
		Dir: moduleRoot, Mode: packages.NeedName | packages.NeedSyntax | packages.NeedTypes | packages.NeedTypesInfo,
	}, "./nodemanager/service")
})

// nodeManager returns the rules for the real node manager.
func nodeManager(t *testing.T) *componentRules {
	t.Helper()
	loaded, err := loadNodeManager()
	if err != nil {
		t.Fatal(err)
	}
	p := loaded[0]
	if len(p.Errors) > 0 {
		t.Fatal(p.Errors)
	}
	r := newComponentRules(p.Fset, p.Types, p.TypesInfo, p.Syntax)
	if len(r.layer) < 20 {
		t.Fatalf("only %d components were found", len(r.layer))
	}
	return r
}

// fixture returns the rules for a package of two files, node.go and the wiring file. It adds the package clauses.
func fixture(t *testing.T, node, wiring string) *componentRules {
	t.Helper()
	files := token.NewFileSet()
	var syntax []*ast.File
	for _, f := range [][2]string{{"node.go", node}, {wiringFile, wiring}} {
		parsed, err := parser.ParseFile(files, f[0], "package service"+f[1], parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		syntax = append(syntax, parsed)
	}
	info := &types.Info{
		Types: make(map[ast.Expr]types.TypeAndValue), Uses: make(map[*ast.Ident]types.Object),
		Selections: make(map[*ast.SelectorExpr]*types.Selection),
	}
	pkg, err := new(types.Config).Check("service", files, syntax, info)
	if err != nil {
		t.Fatal(err)
	}
	return newComponentRules(files, pkg, info, syntax)
}

func TestComponentsOwnTheirFields(t *testing.T) {
	t.Parallel()
	for _, violation := range nodeManager(t).checkComponents() {
		t.Errorf("%s: add a method to the component, or an interface beside the caller", violation)
	}
}

func TestComponentViolationsAreFound(t *testing.T) {
	t.Parallel()
	r := fixture(t, `
type Node struct { *shared; low *low; high *high; cluster clusterRoutes }
type shared struct{ id int }
type low struct { *shared; count int; up *high }
type high struct { *shared; low *low }
type record struct{ nodes []*Node }
func (l *low) add() { l.count += l.id }
func (h *high) add() { h.low.add(); h.low.count += h.id }
func (h *high) close(*Node) {}
func newNode(*Node) {}
func (n *Node) route() { n.high.add(); n.high.low.add() }
type clusterRoutes struct{ start func() }
type router struct{ routes *clusterRoutes }
func (l *low) start(clusterRoutes) {}`, "\nfunc (n *Node) wire() { n.low.count = 1 }")
	want := []string{
		"node.go:4: low points to high, which is not a lower component",
		"node.go:6: record holds a Node",
		"node.go:13: router holds the routes of Node",
		"node.go:8: add uses the field count of low",
		"node.go:9: close takes a Node",
		"node.go:11: route uses the field low of high",
		"node.go:14: start takes the routes of Node",
	}
	if got := r.checkComponents(); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
