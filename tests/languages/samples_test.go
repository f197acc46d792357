//go:build !race

package languages

import (
	"encoding/hex"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"
)

type language string

const (
	golang language = "go"
	py     language = "py"
	ts     language = "ts"
)

var languages = []language{golang, py, ts}

// choose returns the text for the language.
func (l language) choose(inGo, inPython, inTypeScript string) string {
	return map[language]string{golang: inGo, py: inPython, ts: inTypeScript}[l]
}

// name spells words, which are separated by a space, as the language spells a field or a function.
func (l language) name(words string) string {
	first, second, _ := strings.Cut(words, " ")
	return l.choose(title(first)+title(second), first+"_"+second, first+title(second))
}

func title(word string) string { return strings.ToUpper(word[:1]) + word[1:] }

type kind int

// The kinds up to textKind can be optional anywhere. Those up to timeKind have no parts.
const (
	intKind kind = iota
	floatKind
	textKind
	boolKind
	bytesKind
	timeKind
	listKind
	recordKind    // a map with text keys, which is a Record in TypeScript
	textMapKind   // a map with text keys, which is a Map in TypeScript
	numberMapKind // a map with integer keys, which are of type number in TypeScript
	optionalKind
	structKind
	unionKind // a sealed interface or an interface with a directive in Go, and a discriminated union elsewhere
	codecKind // a type with a codec in Go and TypeScript, and its encoded type in Python
	kindCount
)

// typ is a type that all three languages can declare.
type typ struct {
	kind   kind
	elem   *typ
	name   string // of a struct, a union or a type with a codec
	fields []*typ // by the index in fieldNames
	cases  []*typ // of a union
	// isCase marks a struct that is a case of a union. Its name is its tag.
	isCase bool
	// byPointer marks a case or a codec for which Go uses a pointer, and listed marks a union whose cases Go lists in a
	// directive.
	byPointer, listed bool
	// hasDefault marks a field that is a list of texts, and that Python and TypeScript may leave out.
	hasDefault bool
}

// fieldNames and mapKeys are in the order in which they are printed.
var (
	fieldNames = []string{"gross weight", "next step", "owner name", "unit price"}
	mapKeys    = []string{"Some_key", "otherKey"}
)

// sample is a type and a value of it. A value is a scalar, nil, a chosen, or a []any of the elements, the entries or
// the fields.
type sample struct {
	name  string
	typ   *typ
	value any
}

// chosen is a value of a union.
type chosen struct {
	typ   *typ
	value any
}

// newSamples returns a sample for each letter.
func newSamples(r *rand.Rand) []sample {
	var samples []sample
	for i := range 26 {
		name := "x" + string(rune('a'+i))
		g := &sampler{Rand: r, prefix: "Shape" + title(name)}
		var t *typ
		switch {
		case i < int(kindCount): // every kind occurs at the top
			t = g.typ(kind(i), 2)
		case i < int(kindCount)+3: // and so do lists that Go sends as arrays
			t = &typ{kind: listKind, elem: &typ{kind: []kind{intKind, floatKind, boolKind}[i-int(kindCount)]}}
		default:
			t = g.typ([]kind{structKind, structKind, listKind, recordKind, unionKind, codecKind}[r.IntN(6)], 3)
		}
		samples = append(samples, sample{name, t, g.value(t)})
	}
	return samples
}

// sampler draws the type and the value of one sample.
type sampler struct {
	*rand.Rand
	prefix  string
	structs int
}

