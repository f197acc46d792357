package tsgen

import (
	"strings"

	"github.com/mobula-dev/mobula/codegen/schema"
	schemav1 "github.com/mobula-dev/mobula/gen/mobula/schema/v1"
)

// union writes a discriminated union and its shape.
func (f *file) union(d *schemav1.Definition) {
	name, discriminator := f.names[d.GetId()], schema.Camel(d.GetDiscriminator())
	var members []string
	for _, c := range d.GetFields() {
		tag := c.GetName()
		if d.GetType().GetKind() == schemav1.Type_KIND_STRING {
			tag = quote(tag)
		}
		member := "{ readonly " + key(discriminator) + ": " + tag + " }"
		// The type of an empty structure allows no property.
		if id := c.GetType().GetId(); len(f.types[id].GetFields()) > 0 {
			if member = f.names[id] + " & " + member; len(d.GetFields()) > 1 {
				member = "(" + member + ")"
			}
		}
		members = append(members, member)
	}
	f.doc("", d.GetDoc())
	if line := "export type " + name + " = " + strings.Join(members, " | ") + ";"; width(line) <= lineMax ||
		len(members) == 1 {
		f.p("%s", line)
	} else {
		f.p("export type %s =\n\t| %s;", name, strings.Join(members, "\n\t| "))
	}
	f.p("\nconst %s: stubs.Shape = stubs.discriminated({", f.shapeName(d.GetId()))
	f.p("\tname: %s,\n\tsent: %s,\n\tcases: {", quote(discriminator), quote(d.GetDiscriminator()))
	for _, c := range d.GetFields() {
		f.p("\t\t%s: () => %s,", key(c.GetName()), f.shapeName(c.GetType().GetId()))
	}
	f.p("\t},\n});")
}

// key returns a text as the key of a property.
func key(text string) string {
	if schema.IsIdentifier(text) {
		return text
	}
	return quote(text)
}
