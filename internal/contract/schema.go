package contract

import (
	"fmt"
	"slices"
	"strings"

	schemav1 "github.com/mobula-dev/mobula/gen/mobula/schema/v1"
)

// Of returns the contract of a schema, with its lines sorted. Functions, constructors and methods are named without
// their module. An unnamed structure is written as any.
func Of(s *schemav1.Schema) string {
	w := writer{schema: s, types: map[string]*schemav1.Definition{}, under: map[string]bool{}}
	for _, d := range s.GetDefinitions() {
		w.types[d.GetId()] = d
	}
	for _, f := range callables(s) {
		w.function(f)
	}
	for _, d := range s.GetDefinitions() {
		if d.GetForm() == schemav1.Definition_FORM_STRUCTURE || d.GetForm() == schemav1.Definition_FORM_UNION {
			w.lines = append(w.lines, d.GetName()+w.fields(d))
		}
	}
	slices.Sort(w.lines)
	return strings.Join(w.lines, "\n")
}

// Local returns an identity without its module prefix, as it appears in the source: "Square", "Account.Deposit" or
// "Scale[float64]".
func Local(s *schemav1.Schema, id string) string { return strings.TrimPrefix(id, s.GetModule()+".") }

// Served returns the functions of a schema, with the calling conventions of their language.
func Served(s *schemav1.Schema) (*Set, error) {
	set, err := Parse(Of(s))
	if err != nil {
		return nil, err
	}
	for _, f := range set.Funcs {
		f.noZeros, f.keywords = s.GetLanguage() != schemav1.Language_LANGUAGE_GO,
			s.GetLanguage() == schemav1.Language_LANGUAGE_PYTHON
	}
	// In Python, a value that may be None is not optional for that reason alone.
	if s.GetLanguage() == schemav1.Language_LANGUAGE_PYTHON {
		for _, f := range callables(s) {
			if served := set.Funcs[Local(s, f.GetId())]; served != nil {
				setOptional(served.Params, f.GetParameters())
			}
		}
		for _, d := range s.GetDefinitions() {
			if served := set.types[d.GetName()]; served != nil {
				setOptional(served.Fields, d.GetFields())
			}
		}
	}
	return set, nil
}

// setOptional marks fields or parameters as optional according to their schema. It does nothing if the contract lacks
// some of them.
func setOptional[T interface{ GetOptional() bool }](fields []Field, described []T) {
	if len(fields) == len(described) {
		for i, d := range described {
			fields[i].Optional = d.GetOptional()
		}
	}
}

// callables lists the functions, set-up functions, constructors and methods of a schema.
func callables(s *schemav1.Schema) []*schemav1.Function {
	all := slices.Concat(s.GetFunctions(), s.GetSetups())
	for _, a := range s.GetActors() {
		all = append(append(all, a.GetConstructors()...), a.GetMethods()...)
	}
	return all
}

// writer writes contracts.
type writer struct {
	schema *schemav1.Schema
	types  map[string]*schemav1.Definition
	lines  []string
	// under has the plain types that are being written, to detect recursive types.
	under map[string]bool
}

func (w *writer) function(f *schemav1.Function) {
	var params []string
	for i, p := range f.GetParameters() {
		t := w.typ(p.GetType())
		if p.GetVariadic() && w.schema.GetLanguage() == schemav1.Language_LANGUAGE_GO {
			t = "[" + t + "]"
		}
		if p.GetOptional() {
			t = strings.TrimSuffix(t, "?") + "?"
		}
		name := p.GetName()
		if name == "" {
			name = fmt.Sprintf("arg%d", i+1)
		}
		if p.GetKeyword() {
			name += byName
		} else if p.GetVariadic() && w.schema.GetLanguage() != schemav1.Language_LANGUAGE_GO {
			name = anyNumber + name
		}
		params = append(params, name+" "+t)
	}
	words := []string{Local(w.schema, f.GetId()) + "(" + strings.Join(params, ", ") + ")"}
	for _, r := range f.GetResults() {
		t := w.typ(r.GetType())
		if f.GetStream() {
			t = anyNumber + t
		}
		words = append(words, t)
	}
	w.lines = append(w.lines, strings.Join(words, " "))
}