func (g *sampler) typ(k kind, depth int) *typ {
	inner := func() *typ {
		if depth <= 1 {
			return &typ{kind: kind(g.IntN(int(timeKind) + 1))}
		}
		return g.typ([]kind{
			kind(g.IntN(int(kindCount))), kind(g.IntN(int(kindCount))), kind(g.IntN(int(kindCount))), listKind,
			structKind, unionKind, codecKind,
		}[g.IntN(7)], depth-1)
	}
	t := &typ{kind: k}
	switch {
	case k == optionalKind:
		t.elem = &typ{kind: kind(g.IntN(int(textKind) + 1))}
	case k == unionKind:
		g.structs++
		t.name, t.listed = fmt.Sprint(g.prefix, g.structs), g.IntN(2) == 0
		for i := range 2 + g.IntN(2) {
			c := g.typ(structKind, depth)
			c.name, c.isCase, c.byPointer = fmt.Sprint(t.name, "Case", i), true, g.IntN(2) == 0
			t.cases = append(t.cases, c)
		}
	case k == codecKind:
		g.structs++
		t.name, t.byPointer = fmt.Sprint(g.prefix, g.structs), g.IntN(2) == 0
		for t.elem == nil || t.elem.kind == codecKind { // A codec must not return a type that has a codec.
			t.elem = inner()
		}
	case k == structKind:
		g.structs++
		t.name = fmt.Sprint(g.prefix, g.structs)
		for range 1 + g.IntN(len(fieldNames)) {
			field := inner()
			if g.IntN(5) == 0 {
				field = &typ{kind: listKind, elem: &typ{kind: textKind}, hasDefault: true}
			} else if field.kind == structKind && g.IntN(2) == 0 {
				field = &typ{kind: optionalKind, elem: field}
			}
			t.fields = append(t.fields, field)
		}
	case k > timeKind:
		t.elem = inner()
	}
	return t
}

func (g *sampler) value(t *typ) any {
	one := func(values ...any) any { return values[g.IntN(len(values))] }
	parts := []any{}
	switch t.kind {
	case intKind:
		return one(int64(0), int64(7), int64(-300), int64(1<<40), int64(1<<53+1), int64(math.MinInt64))
	case floatKind:
		return one(0.0, 3.0, -2.5, 0.125)
	case textKind:
		return one("", "tea", "Zoë 🐟")
	case boolKind:
		return one(false, true)
	case bytesKind:
		return one("", "ab")
	case timeKind:
		return time.UnixMilli(g.Int64N(1 << 41)).In(time.FixedZone("", []int{0, 3600, -19800}[g.IntN(3)]))
	case optionalKind:
		return one(nil, g.value(t.elem))
	case unionKind:
		c := t.cases[g.IntN(len(t.cases))]
		return chosen{c, g.value(c)}
	case codecKind:
		return g.value(t.elem)
	case structKind:
		for _, field := range t.fields {
			parts = append(parts, g.value(field))
		}
	default:
		for range g.IntN(len(mapKeys) + 1) {
			parts = append(parts, g.value(t.elem))
		}
	}
	return parts
}

// spell returns the type as a language writes it.
func (t *typ) spell(l language) string {
	if t.kind == codecKind && l == py {
		return t.elem.spell(l)
	}
	if t.name != "" {
		return t.name
	}
	text := l.choose(
		[]string{
			"int64", "float64", "string", "bool", "[]byte", "time.Time", "[]@", "map[string]@", "map[string]@",
			"map[int64]@", "*@",
		}[t.kind],
		[]string{
			"int", "float", "str", "bool", "bytes", "datetime", "list[@]", "dict[str, @]", "dict[str, @]",
			"dict[int, @]", "@ | None",
		}[t.kind],
		[]string{
			"bigint", "number", "string", "boolean", "Uint8Array", "Date", "(@)[]", "Record<string, @>",
			"Map<string, @>", "Map<number, @>", "@ | null",
		}[t.kind],
	)
	if t.elem == nil {
		return text
	}
	return strings.Replace(text, "@", t.elem.spell(l), 1)
}

