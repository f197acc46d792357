package schema

import (
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/mobula-dev/mobula/codegen/model"
	schemav1 "github.com/mobula-dev/mobula/gen/mobula/schema/v1"
)

// distinguish gives different names to the definitions that share one, because a user cannot rename the types of
// another module. Such a name first gets its package's name as a prefix, and then as many elements of the import path
// as it needs: V1Status, CoreV1Status. The types of the package m keep their names.
func distinguish(s *schemav1.Schema, m *model.Package) {
	count := map[string]int{}
	for _, d := range s.GetDefinitions() {
		count[d.GetName()]++
	}
	for _, d := range s.GetDefinitions() {
		if t := m.Types[d.GetId()]; count[d.GetName()] > 1 && t != nil && t.Type.Name.Path != m.Path &&
			t.Type.Name.Package != "" {
			d.Name = exported(t.Type.Name.Package) + d.GetName()
		}
	}
	// A definition whose name is unique now keeps it, even if a longer name of another definition collides with it.
	shared := slices.DeleteFunc(sharing(s, s.GetDefinitions()), func(d *schemav1.Definition) bool {
		t := m.Types[d.GetId()]
		return t == nil || d.GetForm() == schemav1.Definition_FORM_ERROR ||
			t.Type.Name.Path == m.Path && len(t.Type.Args) == 0
	})
	for elements := 1; elements <= pathElementsMax && len(shared) > 0; elements++ {
		for _, d := range shared {
			d.Name = nameOf(m.Types[d.GetId()].Type, func(n model.Name) string {
				if n.Path == m.Path {
					return ""
				}
				return pathPrefix(n.Path, elements)
			})
		}
		shared = sharing(s, shared)
	}
	for _, d := range shared { // Their paths do not tell them apart, as with List[T] and List[*T].
		for i, base := 2, d.GetName(); len(sharing(s, []*schemav1.Definition{d})) > 0; i++ {
			d.Name = base + strconv.Itoa(i)
		}
	}
}

// pathElementsMax is the largest number of elements of an import path that a name gets.
const pathElementsMax = 8

// sharing returns the definitions among some whose name in generated code is also the name of another definition or of
// an actor.
func sharing(s *schemav1.Schema, some []*schemav1.Definition) []*schemav1.Definition {
	generated := func(d *schemav1.Definition) string {
		if d.GetForm() == schemav1.Definition_FORM_ERROR {
			return ErrorName(d.GetName())
		}
		return Pascal(d.GetName())
	}
	count := map[string]int{}
	for _, d := range s.GetDefinitions() {
		count[generated(d)]++
	}
	for _, a := range s.GetActors() {
		count[Pascal(a.GetName())]++
	}
	return slices.DeleteFunc(slices.Clone(some), func(d *schemav1.Definition) bool { return count[generated(d)] < 2 })
}

// pathPrefix converts the last elements of an import path to the start of an identifier.
func pathPrefix(path string, elements int) string {
	parts := strings.Split(path, "/")
	last := strings.Join(parts[max(0, len(parts)-elements):], "/")
	words := strings.FieldsFunc(last, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
	return Pascal(strings.TrimLeftFunc(strings.Join(words, "_"), unicode.IsDigit))
}
