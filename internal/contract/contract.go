// Package contract compares what callers of a function believe of it with what the function is. Both sides may have changed since they were generated or built. It
// says whether calls still work, and what differs: a field, parameter or function that was added breaks nobody.
//
// A contract is text, a line for each function and each declared type:
//
//	Ship(order Order, note text?) Order
//	Order{Cents int, Items [Item], Parent Order?, Placed time}
//	Item{Name text}
//
// so that it can stand in generated code and travel with a call. Types are nil, bool, int, float, complex, text, bytes, time, duration, error, message and any; [T] is a
// list or an array, {K: V} a map, (A, B) a tuple, A|B a union, *T a ref, @ an actor, and T? may be nil or missing.
package contract

import (
	"slices"
	"strings"
)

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
	List           // Elems has one
	Tuple          // Elems
	Map            // Elems has the key and the value
	Union          // Elems
	Ref            // Elems has one
	Structure      // Fields
)

// words are the texts of the kinds that have nothing inside.
var words = [...]string{
	Any: "any", Nil: "nil", Bool: "bool", Int: "int", Float: "float", Complex: "complex", Text: "text", Bytes: "bytes", Time: "time", Duration: "duration",
	Error: "error", Message: "message", Actor: "@",
}

// Type is a type, as far as it decides what crosses.
type Type struct {
	Kind Kind
	// Name is that of a declared type; empty for others.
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
}

// String returns the parameters and results as contracts write them behind a name, then a line for each declared type that they mention.
func (f *Func) String() string {
	var b strings.Builder
	writeFields(&b, "(", f.Params, ")", nil)
	for _, r := range f.Results {
		b.WriteString(" " + r.String())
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
	return &Type{Kind: Union, Elems: []*Type{t}, Optional: true} // the type itself may not be whole yet
}

// bare returns a type without what says that it may be nil, and whether something does.
func (t *Type) bare() (*Type, bool) {
	optional := t.Optional
	for depth := 0; t.Kind == Union && len(t.Elems) == 1 && depth < depthMax; depth++ { // a pointer may point to its own type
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

// write writes a type that lies within others. Where one without a name lies in itself, as a list of such lists does, it is any there.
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

// comparison is the state of Differences.
type comparison struct {
	out  []string
	seen map[[2]*Type]bool
	// lost is what becomes of a field that the reader does not have: an argument's is lost, and a result's was added.
	lost bool
}

// Differences lists why calls by what caller believes no longer work, in words that name the place; none if they do. Here is what the caller believes, and there
// what the function is.
func Differences(caller, function *Func) []string {
	c := comparison{seen: map[[2]*Type]bool{}, lost: true}
	for i, p := range caller.Params {
		name := "parameter " + p.Name
		if i >= len(function.Params) {
			c.add(name + " is gone")
			continue
		}
		c.fits(p.Type, function.Params[i].Type, name, false)
	}
	for _, p := range function.Params[min(len(caller.Params), len(function.Params)):] {
		if !p.Optional {
			c.add("parameter " + p.Name + " was added, and has to be given")
		}
	}
	if len(caller.Results) != len(function.Results) {
		c.add("the number of results is another")
		return c.out
	}
	c.lost, c.seen = false, map[[2]*Type]bool{}
	for i, r := range caller.Results {
		c.fits(function.Results[i], r, "the result", true)
	}
	return c.out
}

func (c *comparison) add(text string) {
	if !slices.Contains(c.out, text) {
		c.out = append(c.out, text)
	}
}

// fits checks that what is sent as one type can be read as another. With swapped the sender is the function.
func (c *comparison) fits(from, to *Type, at string, swapped bool) {
	from, mayBeNil := from.bare()
	to, takesNil := to.bare()
	if c.seen[[2]*Type{from, to}] || from.Kind == Any || to.Kind == Any {
		return
	}
	c.seen[[2]*Type{from, to}] = true
	if mayBeNil && !takesNil && swapped {
		c.add(at + " may be nil now")
	}
	switch {
	case from.Kind == Union || to.Kind == Union:
		c.union(from, to, at, swapped)
	case from.Kind == Structure && to.Kind == Structure:
		c.fields(from, to, at, swapped)
	case from.Kind == Structure && to.Kind == Map:
		for _, f := range from.Fields {
			c.fits(f.Type, to.Elems[1], at+"."+f.Name, swapped)
		}
	case from.Kind == Map && to.Kind == Structure:
		for _, f := range to.Fields {
			c.fits(from.Elems[1], f.Type, at+"."+f.Name, swapped)
		}
	case from.Kind == Tuple && to.Kind == List, from.Kind == List && to.Kind == Tuple:
		for i := range max(len(from.Elems), len(to.Elems)) {
			c.fits(from.Elems[min(i, len(from.Elems)-1)], to.Elems[min(i, len(to.Elems)-1)], at+"[]", swapped)
		}
	case from.Kind == to.Kind && len(from.Elems) == len(to.Elems):
		for i := range from.Elems {
			c.fits(from.Elems[i], to.Elems[i], at+"[]", swapped)
		}
	case from.Kind == Int && (to.Kind == Float || to.Kind == Complex), from.Kind == Float && to.Kind == Complex, from.Kind == Nil && takesNil:
	default:
		caller, function := from, to
		if swapped {
			caller, function = to, from
		}
		c.add(at + " is " + function.String() + ", and its callers have " + caller.String())
	}
}

// union checks alternatives: each of the sender's has to fit one of the reader's.
func (c *comparison) union(from, to *Type, at string, swapped bool) {
	alternatives := func(t *Type) []*Type {
		if t.Kind == Union {
			return t.Elems
		}
		return []*Type{t}
	}
	for _, f := range alternatives(from) {
		ok := slices.ContainsFunc(alternatives(to), func(t *Type) bool {
			probe := comparison{seen: map[[2]*Type]bool{}, lost: c.lost}
			probe.fits(f, t, at, swapped)
			return len(probe.out) == 0
		})
		if !ok && swapped {
			c.add(at + " may be " + f.String() + " now")
		} else if !ok {
			c.add(at + " can no longer be " + f.String())
		}
	}
}

// fields checks the fields of structures by their names.
func (c *comparison) fields(from, to *Type, at string, swapped bool) {
	for _, f := range from.Fields {
		i := slices.IndexFunc(to.Fields, func(t Field) bool { return t.Name == f.Name })
		switch {
		case i >= 0:
			c.fits(f.Type, to.Fields[i].Type, at+"."+f.Name, swapped)
		case c.lost:
			c.add(at + "." + f.Name + " is gone")
		}
	}
	for _, t := range to.Fields {
		if !c.lost && !t.Optional && !slices.ContainsFunc(from.Fields, func(f Field) bool { return f.Name == t.Name }) {
			c.add(at + "." + t.Name + " is gone")
		}
	}
}