// declare returns the declarations of the structs in the type, the innermost first.
func (t *typ) declare(l language) string {
	switch {
	case t.kind == unionKind:
		return t.declareUnion(l)
	case t.kind == codecKind:
		return t.elem.declare(l) + t.declareCodec(l)
	case t.elem != nil:
		return t.elem.declare(l)
	}
	if t.kind != structKind {
		return ""
	}
	var inner, fields strings.Builder
	if t.isCase {
		fields.WriteString(strings.ReplaceAll(l.choose("", "    kind: Literal['@'] = '@'\n", "  kind: '@';\n"), "@",
			t.name))
	}
	for i, f := range t.fields {
		inner.WriteString(f.declare(l))
		format := l.choose("\t%s %s\n", "    %s: %s\n", "  %s: %s;\n")
		if f.hasDefault {
			format = l.choose(format, "    %s: %s = field(default_factory=lambda: ['default'])\n", "  %s?: %s;\n")
		}
		fmt.Fprintf(&fields, format, l.name(fieldNames[i]), f.spell(l))
	}
	format := l.choose("type %s struct {\n%s}\n", "@dataclass(kw_only=True)\nclass %s:\n%s",
		"export interface %s {\n%s}\n")
	return inner.String() + fmt.Sprintf(format, t.name, fields.String())
}

func (t *typ) declareUnion(l language) string {
	var text strings.Builder
	var names []string
	method := map[bool]string{false: "is", true: "Is"}[t.listed] + t.name
	for _, c := range t.cases {
		text.WriteString(c.declare(l))
		name := c.name
		if l == golang {
			name = c.star() + name
			fmt.Fprintf(&text, "func (%s) %s() {}\n", name, method)
		}
		names = append(names, name)
	}
	if l != golang {
		return text.String() + fmt.Sprintf(l.choose("", "%s = %s\n", "export type %s = %s;\n"), t.name,
			strings.Join(names, " | "))
	}
	if t.listed {
		fmt.Fprintf(&text, "//mobula:union %s %s\n", t.name, strings.Join(names, " "))
	}
	return text.String() + fmt.Sprintf("type %s interface{ %s() }\n", t.name, method)
}

// star returns the prefix of a type that Go uses by pointer.
func (t *typ) star() string { return map[bool]string{true: "*"}[t.byPointer] }

// The declarations of a type $N whose codec sends a $W.
const (
	goCodec = `type $N struct{ hidden $W }
func (v $N) Hidden() any { return v.hidden }
//mobula:codec
func Encode$N(v $*$N) $W { return v.hidden }
//mobula:codec
func Decode$N(w $W) ($*$N, error) { return $&$N{w}, nil }
`
	typeScriptCodec = `export class $N { constructor(readonly hidden: $W) {} }
mobula.codec("$N", $N, { encode: (v): $W => v.hidden, decode: (w: $W) => new $N(w) });
`
)

func (t *typ) declareCodec(l language) string {
	fill := strings.NewReplacer("$N", t.name, "$W", t.elem.spell(l), "$*", t.star(), "$&",
		strings.ReplaceAll(t.star(), "*", "&"))
	return fill.Replace(l.choose(goCodec, "", typeScriptCodec))
}

// literal returns an expression for a value. In Go, empty slices and maps are nil.
func (t *typ) literal(l language, value any) string {
	if t.kind == codecKind {
		return fmt.Sprintf(l.choose(t.name+"{%s}", "%s", "new "+t.name+"(%s)"), t.elem.literal(l, value))
	}
	switch v := value.(type) {
	case nil:
		return l.choose("nil", "None", "null")
	case chosen:
		return l.choose(strings.ReplaceAll(v.typ.star(), "*", "&"), "", "") + v.typ.literal(l, v.value)
	case []any:
		if t.kind != optionalKind {
			return t.composite(l, v)
		}
	}
	switch v := fmt.Sprint(value); t.kind {
	case optionalKind:
		return fmt.Sprintf(l.choose("new(%s)", "%s", "%s"), t.elem.literal(l, value))
	case intKind:
		return l.choose("int64("+v+")", v, v+"n")
	case floatKind:
		return l.choose("float64("+v+")", "float("+v+")", v)
	case boolKind:
		return l.choose(v, title(v), v)
	case bytesKind:
		return fmt.Sprintf(l.choose("append([]byte(nil), %q...)", "b%q", "new TextEncoder().encode(%q)"), v)
	case timeKind:
		at, _ := value.(time.Time)
		return fmt.Sprintf(l.choose("parseTime(%q)", "datetime.fromisoformat(%q)", "new Date(%q)"),
			at.Format(time.RFC3339Nano))
	default:
		return `"` + v + `"`
	}
}

