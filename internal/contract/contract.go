// Package contract compares the signature that callers expect with the function's actual signature. Both sides may have
// changed since they were generated or built. The package reports whether calls still work, and lists the differences.
// Adding a function is compatible, and so is adding an optional field or parameter.
//
// A contract is text, with a line for each function and each declared type:
//
//	Ship(order Order, note text?) Order
//	Order{Cents int, Items [Item], Parent Order?, Placed time}
//	Item{Name text}
//
// As text, it can be embedded in generated code and sent with a call. The simple types are nil, bool, int, float,
// complex, text, bytes, time, duration, error, message and any. [T] is a list or an array, {K: V} is a map, (A, B) is a
// tuple, and <A|B> is a union. *T is a ref, @ is an actor, and T? may be nil or missing. The parameter ...xs stands for
// any number of arguments, and limit= can be passed only by name. The result ...T is a stream.
//
// A discriminated union is written like a structure, with a field for each case: Shape{kind=circle Circle, kind=square
// Square}.
package contract

import (
	"slices"
	"strings"
)

// Marks of parameters and results.
const anyNumber, byName = "...", "="

// Kind is the kind of a type.
type Kind byte

// The kinds. A comment says which fields of Type they use.
const (
	Any       Kind = iota + 1
	Nil            //
	Bool           //
	Int            //
	Float          //
	Complex        //
	Text           //
	Bytes          //
	Time           //
	Duration       //
	Error          //
	Message        //
	Actor          //
	List           // Elems has the element type
	Tuple          // Elems
	Map            // Elems has the key and the value
	Union          // Elems
	Ref            // Elems has the type of the value
	Structure      // Fields
)

// words are the names of the kinds that contain no other type.
var words = [...]string{
	Any:      "any",
	Nil:      "nil",
	Bool:     "bool",
	Int:      "int",
	Float:    "float",
	Complex:  "complex",
	Text:     "text",
	Bytes:    "bytes",
	Time:     "time",
	Duration: "duration",
	Error:    "error",
	Message:  "message",
	Actor:    "@",
}

// Type describes the properties of a type that affect calls between programs.
type Type struct {
	Kind Kind
	// Name is the name of a declared type. It is empty for other types.
	Name   string
	Elems  []*Type
	Fields []Field
	// Optional is true if the value may be nil.
	Optional bool
}

// Field is a field of a structure, or a parameter.
type Field struct {
	Name string
	Type *Type
	// Optional is true if it may be missing.
	Optional bool
}

// Func is a function.
type Func struct {
	Params  []Field
	Results []*Type
	// Stream is true if it yields values of its result's type.
	Stream bool

	noZeros  bool // a missing part of an argument is an error, and does not become a zero value
	keywords bool // optional arguments are passed by name
}

// String returns the parameters and results in the syntax of a contract, followed by a line for each declared type that
// they mention.
func (f *Func) String() string {
	var b strings.Builder
	writeFields(&b, "(", f.Params, ")", nil)
	for _, r := range f.Results {
		b.WriteString(" ")
		if f.Stream {
			b.WriteString(anyNumber)
		}
		b.WriteString(r.String())
	}
	seen := map[*Type]bool{}
	var declare func(t *Type)
	declare = func(t *Type) {
		if seen[t] {
			return
		}
		seen[t] = true
		if t.Kind == Structure && t.Name != "" {
			writeFields(&b, "\n"+t.Name+"{", t.Fields, "}", nil)
		}
		for _, field := range t.Fields {
			declare(field.Type)
		}
		for _, e := range t.Elems {
			declare(e)
		}
	}
	declare(&Type{Fields: f.Params, Elems: f.Results})
	return b.String()
}

// OrNil returns a type whose values may also be nil.
func OrNil(t *Type) *Type {
	if t.Optional {
		return t
	}
	return &Type{Kind: Union, Elems: []*Type{t}, Optional: true} // t is not copied, because it may still be incomplete.
}

// bare returns the non-optional form of a type, and reports whether the type was optional.
func (t *Type) bare() (*Type, bool) {
	optional := t.Optional
	// A pointer may point to its own type.
	for depth := 0; t.Kind == Union && len(t.Elems) == 1 && depth < depthMax; depth++ {
		t = t.Elems[0]
		optional = optional || t.Optional
	}
	return t, optional
}

// String returns the type as contracts write it.
func (t *Type) String() string {
	var b strings.Builder
	t.write(&b, nil)
	return b.String()
}

// write writes a nested type. If an unnamed type contains itself, the inner occurrence is written as any.
func (t *Type) write(b *strings.Builder, around []*Type) {
	if slices.Contains(around, t) {
		b.WriteString(words[Any])
		return
	}
	around = append(around, t)
	t, optional := t.bare()
	list := func(open, between, end string) {
		b.WriteString(open)
		for i, e := range t.Elems {
			if i > 0 {
				b.WriteString(between)
			}
			e.write(b, around)
		}
		b.WriteString(end)
	}
	switch {
	case t.Name != "":
		b.WriteString(t.Name)
	case int(t.Kind) < len(words):
		b.WriteString(words[t.Kind])
	case t.Kind == List:
		list("[", "", "]")
	case t.Kind == Tuple:
		list("(", ", ", ")")
	case t.Kind == Map:
		list("{", ": ", "}")
	case t.Kind == Union:
		list("<", "|", ">")
	case t.Kind == Ref:
		list("*", "", "")
	default:
		writeFields(b, "{", t.Fields, "}", around)
	}
	if optional {
		b.WriteString("?")
	}
}

func writeFields(b *strings.Builder, open string, fields []Field, end string, around []*Type) {
	b.WriteString(open)
	for i, f := range fields {
		if i > 0 {
			b.WriteString(", ")
		}
		b.WriteString(f.Name + " ")
		f.Type.write(b, around)
		if f.Optional && !f.Type.Optional {
			b.WriteString("?")
		}
	}
	b.WriteString(end)
}
