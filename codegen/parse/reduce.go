package parse

import (
	"go/ast"
	"go/token"
	"strings"

	"golang.org/x/tools/go/packages"
)

// reduction says what may be removed from packages before they are type-checked.
type reduction struct {
	// methods are the names of methods that are kept even if their signatures need imports. They include the methods
	// that determine a type's encoding. They also include the methods of the module's interfaces, which may be used as
	// constraints.
	methods map[string]bool
}

// formMethods are the methods that decide how a type is sent.
var formMethods = []string{
	"MarshalText", "UnmarshalText", "MarshalBinary", "UnmarshalBinary", "MarshalJSON", "UnmarshalJSON", "ProtoReflect",
	"MobulaEncodeRef", "MobulaDecodeRef",
}

// newReduction returns the reduction for a module.
func newReduction(sources map[string]*source) *reduction {
	r := &reduction{methods: map[string]bool{}}
	for _, name := range formMethods {
		r.methods[name] = true
	}
	for _, s := range sources {
		for _, f := range s.files {
			ast.Inspect(f, func(n ast.Node) bool {
				if it, ok := n.(*ast.InterfaceType); ok {
					for _, m := range it.Methods.List {
						for _, name := range m.Names {
							r.methods[name.Name] = true
						}
					}
				}
				return true
			})
		}
	}
	return r
}

// reduce removes the parts of a file that cannot affect how a signature's types are sent. These are function bodies,
// functions, variables and the types of unexported fields. In other modules, it also removes the signatures of most
// methods that need imports. It then removes the unused imports.
//
// Types, methods and constants remain. For a package of the main module, s is its source, and its annotated functions
// and constructors also remain. A nil reduction removes nothing, which a test uses for comparison.
func (r *reduction) reduce(f *ast.File, meta *packages.Package, s *source) {
	if r == nil {
		return
	}
	keep := map[*ast.FuncDecl]bool{}
	if s != nil {
		for _, list := range [][]*functionMark{
			s.marks.functions, s.marks.constructors, s.marks.setups, s.marks.codecs,
		} {
			for _, m := range list {
				keep[m.decl] = true
			}
		}
	}
	measured := measured(f)
	decls := f.Decls[:0:0]
	for _, decl := range f.Decls {
		switch d := decl.(type) {
		case *ast.FuncDecl:
			d.Body = nil
			if d.Recv == nil && !keep[d] {
				continue
			}
			if d.Recv != nil && s == nil && !r.methods[d.Name.Name] && usesImport(d) {
				// The name says which interfaces the type may implement.
				d.Type = &ast.FuncType{Func: d.Type.Func, Params: &ast.FieldList{}}
			}
		case *ast.GenDecl:
			if d.Tok == token.VAR && !mentions(d, measured) {
				continue
			}
		}
		decls = append(decls, decl)
	}
	f.Decls = decls
	hideFields(f)
	reduceImports(f, meta, s)
}

// usesImport reports whether a method's signature refers to an imported package.
func usesImport(d *ast.FuncDecl) bool {
	found := false
	ast.Inspect(d.Type, func(n ast.Node) bool {
		if _, ok := n.(*ast.SelectorExpr); ok {
			found = true
		}
		return !found
	})
	return found
}

// hideFields replaces the types of unexported fields that may need an import. A lock becomes struct{}, and any other
// type becomes int. These fields are not sent, so it only matters that they exist and whether omitting them loses data.
func hideFields(f *ast.File) {
	locks := syncName(f)
	hide := func(n ast.Node) bool {
		st, ok := n.(*ast.StructType)
		if !ok {
			return true
		}
		for _, field := range st.Fields.List {
			hidden := len(field.Names) > 0
			for _, name := range field.Names {
				hidden = hidden && !name.IsExported()
			}
			_, here := field.Type.(*ast.Ident) // needs no import
			switch {
			case !hidden || here:
			case isLockExpr(field.Type, locks):
				field.Type = &ast.StructType{
					Struct: field.Type.Pos(),
					Fields: &ast.FieldList{Opening: field.Type.Pos(), Closing: field.Type.Pos()},
				}
			default:
				field.Type = &ast.Ident{NamePos: field.Type.Pos(), Name: "int"}
			}
		}
		return true
	}
	for _, decl := range f.Decls {
		if d, ok := decl.(*ast.GenDecl); ok && d.Tok == token.TYPE {
			ast.Inspect(d, hide)
		}
	}
}

