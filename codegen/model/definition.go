package model

import (
	"maps"
	"slices"
	"strings"
)

// Form is how values of a declared type are sent.
type Form uint8

// The forms of declared types.
const (
	// Plain values are sent as values of Definition.Underlying.
	Plain Form = iota
	// Structure values are sent as maps whose keys are the names of Definition.Fields.
	Structure
	// Text values are sent as the result of MarshalText, or of MarshalJSON if the type cannot be sent in any other way.
	Text
	// Binary values are sent as the result of MarshalBinary.
	Binary
	// Message values are protobuf messages.
	Message
	// AnyMessage values are protobuf messages of any type.
	AnyMessage
	// Time, Duration, BigInt and Tensor values have dedicated encodings, which docs/internals/values.md describes.
	Time
	Duration
	BigInt
	Tensor
	// Encoded values have a codec, and are sent as values of Definition.Underlying.
	Encoded
	// Discriminated values are interfaces that hold one of Definition.Cases. They are sent as maps with the tag of
	// their case.
	Discriminated
)

// formNames are the words for the forms in schemas.
var formNames = [...]string{
	"plain", "structure", "text", "binary", "message", "any-message", "time", "duration", "bigint",
	"tensor", "encoded", "union",
}

// String returns the word for the form.
func (f Form) String() string { return formNames[f] }

// Definition describes a declared type.
type Definition struct {
	// Type is the declared type as it is referred to, with its type arguments.
	Type *Type
	// Doc is the doc comment. It is set only for types of the main module.
	Doc string
	// Form is how its values are sent.
	Form Form
	// Underlying is the underlying type of a Plain type, or the type that the codec of an Encoded type returns.
	Underlying *Type
	// Fields are the fields of a Structure, in source order.
	Fields []Field
	// Constants are the constants that the module declares for a Plain integer or string type, in source order.
	Constants []Constant
	// Cases are the cases of a Discriminated type, sorted by tag. Discriminator is the name of the field that has the
	// tag, and TagKind is String, Int64 or Bool.
	Cases         []Case
	Discriminator string
	TagKind       Kind
	// Interface is true if an Encoded or Discriminated type is an interface, whose values may be nil.
	Interface bool
	// NeedsRegistration is true if each package that sends the type must tell the runtime its form. Such a type is a
	// sealed interface, or a type that is sent as JSON although its fields could be sent.
	NeedsRegistration bool
	// Whole is true if Fields lists every field of the source, so that generated code can repeat the struct type.
	Whole bool
	// Local is true if the type is declared in the main module, so that edits to the module can change it.
	Local bool
}

// Case is a type that a union may hold.
type Case struct {
	// Tag identifies the case in a value.
	Tag string
	// Type is a declared type, or a pointer to one.
	Type *Type
	// Boxed is true if the value is sent in the field BoxField. Otherwise it is a structure, whose fields are sent
	// beside the tag.
	Boxed bool
}

// BoxField is the name of the field that holds the value of a boxed case.
const BoxField = "value"

// Constant is a declared constant of a type.
type Constant struct {
	// Name is its identifier.
	Name string
	// Doc is its doc comment, or the comment on its line.
	Doc string
	// Number is the value of an integer constant.
	Number int64
	// Text is the value of a string constant.
	Text string
}

// Field is a field of a structure.
type Field struct {
	// Name is its name on the wire.
	Name string
	// Source is its identifier in the source.
	Source string
	// Type is the type of the field.
	Type *Type
	// OmitEmpty is true if an empty value is left out.
	OmitEmpty bool
	// Flat is true if the field is a structure whose fields are sent as fields of the outer structure. Inner lists
	// those fields.
	Flat  bool
	Inner []Field
	// Embedded is true if the source embeds the field, whether or not it is flat.
	Embedded bool
	// Tag is the field's tag in the source, verbatim.
	Tag string
	// Doc is the doc comment. It is set only for fields of the main module.
	Doc string
}

// Wire returns the result of Flat, sorted by name.
func (ts Types) Wire(fields []Field) []Field {
	out := ts.Flat(fields)
	slices.SortStableFunc(out, func(a, b Field) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// Flat returns the fields of a structure in source order. Each flat field is replaced with its inner fields.
func (ts Types) Flat(fields []Field) []Field {
	var out []Field
	for _, f := range fields {
		if !f.Flat {
			out = append(out, f)
			continue
		}
		out = append(out, ts.Flat(f.Inner)...)
	}
	return out
}

// writeFields writes fields for an ID.
func writeFields(b *strings.Builder, fields []Field) {
	b.WriteString("{")
	for i, f := range fields {
		if i > 0 {
			b.WriteString(";")
		}
		if f.Flat {
			b.WriteString("+")
		}
		b.WriteString(f.Name)
		if f.OmitEmpty {
			b.WriteString("?")
		}
		b.WriteString(" ")
		f.Type.write(b)
	}
	b.WriteString("}")
}

// Sorted returns the definitions in the order of their IDs.
func (ts Types) Sorted() []*Definition {
	out := slices.Collect(maps.Values(ts))
	slices.SortFunc(out, func(a, b *Definition) int { return strings.Compare(a.Type.ID(), b.Type.ID()) })
	return out
}
