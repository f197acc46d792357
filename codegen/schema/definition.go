package schema

import (
	"maps"
	"slices"
	"strings"

	"github.com/mobula-dev/mobula/codegen/model"
	schemav1 "github.com/mobula-dev/mobula/gen/mobula/schema/v1"
)

// definitions describes the needed declared types, including those that other definitions refer to.
func (c *converter) definitions() []*schemav1.Definition {
	done := map[string]*schemav1.Definition{}
	for len(done) < len(c.needed) {
		for _, id := range slices.Sorted(maps.Keys(c.needed)) {
			if done[id] == nil {
				done[id] = c.definition(id)
			}
		}
	}
	return slices.Collect(maps.Values(done))
}

// definition describes one declared type.
func (c *converter) definition(id string) *schemav1.Definition {
	d := c.types[id]
	out := &schemav1.Definition{Id: id, Name: nameOf(d.Type, nil), Doc: clean(d.Doc)}
	switch d.Form {
	case model.Structure:
		out.Form, out.Fields = schemav1.Definition_FORM_STRUCTURE, c.fields(d.Fields)
	case model.Text:
		out.Form = schemav1.Definition_FORM_TEXT
	case model.Binary:
		out.Form = schemav1.Definition_FORM_BINARY
	case model.Encoded:
		out.Form, out.Type = schemav1.Definition_FORM_PLAIN, c.held(d.Underlying)
	case model.Discriminated:
		c.union(d, out)
	default:
		out.Form, out.Type = schemav1.Definition_FORM_PLAIN, c.typ(d.Underlying)
		if isEnum(d) {
			out.Form, out.Values = schemav1.Definition_FORM_ENUM, values(d)
		}
	}
	return out
}

// isEnum reports whether a type's constants enumerate its values. That needs at least two constants, which are strings
// or consecutive integers. Other constants are taken to be flags, or units such as KiB.
func isEnum(d *model.Definition) bool {
	if len(d.Constants) < 2 {
		return false
	}
	if d.Underlying.Target().Kind == model.String {
		return true
	}
	var all []int64
	for _, c := range d.Constants {
		all = append(all, c.Number)
	}
	slices.Sort(all)
	all = slices.Compact(all)
	return len(all) > 1 && all[len(all)-1]-all[0] == int64(len(all)-1)
}

// values describes the constants of an enum. If several constants have the same value, it keeps the first.
func values(d *model.Definition) []*schemav1.EnumValue {
	isText := d.Underlying.Target().Kind == model.String
	seen := map[model.Constant]bool{}
	var out []*schemav1.EnumValue
	for _, k := range d.Constants {
		value := model.Constant{Number: k.Number, Text: k.Text}
		if seen[value] {
			continue
		}
		seen[value] = true
		v := &schemav1.EnumValue{Name: k.Name, Doc: clean(k.Doc), Value: &schemav1.EnumValue_Number{Number: k.Number}}
		if isText {
			v.Value = &schemav1.EnumValue_Text{Text: k.Text}
		}
		out = append(out, v)
	}
	return out
}

// nameOf returns the name of a type in generated code: its source name, followed by the names of its type arguments. If
// prefix is not nil, it gives the text before each declared name.
func nameOf(t *model.Type, prefix func(model.Name) string) string {
	t = t.Target()
	var b strings.Builder
	if prefix != nil {
		b.WriteString(prefix(t.Name))
	}
	switch {
	case t.Name.Name != "":
		b.WriteString(exported(t.Name.Name))
	case t.Kind.Word() != "":
		b.WriteString(exported(t.Kind.Word()))
	case t.Kind == model.Map:
		b.WriteString(nameOf(t.Key, prefix) + nameOf(t.Elem, prefix) + "Map")
	case t.Kind == model.Slice, t.Kind == model.Array:
		b.WriteString(nameOf(t.Elem, prefix) + "List")
	case t.Elem != nil:
		b.WriteString(nameOf(t.Elem, prefix))
	default:
		b.WriteString("Structure")
	}
	for _, a := range t.Args {
		b.WriteString(nameOf(a, prefix))
	}
	return b.String()
}

// exported returns the name with its first letter in upper case.
func exported(name string) string { return strings.ToUpper(name[:1]) + name[1:] }