func (t *typ) composite(l language, values []any) string {
	if l == golang && len(values) == 0 && !t.hasDefault {
		return "nil"
	}
	var parts []string
	if t.isCase && l == ts {
		parts = append(parts, "kind: "+strconv.Quote(t.name))
	}
	for i, v := range values {
		switch t.kind {
		case listKind:
			parts = append(parts, t.elem.literal(l, v))
		case structKind:
			parts = append(parts, l.name(fieldNames[i])+l.choose(": ", "=", ": ")+t.fields[i].literal(l, v))
		default:
			key, format := strconv.Quote(mapKeys[i]), "%s: %s"
			if t.kind == numberMapKind {
				key = strconv.Itoa(i)
			}
			if l == ts && t.kind != recordKind {
				format = "[%s, %s]"
			}
			parts = append(parts, fmt.Sprintf(format, key, t.elem.literal(l, v)))
		}
	}
	inGo := t.spell(golang) + "{%s}"
	format := map[kind]string{
		listKind:   l.choose(inGo, "[%s]", "[%s]"),
		structKind: l.choose(inGo, t.name+"(%s)", "{%s}"),
		recordKind: l.choose(inGo, "{%s}", "{%s}"),
	}[t.kind]
	if format == "" {
		format = l.choose(inGo, "{%s}", "new Map([%s])")
	}
	return fmt.Sprintf(format, strings.Join(parts, ", "))
}

// The four functions that each language has for each sample.
const (
	goFunctions = `
//mobula:remote
func Make$N() $T { return $V }

//mobula:remote
func Show$N(v $T) string { return show(v) }

//mobula:remote
func Nested$N(ctx context.Context, refs []mobula.Ref[$T]) string { return showRef(ctx, refs[0]) }

//mobula:remote
func Items$N() iter.Seq[$T] { return slices.Values([]$T{Make$N()}) }

var _ = add("go $n", Make$NRemote, Show$NRemote, Show$NRefs, Nested$NRemote, Items$NRemote)
var _ = add("py $n", pymod.Make$NRemote, pymod.Show$NRemote, pymod.Show$NRefs, pymod.Nested$NRemote, pymod.Items$NRemote)
var _ = add("ts $n", tsmod.Make$NRemote, tsmod.Show$NRemote, tsmod.Show$NRefs, tsmod.Nested$NRemote, tsmod.Items$NRemote)
`
	pythonFunctions = `
@mobula.remote
def make_$n() -> $T: return $V
@mobula.remote
def show_$n(v: $T) -> str: return show(v)
@mobula.remote
def nested_$n(refs: list[mobula.ObjectRef[$T]]) -> str: return show(mobula.get(refs[0]))
@mobula.remote
def items_$n() -> Iterator[$T]: yield $V
`
	typeScriptFunctions = `
export const make$N = mobula.remote("make$N", (): $T => ($V));
export const show$N = mobula.remote("show$N", (v: $T): string => show(v));
export const nested$N = mobula.remote("nested$N", async (refs: mobula.Ref<$T>[]): Promise<string> => show(await mobula.get(refs[0])));
export const items$N = mobula.remote("items$N", function* (): Generator<$T> { yield $V; });
`
)

