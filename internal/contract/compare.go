package contract

import (
	"maps"
	"slices"
	"strings"
)

// comparison is the state of Differences.
type comparison struct {
	out  []string
	seen map[[2]*Type]bool
	// lost is true while arguments are compared. There, a field that the reader lacks is lost. In a result, such a
	// field is a compatible addition.
	lost bool
	// noZeros is true if the function fails when an argument lacks a field.
	noZeros bool
}

// Differences lists the incompatibilities between the caller's signature and the function's. Each entry names the
// parameter or the result. The list is empty if calls still work.
func Differences(caller, function *Func) []string {
	c := comparison{seen: map[[2]*Type]bool{}, lost: true, noZeros: function.noZeros}
	given := make([]bool, len(function.Params))
	for i, p := range caller.Params {
		name, taker := "parameter "+strings.TrimSuffix(strings.TrimPrefix(p.Name, anyNumber), byName),
			function.taker(p, i)
		if taker < 0 {
			c.add(name + " is gone")
			continue
		}
		if function.Params[taker].Name != p.Name &&
			slices.ContainsFunc(function.Params, func(q Field) bool { return q.Name == p.Name }) {
			c.add(name + " has moved")
		}
		given[taker] = true
		c.fits(p.Type, function.Params[taker].Type, name, false)
	}
	for i, p := range function.Params {
		if !given[i] && !p.Optional {
			c.add("parameter " + strings.TrimSuffix(p.Name, byName) + " was added, and has to be given")
		}
	}
	if caller.Stream != function.Stream {
		c.add("only one side has a stream")
	}
	// A caller that expects no result is compatible with a result of type any, which may still be nil.
	untold := len(caller.Results) == 0 && len(function.Results) == 1 && function.Results[0].Kind == Any
	if len(caller.Results) != len(function.Results) && !untold {
		c.add("the number of results differs")
		return c.out
	}
	c.lost, c.seen = false, map[[2]*Type]bool{}
	for i, r := range caller.Results {
		c.fits(function.Results[i], r, "the result", true)
	}
	return c.out
}

// taker returns the index of the parameter that receives the caller's argument i, or -1 if there is none.
func (f *Func) taker(p Field, i int) int {
	if name, ok := strings.CutSuffix(p.Name, byName); ok {
		return slices.IndexFunc(f.Params, func(q Field) bool { return strings.TrimSuffix(q.Name, byName) == name })
	}
	if i >= len(f.Params) || strings.HasSuffix(f.Params[i].Name, byName) {
		return -1
	}
	name, many := f.Params[i].Name, strings.HasPrefix(p.Name, anyNumber)
	if many && !strings.HasPrefix(name, anyNumber) || !many && f.keywords && p.Optional && name != p.Name {
		return -1
	}
	return i
}

func (c *comparison) add(text string) {
	if !slices.Contains(c.out, text) {
		c.out = append(c.out, text)
	}
}

// fits checks that a value of the sender's type can be read as the reader's type. If swapped is true, the sender is the
// function.
func (c *comparison) fits(from, to *Type, at string, swapped bool) {
	from, mayBeNil := from.bare()
	to, takesNil := to.bare()
	if from.Kind == Any || to.Kind == Any {
		return
	}
	if mayBeNil && !takesNil && swapped {
		c.add(at + " may be nil now")
	} else if mayBeNil && !takesNil && c.noZeros {
		c.add(at + " has to be given now")
	}
	if c.seen[[2]*Type{from, to}] {
		return
	}
	c.seen[[2]*Type{from, to}] = true
	switch {
	case from.Kind == Union || to.Kind == Union:
		c.union(from, to, at, swapped)
	case (from.discriminator() == "") != (to.discriminator() == ""):
		c.differs(from, to, at, swapped)
	case from.discriminator() != "":
		c.cases(from, to, at, swapped)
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
	case from.Kind == Tuple && to.Kind == List:
		for _, e := range from.Elems {
			c.fits(e, to.Elems[0], at+"[]", swapped)
		}
	case from.Kind == List && to.Kind == Tuple:
		for _, e := range to.Elems {
			c.fits(from.Elems[0], e, at+"[]", swapped)
		}
	case from.Kind == to.Kind && len(from.Elems) == len(to.Elems):
		for i := range from.Elems {
			c.fits(from.Elems[i], to.Elems[i], at+"[]", swapped)
		}
	case from.Kind == Int && (to.Kind == Float || to.Kind == Complex), from.Kind == Float && to.Kind == Complex,
		from.Kind == Nil && takesNil:
	default:
		c.differs(from, to, at, swapped)
	}
}

// differs records that two types are incompatible.
func (c *comparison) differs(from, to *Type, at string, swapped bool) {
	caller, function := from, to
	if swapped {
		caller, function = to, from
	}
	c.add(at + " is " + function.String() + ", and its callers have " + caller.String())
}

// union checks that each of the sender's alternatives fits one of the reader's.
func (c *comparison) union(from, to *Type, at string, swapped bool) {
	alternatives := func(t *Type) []*Type {
		if t.Kind == Union {
			return t.Elems
		}
		return []*Type{t}
	}
	for _, f := range alternatives(from) {
		ok := slices.ContainsFunc(alternatives(to), func(t *Type) bool {
			// A type may contain itself.
			probe := comparison{seen: maps.Clone(c.seen), lost: c.lost, noZeros: c.noZeros}
			probe.fits(f, t, at, swapped)
			if len(probe.out) == 0 {
				c.seen = probe.seen
			}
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
		switch {
		case t.Optional || slices.ContainsFunc(from.Fields, func(f Field) bool { return f.Name == t.Name }):
		case !c.lost:
			c.add(at + "." + t.Name + " is gone")
		case c.noZeros:
			c.add(at + "." + t.Name + " was added, and has to be given")
		}
	}
}
