package codec

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"unsafe"

	"github.com/mobula-dev/mobula/internal/contract"
)

// Case is one of the types that a union's interface may hold.
type Case struct {
	// Tag identifies the case in a value. It is a string, an int64 or a bool.
	Tag any
	// Type is a declared type, or a pointer to one.
	Type reflect.Type
	// Boxed is true if the value is sent in the field "value". Otherwise the type is a struct, whose fields are sent
	// beside the tag.
	Boxed bool
}

// boxField is the name of the field that holds the value of a boxed case.
const boxField = "value"

// RegisterUnion makes the program send the values of an interface as maps, whose field discriminator has the tag of
// their case. Several packages may register the same union.
func RegisterUnion(t reflect.Type, discriminator string, cases []Case) {
	known := declaredForm(t)
	if known == nil {
		declare(t, &union{discriminator: discriminator, cases: cases})
	} else if u, ok := known.(*union); !ok || u.discriminator != discriminator || !slices.Equal(u.cases, cases) {
		declare(t, conflict{})
	}
}

// union is the form of an interface whose cases are known.
type union struct {
	discriminator string
	cases         []Case
}

// unionPlan encodes and decodes one union.
type unionPlan struct {
	*union

	typ reflect.Type
	// plans has the plan of each case. It works on the declared type, also if the case is a pointer.
	plans  []*plan
	byType map[reflect.Type]int
}

func (u *union) compile(c *compiler, pl *plan) *TypeError {
	up := &unionPlan{union: u, typ: pl.typ, byType: map[reflect.Type]int{}}
	for i, one := range u.cases {
		tagged, err := u.compileCase(c, one)
		if err != nil {
			_ = at(err, one.Type, caseStep(one)) // adds the step to err itself
			return err
		}
		up.plans, up.byType[one.Type] = append(up.plans, tagged), i
	}
	pl.enc, pl.dec = up.enc, up.dec
	return nil
}

// caseStep is the step of a path from an interface to its value.
func caseStep(one Case) string { return ".(" + one.Type.String() + ")" }

// compileCase returns the plan that sends a case with its tag.
func (u *union) compileCase(c *compiler, one Case) (*plan, *TypeError) {
	t := indirect(one.Type)
	plain, err := c.plan(t)
	if err != nil {
		return nil, err
	}
	b := fieldsOf{c: c, names: map[string]bool{}}
	switch {
	case one.Boxed:
		b.fields = []field{{key: appendString(nil, boxField), name: boxField, plan: plain}}
	case plain.special || t.Kind() != reflect.Struct:
		return nil, unsendable("it was a plain struct when the stubs were generated; run go generate")
	default:
		if err := b.add(t, 0, ""); err != nil {
			return nil, err
		}
	}
	// The stubs of another language may declare the discriminator as a field. That field is read as usual, but the tag
	// is sent instead of its value.
	tag := field{key: appendString(nil, u.discriminator), name: u.discriminator, plan: &plan{
		typ: reflect.TypeFor[struct{}](), dec: func(d *Decoder, _ unsafe.Pointer) error { return d.Skip() },
	}}
	b.fields = slices.DeleteFunc(b.fields, func(f field) bool {
		if f.name == u.discriminator && len(f.jsonIgnored) == 0 {
			tag.offset, tag.plan.typ = f.offset, f.plan.typ
			tag.plan.dec = func(d *Decoder, p unsafe.Pointer) error { return f.plan.dec(d, p) }
		}
		return f.name == u.discriminator || slices.ContainsFunc(f.jsonIgnored, isOmitted)
	})
	tag.plan.enc = func(e *Encoder, _ unsafe.Pointer) error { return e.any(one.Tag) }
	b.fields = append(b.fields, tag)
	tagged := &plan{typ: t}
	b.fill(tagged)
	return tagged, nil
}

