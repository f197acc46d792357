package schema

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/mobula-dev/mobula/codegen/model"
	schemav1 "github.com/mobula-dev/mobula/gen/mobula/schema/v1"
)

// tagKinds are the kinds that the tags of a union can have.
var tagKinds = map[schemav1.Type_Kind]model.Kind{
	schemav1.Type_KIND_STRING: model.String, schemav1.Type_KIND_INT: model.Int64, schemav1.Type_KIND_BOOL: model.Bool,
}

// union fills the definition of a discriminated union.
func (c *converter) union(d *model.Definition, out *schemav1.Definition) {
	out.Form, out.Discriminator, out.Type = schemav1.Definition_FORM_UNION, d.Discriminator,
		c.typ(&model.Type{Kind: d.TagKind})
	for _, one := range d.Cases {
		t := c.typ(one.Type.Indirect())
		if one.Boxed {
			t = &schemav1.Type{
				Kind: schemav1.Type_KIND_STRUCTURE, Fields: []*schemav1.Field{{Name: model.BoxField, Type: t}},
			}
		}
		out.Fields = append(out.Fields, &schemav1.Field{Name: one.Tag, Type: t})
	}
}

// union checks the definition of a discriminated union.
func (c *check) union(d *schemav1.Definition) error {
	kind := tagKinds[d.GetType().GetKind()]
	if d.GetDiscriminator() == "" || len(d.GetFields()) == 0 || kind == 0 {
		return c.errorf(
			"a union needs a discriminator, cases, and a type of tags that is a string, an integer or a bool",
		)
	}
	if err := c.fields(d.GetFields(), 0); err != nil {
		return err
	}
	seen := map[string]bool{}
	for _, f := range d.GetFields() {
		tag, t := f.GetName(), f.GetType()
		if n, err := strconv.ParseInt(tag, 10, 64); kind == model.Int64 && (err != nil || fmt.Sprint(n) != tag) ||
			kind == model.Bool && tag != "true" && tag != "false" {
			return c.errorf("the tag %q does not have the type of the union's tags", tag)
		}
		if t.GetKind() != schemav1.Type_KIND_STRUCTURE &&
			(t.GetKind() != schemav1.Type_KIND_DECLARED || !c.structures[t.GetId()] || seen[t.GetId()]) {
			return c.errorf("the case %s is not a structure, or another case has the same structure", tag)
		}
		seen[t.GetId()] = true
	}
	return nil
}

// union fills the Go definition of a discriminated union.
func (g *goModel) union(d *schemav1.Definition, out *model.Definition) {
	out.Form, out.Interface, out.Discriminator, out.TagKind = model.Discriminated, true, d.GetDiscriminator(),
		tagKinds[d.GetType().GetKind()]
	for _, f := range d.GetFields() {
		out.Cases = append(out.Cases, model.Case{Tag: f.GetName(), Type: g.typ(f.GetType())})
	}
}

// union reads a value of a discriminated union from JSON.
func (r reader) union(d *schemav1.Definition, v any, at string) (any, error) {
	object, _ := v.(map[string]any)
	rest := map[string]any{}
	var tag any
	for name, value := range object {
		if Snake(name) == Snake(d.GetDiscriminator()) {
			tag = value
		} else {
			rest[name] = value
		}
	}
	var tags []string
	for _, f := range d.GetFields() {
		if tags = append(tags, f.GetName()); tag == nil || fmt.Sprint(tag) != f.GetName() {
			continue
		}
		fields := f.GetType().GetFields()
		if declared := r.types[f.GetType().GetId()]; declared != nil {
			fields = declared.GetFields()
		}
		rest[d.GetDiscriminator()] = tag
		return r.fields(append([]*schemav1.Field{{Name: d.GetDiscriminator(), Type: d.GetType()}}, fields...), rest, at)
	}
	return nil, fmt.Errorf("%s must be an object whose field %s is one of %q", at, d.GetDiscriminator(), tags)
}

// dropDiscriminators removes the discriminator from each structure that is used only as a case, because the union
// supplies it. It also removes the enums that only those fields have used.
func dropDiscriminators(s *schemav1.Schema) {
	uses := countUses(s)
	asCase := map[[2]string]int{} // by the id of a structure and a discriminator
	for _, d := range s.GetDefinitions() {
		if d.GetForm() == schemav1.Definition_FORM_UNION {
			for _, f := range d.GetFields() {
				asCase[[2]string{f.GetType().GetId(), d.GetDiscriminator()}]++
			}
		}
	}
	unused := map[string]bool{}
	for _, d := range s.GetDefinitions() {
		d.Fields = slices.DeleteFunc(d.GetFields(), func(f *schemav1.Field) bool {
			if n := asCase[[2]string{d.GetId(), f.GetName()}]; n == 0 || n < uses[d.GetId()] {
				return false
			}
			if id := f.GetType().GetId(); f.GetType().GetKind() == schemav1.Type_KIND_DECLARED {
				uses[id]--
				unused[id] = uses[id] == 0
			}
			return true
		})
	}
	s.Definitions = slices.DeleteFunc(s.GetDefinitions(),
		func(d *schemav1.Definition) bool { return unused[d.GetId()] })
}

// countUses returns how often a schema without anonymous structures mentions each declared type.
func countUses(s *schemav1.Schema) map[string]int {
	uses := map[string]int{}
	var visit func(t *schemav1.Type)
	visit = func(t *schemav1.Type) {
		if t == nil {
			return
		}
		if t.GetKind() == schemav1.Type_KIND_DECLARED {
			uses[t.GetId()]++
		}
		for _, part := range append([]*schemav1.Type{t.GetKey(), t.GetElement()}, t.GetElements()...) {
			visit(part)
		}
	}
	for _, d := range s.GetDefinitions() {
		visit(d.GetType())
		for _, f := range d.GetFields() {
			visit(f.GetType())
		}
	}
	functions := slices.Clone(s.GetFunctions())
	for _, a := range s.GetActors() {
		functions = slices.Concat(functions, a.GetConstructors(), a.GetMethods())
	}
	for _, f := range functions {
		for _, p := range slices.Concat(f.GetParameters(), f.GetResults()) {
			visit(p.GetType())
		}
	}
	return uses
}
