package parse

import (
	"cmp"
	"go/ast"
	"go/constant"
	"go/token"
	"go/types"
	"slices"
	"strings"

	"github.com/mobula-dev/mobula/codegen/model"
)

// constants returns the exported constants of an integer or string type, in source order.
func (s *schemas) constants(t *types.Named) []model.Constant {
	basic, ok := t.Underlying().(*types.Basic)
	if !ok || basic.Info()&(types.IsInteger|types.IsString) == 0 {
		return nil
	}
	scope := t.Obj().Pkg().Scope()
	var found []*types.Const
	for _, name := range scope.Names() {
		if c, ok := scope.Lookup(name).(*types.Const); ok && c.Exported() && types.Identical(c.Type(), t) {
			found = append(found, c)
		}
	}
	slices.SortFunc(found, func(a, b *types.Const) int { return cmp.Compare(a.Pos(), b.Pos()) })
	var out []model.Constant
	for _, c := range found {
		one := model.Constant{Name: c.Name(), Doc: s.docs[c.Pos()]}
		if c.Val().Kind() == constant.String {
			one.Text = constant.StringVal(c.Val())
		} else {
			n, exact := constant.Int64Val(c.Val())
			if !exact {
				return nil
			}
			one.Number = n
		}
		out = append(out, one)
	}
	return out
}

// documentedConstants records the doc comment of each constant, or its line comment if it has no doc comment.
func documentedConstants(d *ast.GenDecl, spec *ast.ValueSpec, out map[token.Pos]string) {
	text := docOf(d, spec.Doc)
	if text == "" {
		text = spec.Comment.Text()
	}
	for _, name := range spec.Names {
		if d.Tok == token.CONST && text != "" {
			out[name.Pos()] = text
		}
	}
}

// errorMark is a call of RegisterError or RegisterSentinel.
type errorMark struct {
	// name is the registered name, and expr is the registered type or variable.
	name string
	expr ast.Expr
}

// registrations returns the errors that a variable declaration registers, as in
//
//	var _ = mobula.RegisterError[*NotEnough]("bank.NotEnough")
func registrations(f *ast.File, d *ast.GenDecl) []errorMark {
	runtime := ""
	for _, spec := range f.Imports {
		if importPath(spec) == RuntimePath {
			runtime = "mobula"
			if spec.Name != nil {
				runtime = spec.Name.Name
			}
		}
	}
	if runtime == "" {
		return nil
	}
	var out []errorMark
	for _, spec := range d.Specs {
		vs, ok := spec.(*ast.ValueSpec)
		if !ok {
			continue
		}
		for _, value := range vs.Values {
			if m, ok := registration(value, runtime); ok {
				out = append(out, m)
			}
		}
	}
	return out
}

// registration reads one call of RegisterError or RegisterSentinel.
func registration(value ast.Expr, runtime string) (errorMark, bool) {
	call, ok := value.(*ast.CallExpr)
	if !ok || len(call.Args) == 0 {
		return errorMark{}, false
	}
	name, ok := call.Args[0].(*ast.BasicLit)
	if !ok || name.Kind != token.STRING {
		return errorMark{}, false
	}
	m := errorMark{name: constant.StringVal(constant.MakeFromLiteral(name.Value, token.STRING, 0))}
	fun := call.Fun
	if index, ok := fun.(*ast.IndexExpr); ok {
		fun, m.expr = index.X, index.Index
	}
	sel, ok := fun.(*ast.SelectorExpr)
	if !ok {
		return m, false
	}
	if x, ok := sel.X.(*ast.Ident); !ok || x.Name != runtime {
		return m, false
	}
	switch {
	case sel.Sel.Name == "RegisterError" && m.expr != nil:
		return m, true
	case sel.Sel.Name == "RegisterSentinel" && len(call.Args) == 2:
		m.expr = call.Args[1]
		return m, true
	default:
		return m, false
	}
}

// errors describes the errors that the package both declares and registers, sorted by name. An error from another
// package is described with that package.
func (d *describer) errors() []*model.ErrorType {
	var out []*model.ErrorType
	for _, mark := range d.src.marks.errors {
		expr := mark.expr
		if star, ok := expr.(*ast.StarExpr); ok {
			expr = star.X
		}
		id, ok := expr.(*ast.Ident)
		if !ok || !ast.IsExported(id.Name) {
			continue
		}
		d.schemas.places[d.src.meta.PkgPath+"."+id.Name] = id.Pos()
		e := &model.ErrorType{Name: id.Name, Registered: mark.name, Doc: d.src.variables[id.Name]}
		if obj, ok := d.pkg.Scope().Lookup(id.Name).(*types.TypeName); ok {
			e.Doc = d.schemas.docs[obj.Pos()]
			e.Fields = d.errorFields(obj.Type())
		}
		out = append(out, e)
	}
	slices.SortFunc(out, func(a, b *model.ErrorType) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// errorFields describes the exported fields of an error that can be sent. It omits the other fields, as the runtime
// does.
func (d *describer) errorFields(t types.Type) []model.Field {
	st, ok := t.Underlying().(*types.Struct)
	if !ok {
		return nil
	}
	var out []model.Field
	for i := range st.NumFields() {
		f := st.Field(i)
		name, omit, bad := parseTag(f, st.Tag(i))
		if !f.Exported() || f.Embedded() || bad != nil || name == "-" || d.schemas.send(f.Type()) != nil {
			continue
		}
		if spelled, bad := d.schemas.spell(f.Type()); bad == nil {
			out = append(out, model.Field{
				Name: name, Source: f.Name(), Type: spelled, OmitEmpty: omit, Doc: d.schemas.docs[f.Pos()],
			})
		}
	}
	return out
}

// documentedVariables adds the doc comments of the variables that a file declares, by name.
func documentedVariables(f *ast.File, out map[string]string) {
	for _, decl := range f.Decls {
		d, ok := decl.(*ast.GenDecl)
		if !ok || d.Tok != token.VAR {
			continue
		}
		for _, spec := range d.Specs {
			vs, ok := spec.(*ast.ValueSpec)
			if !ok {
				continue
			}
			text := docOf(d, vs.Doc)
			if text == "" {
				text = vs.Comment.Text()
			}
			for _, name := range vs.Names {
				out[name.Name] = text
			}
		}
	}
}

// packageDoc returns the doc comment of a package: the first, in the order of its files.
func packageDoc(files []*ast.File) string {
	for _, f := range files {
		if text := f.Doc.Text(); text != "" {
			return text
		}
	}
	return ""
}