func (u *unionPlan) enc(e *Encoder, p unsafe.Pointer) error {
	v := reflect.NewAt(u.typ, p).Elem().Elem()
	if !v.IsValid() {
		e.Nil()
		return nil
	}
	i, ok := u.byType[v.Type()]
	switch {
	case !ok:
		return unsendable(fmt.Sprintf("it holds a %s, and its cases are %s; use one of those, "+
			"or run go generate after you have listed the cases with //mobula:union",
			v.Type(), u.list(func(one Case) string { return one.Type.String() })))
	case v.Kind() != reflect.Pointer:
		copied := reflect.New(v.Type())
		copied.Elem().Set(v)
		v = copied
	case v.IsNil():
		return unsendable(fmt.Sprintf("it holds a nil %s; set the interface itself to nil", v.Type()))
	}
	if err := u.plans[i].enc(e, v.UnsafePointer()); err != nil {
		return at(err, u.cases[i].Type, caseStep(u.cases[i]))
	}
	return nil
}

func (u *unionPlan) dec(d *Decoder, p unsafe.Pointer) error {
	if d.isNil() {
		return nil
	}
	pos, claims := d.pos, d.claims
	tag, err := u.findTag(d)
	if err != nil {
		return err
	}
	d.pos, d.claims = pos, claims
	i := slices.IndexFunc(u.cases, func(one Case) bool { return one.Tag == tag })
	if i < 0 {
		return unreadable("its field %s must be one of %s, and is %.64s", u.discriminator,
			u.list(func(one Case) string { return fmt.Sprint(one.Tag) }), fmt.Sprint(tag))
	}
	v := reflect.New(u.plans[i].typ)
	if err := u.plans[i].dec(d, v.UnsafePointer()); err != nil {
		return at(err, u.cases[i].Type, caseStep(u.cases[i]))
	}
	if u.cases[i].Type.Kind() != reflect.Pointer {
		v = v.Elem()
	}
	reflect.NewAt(u.typ, p).Elem().Set(v)
	return nil
}

// findTag reads a map up to its discriminator, and returns the tag. As with any field, the exact name wins over another
// spelling.
func (u *union) findTag(d *Decoder) (any, error) {
	tok, err := d.next()
	if err != nil {
		return nil, err
	}
	if tok.kind != kindMap {
		return nil, d.mismatched("a map with the field "+u.discriminator, tok)
	}
	other := -1 // where the value of another spelling begins
	for range tok.n {
		start := d.pos
		if err := d.Skip(); err != nil {
			return nil, err
		}
		key := Decoder{data: d.data[start:d.pos], claims: d.pos - start}
		if head, err := key.next(); err == nil && head.kind == kindStr {
			name := key.take(head.n)
			if string(name) == u.discriminator {
				return d.any()
			}
			if other < 0 && fold(string(name)) == fold(u.discriminator) {
				other = d.pos
			}
		}
		if err := d.Skip(); err != nil {
			return nil, err
		}
	}
	if other < 0 {
		return nil, unreadable("it has no field %s, which says which case it is", u.discriminator)
	}
	d.pos = other
	return d.any()
}

// list names the first cases, for a message.
func (u *union) list(name func(Case) string) string {
	const most = 12
	var names []string
	for _, one := range u.cases[:min(len(u.cases), most)] {
		names = append(names, name(one))
	}
	if len(u.cases) > most {
		names = append(names, "…")
	}
	return strings.Join(names, ", ")
}

func (u *union) describe(t reflect.Type, out *contract.Type, seen map[reflect.Type]*contract.Type) {
	out.Kind, out.Name = contract.Structure, t.Name()
	for _, one := range u.cases {
		described := Contract(indirect(one.Type), seen)
		if one.Boxed {
			described = &contract.Type{
				Kind:   contract.Structure,
				Name:   t.Name() + indirect(one.Type).Name(),
				Fields: []contract.Field{{Name: boxField, Type: described}},
			}
		}
		out.Fields = append(out.Fields, contract.Field{
			Name: contract.CaseName(u.discriminator, fmt.Sprint(one.Tag)), Type: described,
		})
	}
}

func (*union) flattens() bool { return false }