// source returns the sample's types and functions in a language.
func (s sample) source(l language) string {
	fill := strings.NewReplacer("$n", s.name, "$N", title(s.name), "$T", s.typ.spell(l), "$V",
		s.typ.literal(l, s.value))
	return s.typ.declare(l) + fill.Replace(l.choose(goFunctions, pythonFunctions, typeScriptFunctions))
}

// view is the oracle: it says which runtime types a value must have where it is read.
// It follows the tables of docs/reference/stub-types.md.
type view struct {
	declaredIn, readIn language
	// throughStub is true if the reader has the type from a generated stub.
	throughStub bool
	// zoneless is true if the value has been in TypeScript, where a time has no zone.
	zoneless bool
	// instances is true if a value goes from TypeScript to TypeScript without a declared type, so that it keeps the
	// classes that have codecs.
	instances bool
}

// show returns what the function show of testdata/declared.txtar must print.
func (v view) show(t *typ, value any) string {
	parts, _ := value.([]any)
	switch t.kind {
	case unionKind:
		c, _ := value.(chosen)
		return v.show(c.typ, c.value)
	case codecKind:
		if v.readIn != v.declaredIn || v.readIn == py || v.readIn == ts && v.throughStub && !v.instances {
			return v.show(t.elem, value)
		}
		v.throughStub = false
		return "codec(" + v.show(t.elem, value) + ")"
	case optionalKind:
		if value == nil {
			return "nil"
		}
		return v.show(t.elem, value)
	case intKind:
		if n, _ := value.(int64); v.readIn == ts && v.declaredIn != ts && -1<<53 < n && n < 1<<53 {
			return fmt.Sprint("float:", n)
		}
		return fmt.Sprint("int:", value)
	case floatKind:
		return fmt.Sprint("float:", value)
	case textKind:
		return fmt.Sprint("text:", value)
	case boolKind:
		return fmt.Sprint(value)
	case bytesKind:
		return "bytes:" + hex.EncodeToString(fmt.Append(nil, value))
	case timeKind:
		at, _ := value.(time.Time)
		_, offset := at.Zone()
		if v.zoneless || v.readIn == ts {
			offset = 0
		}
		return fmt.Sprint("time:", at.UnixMilli(), "@", offset)
	case listKind:
		return v.showList(t.elem, parts)
	default:
		return v.showEntries(t, parts)
	}
}

func (v view) showList(elem *typ, values []any) string {
	class, inner := "list", v
	if v.declaredIn == golang &&
		(v.readIn == py && elem.kind == boolKind || v.readIn != golang && elem.kind <= floatKind) {
		class, inner.declaredIn = "array", ts // a BigInt64Array has only bigints
	}
	var parts []string
	for _, value := range values {
		parts = append(parts, inner.show(elem, value))
	}
	return class + "[" + strings.Join(parts, ",") + "]"
}

func (v view) showEntries(t *typ, values []any) string {
	var parts []string
	if t.isCase {
		parts = append(parts, v.readIn.choose("Kind", "kind", "text:kind")+"=text:"+t.name)
	}
	for i, value := range values {
		switch {
		case t.kind == structKind && v.readIn == ts:
			parts = append(parts, "text:"+ts.name(fieldNames[i])+"="+v.show(t.fields[i], value))
		case t.kind == structKind:
			parts = append(parts, v.readIn.name(fieldNames[i])+"="+v.show(t.fields[i], value))
		case t.kind != numberMapKind:
			parts = append(parts, "text:"+mapKeys[i]+"="+v.show(t.elem, value))
		case v.declaredIn == ts:
			parts = append(parts, fmt.Sprint("float:", i, "=", v.show(t.elem, value)))
		default:
			parts = append(parts, v.show(&typ{kind: intKind}, int64(i))+"="+v.show(t.elem, value))
		}
	}
	slices.Sort(parts)
	class := "map"
	if t.kind == structKind || v.readIn == ts && (t.kind == recordKind || t.kind == textMapKind && v.throughStub) {
		class = "object"
	}
	return class + "{" + strings.Join(parts, ",") + "}"
}
