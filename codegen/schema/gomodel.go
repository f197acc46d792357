package schema

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mobula-dev/mobula/codegen/model"
	schemav1 "github.com/mobula-dev/mobula/gen/mobula/schema/v1"
)

// runtimePath is the import path of Mobula's API for Go.
const runtimePath = "github.com/mobula-dev/mobula/clients/go/mobula"

// Model returns the model of a Go package that calls the module that a schema describes, with Go names. The package
// declares the schema's types itself.
func Model(s *schemav1.Schema) (*model.Package, error) {
	s = Lift(s)
	g := &goModel{
		schema:      s,
		definitions: map[string]*schemav1.Definition{},
		actors:      map[string]string{},
		unions:      map[string]bool{},
		scope:       Scope{Language: "Go"},
	}
	out := &model.Package{Name: packageName(s.GetName()), Doc: s.GetDoc(), Types: model.Types{}}
	g.scope.Fresh("mobulaFuncs")
	for _, a := range s.GetActors() {
		g.actors[a.GetId()] = GoName(a.GetName())
	}
	for _, d := range s.GetDefinitions() {
		g.definitions[d.GetId()], g.unions[GoName(d.GetName())] = d, d.GetForm() == schemav1.Definition_FORM_UNION
		if err := g.scope.Take(GoName(d.GetName()), d.GetName(), d.GetId()); err != nil {
			return nil, err
		}
	}
	for _, d := range s.GetDefinitions() {
		m, err := g.definition(d)
		if err != nil {
			return nil, err
		}
		out.Types[m.Type.ID()] = m
		if m.Form == model.Discriminated {
			out.Registered = append(out.Registered, m)
		}
	}
	for _, f := range s.GetFunctions() {
		m, err := g.function(&g.scope, f, f.GetName(), "", model.OnTask)
		if err != nil {
			return nil, err
		}
		out.Functions = append(out.Functions, m)
	}
	for _, a := range s.GetActors() {
		m, err := g.actor(a)
		if err != nil {
			return nil, err
		}
		out.Actors = append(out.Actors, m)
	}
	slices.SortFunc(out.Functions, func(a, b *model.Function) int { return strings.Compare(a.Name, b.Name) })
	slices.SortFunc(out.Actors, func(a, b *model.Actor) int { return strings.Compare(a.Name, b.Name) })
	return out, nil
}

// packageName returns a Go package name, which is one word.
func packageName(name string) string { return strings.Join(Words(name), "") }

// goModel is the state of Model.
type goModel struct {
	schema      *schemav1.Schema
	definitions map[string]*schemav1.Definition
	// actors maps the id of each actor to its Go name.
	actors map[string]string
	// unions has the Go names of the discriminated unions, which are interfaces.
	unions map[string]bool
	scope  Scope
}

func (g *goModel) actor(a *schemav1.Actor) (*model.Actor, error) {
	name := GoName(a.GetName())
	out := &model.Actor{Name: name, ID: g.id(a.GetId()), Doc: a.GetDoc()}
	for _, taken := range []string{name + "Handle", "Get" + name} {
		if err := g.scope.Take(taken, a.GetName(), a.GetId()); err != nil {
			return nil, err
		}
	}
	var err error
	if out.Options, err = options(a.GetOptions(), model.OnActor, a.GetId()); err != nil {
		return nil, err
	}
	for _, c := range a.GetConstructors() {
		f, err := g.function(&g.scope, c, "New"+name+Constructor(a, c), "", 0)
		if err != nil {
			return nil, err
		}
		out.Constructors = append(out.Constructors, &model.Constructor{Function: *f})
	}
	methods := Scope{Language: "Go"}
	for _, m := range a.GetMethods() {
		f, err := g.function(&methods, m, m.GetName(), name, model.OnMethod)
		if err != nil {
			return nil, err
		}
		out.Methods = append(out.Methods, f)
	}
	slices.SortFunc(out.Methods, func(a, b *model.Function) int { return strings.Compare(a.Name, b.Name) })
	return out, nil
}

// id returns the full name under which workers find a function or class.
func (g *goModel) id(local string) string {
	if g.schema.GetLanguage() == schemav1.Language_LANGUAGE_TYPESCRIPT {
		return g.schema.GetModule() + "#" + local
	}
	return g.schema.GetModule() + "." + local
}

// options parses the options of a schema's function or actor. An invalid option gives a *NameError.
func options(texts map[string]string, on model.Target, id string) (model.Options, error) {
	var out model.Options
	for _, name := range slices.Sorted(maps.Keys(texts)) {
		text := name
		if texts[name] != "" {
			text += "=" + texts[name]
		}
		if err := out.Set(on, text); err != nil {
			return out, &NameError{ID: id, What: "its " + err.What, Why: err.Why, Fix: err.Fix}
		}
	}
	return out, nil
}

