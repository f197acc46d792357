package model

import (
	"strconv"
	"strings"
)

// Kind is the kind of a type.
type Kind uint8

// The kinds of types. The comment says which other fields of Type they use.
const (
	Bool Kind = iota + 1
	Int
	Int8
	Int16
	Int32
	Int64
	Uint
	Uint8
	Uint16
	Uint32
	Uint64
	Float32
	Float64
	Complex64
	Complex128
	String
	Any       // any plain value, its type known only when it is sent
	Error     // an error, as its text
	Slice     // Elem
	Array     // Elem, Len
	Map       // Key, Elem
	Pointer   // Elem; the value may be nil
	Struct    // Fields; an anonymous structure
	Named     // Name, Args; described by its Definition
	Alias     // Name, Args; another name of Elem
	Ref       // Name, Elem; a future of Elem
	Handle    // Name; a handle of an actor
	Parameter // Name; a type parameter
	Union     // Terms; an inline constraint
)

// basicNames maps the kinds of predeclared types to their Go names.
var basicNames = map[Kind]string{
	Bool: "bool", Int: "int", Int8: "int8", Int16: "int16", Int32: "int32", Int64: "int64",
	Uint: "uint", Uint8: "uint8", Uint16: "uint16", Uint32: "uint32", Uint64: "uint64",
	Float32: "float32", Float64: "float64", Complex64: "complex64", Complex128: "complex128",
	String: "string", Any: "any", Error: "error",
}

// Word returns the Go name of a predeclared kind, such as "int". It returns "" for other kinds.
func (k Kind) Word() string { return basicNames[k] }

// Type is a type as it is written. It refers to declared types by name, and Types has their definitions.
type Type struct {
	Kind Kind
	// Name is the declared name. For a basic kind, it is "byte" or "rune" if the source uses that alias.
	Name Name
	// Args are the type arguments of a declared type.
	Args []*Type
	// Key is the key of a map.
	Key *Type
	// Elem is what a list, pointer or ref holds, and what an alias stands for.
	Elem *Type
	// Len is the length of an array.
	Len int64
	// Fields are the fields of an anonymous structure.
	Fields []Field
	// Whole is as in Definition, for a structure without a name.
	Whole bool
	// Terms are the alternatives of a union.
	Terms []Term
}

// Term is one alternative of a constraint.
type Term struct {
	// Tilde is true if the term also matches types whose underlying type is Type.
	Tilde bool
	Type  *Type
}

// Target returns the type after resolving aliases.
func (t *Type) Target() *Type {
	for t.Kind == Alias {
		t = t.Elem
	}
	return t
}

// ID returns the type as text, with names qualified by import path and with aliases resolved. Identical types have
// equal IDs. The ID of a declared type is its key in Types.
func (t *Type) ID() string {
	var b strings.Builder
	t.write(&b)
	return b.String()
}

// write writes the ID of the type.
func (t *Type) write(b *strings.Builder) {
	switch t.Kind {
	case Slice:
		b.WriteString("[]")
		t.Elem.write(b)
	case Array:
		b.WriteString("[" + strconv.FormatInt(t.Len, 10) + "]")
		t.Elem.write(b)
	case Map:
		b.WriteString("map[")
		t.Key.write(b)
		b.WriteString("]")
		t.Elem.write(b)
	case Pointer:
		b.WriteString("*")
		t.Elem.write(b)
	case Ref:
		b.WriteString("ref[")
		t.Elem.write(b)
		b.WriteString("]")
	case Handle:
		b.WriteString("actor ")
		t.Name.write(b)
	case Struct:
		writeFields(b, t.Fields)
	case Alias:
		t.Elem.write(b)
	case Named:
		t.Name.write(b)
		writeList(b, "[", t.Args, "]")
	case Parameter:
		b.WriteString(t.Name.Name)
	case Union:
		for i, term := range t.Terms {
			if i > 0 {
				b.WriteString("|")
			}
			if term.Tilde {
				b.WriteString("~")
			}
			term.Type.write(b)
		}
	default:
		b.WriteString(t.Kind.Word())
	}
}

func (n Name) write(b *strings.Builder) {
	if n.Path != "" {
		b.WriteString(n.Path + ".")
	}
	b.WriteString(n.Name)
}

// writeList writes the IDs of types between brackets; nothing at all for no types.
func writeList(b *strings.Builder, open string, list []*Type, closing string) {
	for i, t := range list {
		if i == 0 {
			b.WriteString(open)
		} else {
			b.WriteString(",")
		}
		t.write(b)
	}
	if len(list) > 0 {
		b.WriteString(closing)
	}
}

// Walk calls visit for the type and for every type that is written inside it. It does not enter the definitions of
// declared types. If visit returns false, Walk skips that type's children.
func (t *Type) Walk(visit func(*Type) bool) {
	if t == nil || !visit(t) {
		return
	}
	for _, a := range t.Args {
		a.Walk(visit)
	}
	t.Key.Walk(visit)
	t.Elem.Walk(visit)
	for _, f := range t.Fields {
		f.Type.Walk(visit)
	}
	for _, term := range t.Terms {
		term.Type.Walk(visit)
	}
}

// VisibleIn reports whether the package with an import path can refer to the type.
func (t *Type) VisibleIn(path string) bool {
	ok := true
	t.Walk(func(t *Type) bool {
		ok = ok && t.Name.VisibleIn(path)
		// Code uses only the alias's name, so its target need not be accessible.
		if t.Kind == Alias {
			for _, a := range t.Args {
				ok = ok && a.VisibleIn(path)
			}
			return false
		}
		return ok
	})
	return ok
}

// Indirect returns the type that a pointer points to, or else the type itself. It resolves aliases.
func (t *Type) Indirect() *Type {
	if t = t.Target(); t.Kind == Pointer {
		return t.Elem.Target()
	}
	return t
}
