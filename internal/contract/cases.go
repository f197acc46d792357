package contract

import (
	"net/url"
	"slices"
	"strings"
)

// CaseName returns the name of the field that stands for a case of a discriminated union. Its parts are escaped as in
// the query of a URL.
func CaseName(discriminator, tag string) string {
	return url.QueryEscape(discriminator) + "=" + url.QueryEscape(tag)
}

// discriminator returns the name of the field that has the tag of a discriminated union. It returns "" for any other
// type.
func (t *Type) discriminator() string {
	if len(t.Fields) == 0 {
		return ""
	}
	name, _, found := strings.Cut(t.Fields[0].Name, "=")
	if !found {
		return ""
	}
	return name
}

// cases checks two discriminated unions: the reader must have each case of the sender.
func (c *comparison) cases(from, to *Type, at string, swapped bool) {
	discriminator, _ := url.QueryUnescape(from.discriminator()) // A malformed name matches no field.
	for _, f := range from.Fields {
		i := slices.IndexFunc(to.Fields, func(t Field) bool { return t.Name == f.Name })
		switch {
		case i >= 0:
			c.fits(f.Type.without(discriminator), to.Fields[i].Type.without(discriminator), at+"("+f.Name+")", swapped)
		case swapped:
			c.add(at + " may have the case " + f.Name + " now")
		default:
			c.add(at + " no longer has the case " + f.Name)
		}
	}
}

// without returns a copy of a structure that lacks a field.
func (t *Type) without(field string) *Type {
	out := *t
	out.Fields = nil
	for _, f := range t.Fields {
		if f.Name != field {
			out.Fields = append(out.Fields, f)
		}
	}
	return &out
}