// function describes a function under a name, and reserves the names of its stubs in scope. outer is the actor of a
// method.
func (g *goModel) function(
	scope *Scope, f *schemav1.Function, name, outer string, on model.Target,
) (*model.Function, error) {
	out := &model.Function{Name: GoName(name), Doc: f.GetDoc()}
	for _, suffix := range []string{"Remote", "Refs"} {
		stub := out.Name
		if stub != "" { // The suffix alone would be a valid name.
			stub += suffix
		}
		if err := scope.Take(stub, f.GetName(), f.GetId()); err != nil {
			return nil, err
		}
	}
	if on != 0 {
		var err error
		if out.Options, err = options(f.GetOptions(), on, f.GetId()); err != nil {
			return nil, err
		}
	}
	sig := model.Signature{Stream: f.GetStream()}
	var named []model.Param
	for _, p := range f.GetParameters() {
		param := model.Param{Name: GoParam(p.GetName()), Type: g.typ(p.GetType())}
		if p.GetKeyword() || p.GetOptional() && g.schema.GetLanguage() == schemav1.Language_LANGUAGE_PYTHON {
			param.Wire = p.GetName()
		}
		switch {
		case p.GetVariadic():
			param.Type, param.Wire, param.Spread = &model.Type{Kind: model.Slice, Elem: param.Type}, "", true
			sig.Params = append(sig.Params, param)
		case p.GetOptional():
			param.Name, param.Doc = GoName(p.GetName()), defaultOf(p)
			if g.cannotBeNil(param.Type) { // nil means that the argument is not given
				param.Type = &model.Type{Kind: model.Pointer, Elem: param.Type}
			}
			sig.Optional = append(sig.Optional, param)
		case p.GetKeyword():
			named = append(named, param)
		default:
			sig.Params = append(sig.Params, param)
		}
	}
	sig.Params = append(sig.Params, named...)
	if len(sig.Optional) > 0 {
		sig.OptionalName = outer + out.Name + "Arguments"
		if err := g.scope.Take(sig.OptionalName, "the optional arguments of "+f.GetName(), f.GetId()); err != nil {
			return nil, err
		}
	}
	for _, r := range f.GetResults() {
		sig.Results = append(sig.Results, model.Param{Name: GoParam(r.GetName()), Type: g.typ(r.GetType())})
	}
	out.Signature = sig
	out.Instances = []model.Instance{{ID: g.id(f.GetId()), Signature: sig}}
	return out, nil
}

// defaultOf describes the default of an optional argument.
func defaultOf(p *schemav1.Parameter) string {
	if text := p.GetDefault(); text != "" && text != "null" {
		return "The default is " + text + "."
	}
	return ""
}

// words are the predeclared Go types, by kind and width.
var words = map[schemav1.Type_Kind]map[uint32]model.Kind{
	schemav1.Type_KIND_ANY:     {0: model.Any},
	schemav1.Type_KIND_NIL:     {0: model.Any},
	schemav1.Type_KIND_UNION:   {0: model.Any},
	schemav1.Type_KIND_MESSAGE: {0: model.Any},
	schemav1.Type_KIND_BOOL:    {0: model.Bool},
	schemav1.Type_KIND_STRING:  {0: model.String},
	schemav1.Type_KIND_ERROR:   {0: model.Error},
	schemav1.Type_KIND_INT:     {8: model.Int8, 16: model.Int16, 32: model.Int32, 64: model.Int},
	schemav1.Type_KIND_UINT:    {8: model.Uint8, 16: model.Uint16, 32: model.Uint32, 64: model.Uint64},
	schemav1.Type_KIND_FLOAT:   {16: model.Float32, 32: model.Float32, 64: model.Float64},
	schemav1.Type_KIND_COMPLEX: {64: model.Complex64, 128: model.Complex128},
}

// importedType returns a type that another package declares.
func importedType(path, name string) *model.Type {
	return &model.Type{
		Kind: model.Named, Name: model.Name{Path: path, Package: path[strings.LastIndexByte(path, '/')+1:], Name: name},
	}
}