// fields writes the fields of a structure, or the cases of a union.
func (w *writer) fields(d *schemav1.Definition) string {
	var out []string
	for _, f := range d.GetFields() {
		name := f.GetName()
		if d.GetForm() == schemav1.Definition_FORM_UNION {
			name = CaseName(d.GetDiscriminator(), name)
		} else if strings.ContainsAny(name, " ,(){}=\n") {
			continue // A contract cannot express this name.
		}
		t := w.typ(f.GetType())
		if f.GetOptional() {
			t = strings.TrimSuffix(t, "?") + "?"
		}
		out = append(out, name+" "+t)
	}
	return "{" + strings.Join(out, ", ") + "}"
}

// wordKinds are the kinds that a contract writes as one word.
var wordKinds = map[schemav1.Type_Kind]Kind{
	schemav1.Type_KIND_NIL:      Nil,
	schemav1.Type_KIND_BOOL:     Bool,
	schemav1.Type_KIND_INT:      Int,
	schemav1.Type_KIND_UINT:     Int,
	schemav1.Type_KIND_FLOAT:    Float,
	schemav1.Type_KIND_COMPLEX:  Complex,
	schemav1.Type_KIND_STRING:   Text,
	schemav1.Type_KIND_BYTES:    Bytes,
	schemav1.Type_KIND_TIME:     Time,
	schemav1.Type_KIND_DURATION: Duration,
	schemav1.Type_KIND_ERROR:    Error,
	schemav1.Type_KIND_MESSAGE:  Message,
	schemav1.Type_KIND_HANDLE:   Actor,
}

// typ returns a type as contracts write it.
func (w *writer) typ(t *schemav1.Type) string {
	if k, ok := wordKinds[t.GetKind()]; ok {
		return (&Type{Kind: k}).String()
	}
	switch t.GetKind() {
	case schemav1.Type_KIND_LIST:
		return "[" + w.typ(t.GetElement()) + "]"
	case schemav1.Type_KIND_TENSOR:
		if t.GetElement() == nil || t.GetRank() != 1 {
			return "any"
		}
		return "[" + w.typ(t.GetElement()) + "]"
	case schemav1.Type_KIND_TUPLE:
		return "(" + w.join(t.GetElements(), ", ") + ")"
	case schemav1.Type_KIND_UNION:
		return "<" + w.join(t.GetElements(), "|") + ">"
	case schemav1.Type_KIND_MAP:
		return "{" + w.typ(t.GetKey()) + ": " + w.typ(t.GetElement()) + "}"
	case schemav1.Type_KIND_OPTIONAL:
		return strings.TrimSuffix(w.typ(t.GetElement()), "?") + "?"
	case schemav1.Type_KIND_REF:
		return "*" + w.typ(t.GetElement())
	case schemav1.Type_KIND_DECLARED:
		return w.declared(w.types[t.GetId()])
	default:
		return "any"
	}
}

func (w *writer) join(types []*schemav1.Type, between string) string {
	var out []string
	for _, t := range types {
		out = append(out, w.typ(t))
	}
	return strings.Join(out, between)
}

func (w *writer) declared(d *schemav1.Definition) string {
	switch d.GetForm() {
	case schemav1.Definition_FORM_STRUCTURE, schemav1.Definition_FORM_UNION:
		return d.GetName()
	case schemav1.Definition_FORM_TEXT:
		return "text"
	case schemav1.Definition_FORM_BINARY:
		return "bytes"
	case schemav1.Definition_FORM_ENUM:
		if len(d.GetValues()) == 0 {
			return "any"
		}
		if _, isText := d.GetValues()[0].GetValue().(*schemav1.EnumValue_Text); isText {
			return "text"
		}
		return "int"
	case schemav1.Definition_FORM_PLAIN:
		if w.under[d.GetId()] {
			return "any"
		}
		w.under[d.GetId()] = true
		defer delete(w.under, d.GetId())
		return w.typ(d.GetType())
	default:
		return "any"
	}
}
