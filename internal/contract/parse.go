package contract

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Set is a parsed contract.
type Set struct {
	// Funcs are the functions, by name.
	Funcs map[string]*Func
	types map[string]*Type
}

// depthMax limits the nesting of types.
const depthMax = 100

// Parse reads a contract.
func Parse(text string) (*Set, error) {
	s := &Set{Funcs: map[string]*Func{}, types: map[string]*Type{}}
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		p := parser{set: s, text: line}
		if err := p.line(); err != nil {
			return nil, fmt.Errorf("%q: %w", clip(line), err)
		}
	}
	for name, t := range s.types {
		if t.Kind == 0 {
			return nil, fmt.Errorf("type %s is not declared", name)
		}
	}
	return s, nil
}

// clip returns the beginning of a long line.
func clip(line string) string { return line[:min(len(line), 100)] }

// parser reads one line.
type parser struct {
	set   *Set
	text  string // the remaining input
	depth int
}

// take consumes a prefix if the input begins with it.
func (p *parser) take(text string) bool {
	rest, ok := strings.CutPrefix(p.text, text)
	if ok {
		p.text = rest
	}
	return ok
}

// name consumes a name, which ends at the next delimiter.
func (p *parser) name(stop string) string {
	end := strings.IndexAny(p.text, stop)
	if end < 0 {
		end = len(p.text)
	}
	name := p.text[:end]
	p.text = p.text[end:]
	return name
}

func (p *parser) line() error {
	open := strings.IndexAny(p.text, "({")
	if open <= 0 {
		return errors.New("it is neither a function nor a type")
	}
	if p.text[open] == '{' {
		t := p.declared(p.name("{"))
		p.take("{")
		fields, err := p.fields("}")
		t.Kind, t.Fields = Structure, fields
		return cmp.Or(err, checkUnique(fields, ""))
	}
	name := p.name("(") // The name may include type arguments in brackets.
	p.take("(")
	params, err := p.fields(")")
	f := &Func{Params: params}
	for err == nil && p.take(" ") {
		f.Stream = p.take(anyNumber)
		var r *Type
		if r, err = p.typ(); err == nil {
			f.Results = append(f.Results, r)
		}
	}
	if err == nil && p.text != "" {
		err = errors.New("it has trailing text")
	}
	p.set.Funcs[name] = f
	return cmp.Or(err, checkUnique(params, byName))
}

// checkUnique refuses a repeated name among the fields that end in mark, which are compared by name.
func checkUnique(fields []Field, mark string) error {
	seen := make(map[string]bool, len(fields))
	for _, f := range fields {
		name, marked := strings.CutSuffix(f.Name, mark)
		if marked && seen[name] {
			return fmt.Errorf("%s is declared twice", clip(name))
		}
		seen[name] = true
	}
	return nil
}

// declared returns the declared type with a name. Its definition may be on a later line.
func (p *parser) declared(name string) *Type {
	t := p.set.types[name]
	if t == nil {
		t = &Type{Name: name}
		p.set.types[name] = t
	}
	return t
}

// fields reads fields or parameters up to their end.
func (p *parser) fields(end string) ([]Field, error) {
	var out []Field
	for !p.take(end) {
		if len(out) > 0 && !p.take(", ") {
			return nil, errors.New("a comma is missing")
		}
		name := p.name(" ")
		if name == "" || !p.take(" ") {
			return nil, errors.New("a name is missing")
		}
		t, err := p.typ()
		if err != nil {
			return nil, err
		}
		out = append(out, Field{Name: name, Type: t, Optional: t.Optional})
	}
	return out, nil
}

// typ reads a type.
func (p *parser) typ() (*Type, error) {
	if p.depth++; p.depth > depthMax {
		return nil, fmt.Errorf("its types nest more than %d levels deep", depthMax)
	}
	defer func() { p.depth-- }()
	t, err := p.whole()
	if err == nil && p.take("?") {
		t = OrNil(t)
	}
	return t, err
}

func (p *parser) whole() (*Type, error) {
	for _, form := range []struct {
		kind               Kind
		open, between, end string
		count              int
	}{
		{List, "[", "", "]", 1}, {Tuple, "(", ", ", ")", 0}, {Map, "{", ": ", "}", 2}, {Union, "<", "|", ">", 0},
		{Ref, "*", "", "", 1},
	} {
		if !p.take(form.open) {
			continue
		}
		t := &Type{Kind: form.kind}
		for form.end == "" && len(t.Elems) == 0 || form.end != "" && !p.take(form.end) {
			if len(t.Elems) > 0 && (form.between == "" || !p.take(form.between)) {
				return nil, errors.New("a type is not closed")
			}
			e, err := p.typ()
			if err != nil {
				return nil, err
			}
			t.Elems = append(t.Elems, e)
		}
		if form.count > 0 && len(t.Elems) != form.count {
			return nil, errors.New("a type has too few parts")
		}
		return t, nil
	}
	word := p.name(" ,?)]}>|:")
	if i := slices.Index(words[:], word); i > 0 {
		return &Type{Kind: Kind(i)}, nil
	}
	if word == "" {
		return nil, errors.New("a type is missing")
	}
	return p.declared(word), nil
}