// syncName returns the name by which a file refers to package sync; empty if it does not import it.
func syncName(f *ast.File) string {
	for _, spec := range f.Imports {
		if importPath(spec) == "sync" {
			if spec.Name != nil {
				return spec.Name.Name
			}
			return "sync"
		}
	}
	return ""
}

// isLockExpr is like isLock for a type expression. The argument sync is the file's name for package sync.
func isLockExpr(e ast.Expr, sync string) bool {
	sel, ok := e.(*ast.SelectorExpr)
	if !ok {
		return false
	}
	x, ok := sel.X.(*ast.Ident)
	return ok && x.Name == sync && sel.Sel.Name != "Map"
}

// measured returns the variables that are passed to calls such as len in type and constant declarations. They must be
// kept, because a type can depend on the length of an array.
func measured(f *ast.File) map[string]bool {
	out := map[string]bool{}
	for _, decl := range f.Decls {
		d, ok := decl.(*ast.GenDecl)
		if !ok || d.Tok == token.VAR || d.Tok == token.IMPORT {
			continue
		}
		ast.Inspect(d, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok {
				return true
			}
			for _, arg := range call.Args {
				if x, ok := arg.(*ast.Ident); ok {
					out[x.Name] = true
				}
			}
			return true
		})
	}
	return out
}

// mentions reports whether a declaration of variables declares one of the names.
func mentions(d *ast.GenDecl, names map[string]bool) bool {
	if len(names) == 0 {
		return false
	}
	for _, spec := range d.Specs {
		if vs, ok := spec.(*ast.ValueSpec); ok {
			for _, n := range vs.Names {
				if names[n.Name] {
					return true
				}
			}
		}
	}
	return false
}

// reduceImports removes imports whose name no declaration mentions.
func reduceImports(f *ast.File, meta *packages.Package, s *source) {
	used := map[string]bool{}
	for _, decl := range f.Decls {
		if d, ok := decl.(*ast.GenDecl); ok && d.Tok == token.IMPORT {
			continue
		}
		ast.Inspect(decl, func(n ast.Node) bool {
			if sel, ok := n.(*ast.SelectorExpr); ok {
				if x, ok := sel.X.(*ast.Ident); ok {
					used[x.Name] = true
				}
			}
			return true
		})
	}
	needed := func(spec *ast.ImportSpec) bool {
		name := importName(spec, meta)
		return name == "." || used[name] || s != nil && s.imports[name]
	}
	decls := f.Decls[:0:0]
	for _, decl := range f.Decls {
		d, ok := decl.(*ast.GenDecl)
		if !ok || d.Tok != token.IMPORT {
			decls = append(decls, decl)
			continue
		}
		specs := d.Specs[:0:0]
		for _, spec := range d.Specs {
			if is, ok := spec.(*ast.ImportSpec); ok && needed(is) {
				specs = append(specs, spec)
			}
		}
		if d.Specs = specs; len(specs) > 0 {
			decls = append(decls, decl)
		}
	}
	f.Decls = decls
	imports := f.Imports[:0:0]
	for _, spec := range f.Imports {
		if needed(spec) {
			imports = append(imports, spec)
		}
	}
	f.Imports = imports
}

// importName returns the name by which a file refers to an import.
func importName(spec *ast.ImportSpec, meta *packages.Package) string {
	if spec.Name != nil {
		return spec.Name.Name
	}
	path := importPath(spec)
	if p := meta.Imports[path]; p != nil && p.Name != "" {
		return p.Name
	}
	return path[strings.LastIndexByte(path, '/')+1:]
}
