package pygen

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mobula-dev/mobula/codegen/schema"
	schemav1 "github.com/mobula-dev/mobula/gen/mobula/schema/v1"
)

// tag is a field of a class that always has the same value, by which a union recognizes the class.
type tag struct {
	field *schemav1.Field
	// literal is the value as Python writes it.
	literal string
}

// tagsOf returns the tags of a structure, one for each discriminator of the unions that have it as a case.
func (f *file) tagsOf(d *schemav1.Definition) ([]tag, error) {
	var tags []tag
	for _, union := range f.schema.GetDefinitions() {
		for _, c := range union.GetFields() {
			if union.GetForm() != schemav1.Definition_FORM_UNION || c.GetType().GetId() != d.GetId() {
				continue
			}
			// True, False or a number.
			t := tag{&schemav1.Field{Name: union.GetDiscriminator()}, schema.Pascal(c.GetName())}
			switch union.GetType().GetKind() {
			case schemav1.Type_KIND_STRING:
				t.literal = quote(c.GetName())
			case schemav1.Type_KIND_INT:
				t.literal = c.GetName()
			default:
			}
			if i := slices.IndexFunc(tags, func(had tag) bool {
				return had.field.GetName() == t.field.GetName()
			}); i < 0 {
				tags = append(tags, t)
			} else if tags[i].literal != t.literal {
				return nil, &schema.NameError{
					ID: d.GetId(),
					What: fmt.Sprintf("%s has the tags %s and %s", d.GetName(),
						tags[i].literal, t.literal),
					Why: "a class of Python has one tag in all unions",
					Fix: "declare another type for one of the cases",
				}
			}
		}
	}
	return tags, nil
}

// withTags returns a structure whose first fields are its tags, and the value of each such field.
func (f *file) withTags(d *schemav1.Definition) (*schemav1.Definition, map[*schemav1.Field]string, error) {
	tags, err := f.tagsOf(d)
	out := &schemav1.Definition{Id: d.GetId(), Name: d.GetName(), Doc: d.GetDoc(), Form: d.GetForm()}
	literals := map[*schemav1.Field]string{}
	for _, t := range tags {
		out.Fields, literals[t.field] = append(out.Fields, t.field), t.literal
	}
	for _, field := range d.GetFields() {
		if !slices.ContainsFunc(tags, func(t tag) bool { return t.field.GetName() == field.GetName() }) {
			out.Fields = append(out.Fields, field)
		}
	}
	return out, literals, err
}

// literal returns the type that has only one value. A class of the module may itself be called Literal.
func (f *file) literal(value string) string {
	for _, name := range f.names {
		if name == "Literal" {
			f.use("typing", "Literal as _Literal")
			return "_Literal[" + value + "]"
		}
	}
	return f.use("typing", "Literal") + "[" + value + "]"
}

// union writes the alias of a discriminated union. Its classes must have been declared.
func (f *file) union(d *schemav1.Definition) {
	var classes []string
	for _, c := range d.GetFields() {
		classes = append(classes, f.names[c.GetType().GetId()])
	}
	head, all := f.names[d.GetId()]+": "+f.use("typing", "TypeAlias")+" = ", strings.Join(classes, " | ")
	switch {
	case width(head+all) <= lineMax:
		f.p("%s%s", head, all)
	case width("    "+all) <= lineMax:
		f.p("%s(\n    %s\n)", head, all)
	default:
		f.p("%s(\n    %s\n)", head, strings.Join(classes, "\n    | "))
	}
	f.doc("", d.GetDoc())
}