// typ returns the Go type of values of a type.
func (g *goModel) typ(t *schemav1.Type) *model.Type {
	if k, ok := words[t.GetKind()][t.GetBits()]; ok {
		return &model.Type{Kind: k}
	}
	element := func() *model.Type { return g.typ(t.GetElement()) }
	switch t.GetKind() {
	case schemav1.Type_KIND_INT, schemav1.Type_KIND_UINT:
		return &model.Type{Kind: model.Pointer, Elem: importedType("math/big", "Int")}
	case schemav1.Type_KIND_BYTES:
		return &model.Type{Kind: model.Slice, Elem: &model.Type{Kind: model.Uint8, Name: model.Name{Name: "byte"}}}
	case schemav1.Type_KIND_TIME:
		return importedType("time", "Time")
	case schemav1.Type_KIND_DURATION:
		return importedType("time", "Duration")
	case schemav1.Type_KIND_LIST:
		return &model.Type{Kind: model.Slice, Elem: element()}
	case schemav1.Type_KIND_TUPLE:
		return g.tuple(t)
	case schemav1.Type_KIND_MAP:
		return &model.Type{Kind: model.Map, Key: g.typ(t.GetKey()), Elem: element()}
	case schemav1.Type_KIND_OPTIONAL:
		if e := element(); !g.cannotBeNil(e) {
			return e // This type can already be nil.
		}
		return &model.Type{Kind: model.Pointer, Elem: element()}
	case schemav1.Type_KIND_TENSOR:
		if t.GetRank() == 1 && t.GetElement() != nil && t.GetElement().GetBits() != 16 {
			return &model.Type{Kind: model.Slice, Elem: element()}
		}
		return importedType(runtimePath, "Tensor")
	case schemav1.Type_KIND_REF:
		return &model.Type{
			Kind: model.Ref, Name: model.Name{Path: runtimePath, Package: "mobula", Name: "Ref"}, Elem: element(),
		}
	case schemav1.Type_KIND_HANDLE:
		if name := g.actors[t.GetId()]; name != "" {
			return &model.Type{Kind: model.Handle, Name: model.Name{Name: name + "Handle"}}
		}
		return &model.Type{Kind: model.Handle, Name: model.Name{Path: runtimePath, Package: "mobula", Name: "Handle"}}
	case schemav1.Type_KIND_DECLARED:
		return &model.Type{Kind: model.Named, Name: model.Name{Name: GoName(g.definitions[t.GetId()].GetName())}}
	default:
		return &model.Type{Kind: model.Any}
	}
}

// tuple returns an array type if all elements have the same type, and []any otherwise.
func (g *goModel) tuple(t *schemav1.Type) *model.Type {
	var first *model.Type
	for _, e := range t.GetElements() {
		one := g.typ(e)
		if first != nil && first.ID() != one.ID() {
			return &model.Type{Kind: model.Slice, Elem: &model.Type{Kind: model.Any}}
		}
		first = one
	}
	if first == nil {
		first = &model.Type{Kind: model.Any}
	}
	return &model.Type{Kind: model.Array, Elem: first, Len: int64(len(t.GetElements()))}
}

// definition describes a type that the schema declares.
func (g *goModel) definition(d *schemav1.Definition) (*model.Definition, error) {
	name := GoName(d.GetName())
	out := &model.Definition{
		Type: &model.Type{Kind: model.Named, Name: model.Name{Name: name}}, Doc: d.GetDoc(), Local: true, Whole: true,
	}
	switch d.GetForm() {
	case schemav1.Definition_FORM_STRUCTURE, schemav1.Definition_FORM_ERROR:
		out.Form = model.Structure
		fields := Scope{Language: "Go"}
		for _, f := range d.GetFields() {
			source := GoName(f.GetName())
			if err := fields.Take(source, fmt.Sprintf("field %s of %s", f.GetName(), d.GetName()),
				d.GetId()); err != nil {
				return nil, err
			}
			t := g.typ(f.GetType())
			// nil means that the field is not given, because the zero value is a valid value
			if f.GetOptional() && g.cannotBeNil(t) {
				t = &model.Type{Kind: model.Pointer, Elem: t}
			}
			tag := fmt.Sprintf("mobula:%q", f.GetName())
			if f.GetOptional() {
				// An empty list is a value, and must not become the default.
				tag = fmt.Sprintf("mobula:%q", f.GetName()+",omitzero")
			}
			out.Fields = append(out.Fields, model.Field{
				Name: f.GetName(), Source: source, Type: t, Tag: tag, Doc: f.GetDoc(), OmitEmpty: f.GetOptional(),
			})
		}
	case schemav1.Definition_FORM_ENUM:
		out.Underlying = g.typ(d.GetType())
		for _, v := range d.GetValues() {
			k := model.Constant{
				Name: name + GoName(Member(d, v.GetName())), Doc: v.GetDoc(), Number: v.GetNumber(), Text: v.GetText(),
			}
			if err := g.scope.Take(k.Name, fmt.Sprintf("%s of %s", v.GetName(), d.GetName()), d.GetId()); err != nil {
				return nil, err
			}
			out.Constants = append(out.Constants, k)
		}
	case schemav1.Definition_FORM_UNION:
		g.union(d, out)
	case schemav1.Definition_FORM_TEXT:
		out.Underlying = &model.Type{Kind: model.String}
	case schemav1.Definition_FORM_BINARY:
		out.Underlying = g.typ(&schemav1.Type{Kind: schemav1.Type_KIND_BYTES})
	default:
		out.Underlying = g.typ(d.GetType())
	}
	return out, nil
}

// cannotBeNil reports whether a type has no nil value.
func (g *goModel) cannotBeNil(t *model.Type) bool {
	return !g.unions[t.ID()] &&
		!slices.Contains([]model.Kind{model.Slice, model.Map, model.Any, model.Pointer, model.Error}, t.Kind)
}
