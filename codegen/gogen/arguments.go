package gogen

import (
	"strconv"
	"strings"

	"github.com/mobula-dev/mobula/codegen/model"
)

// count returns an expression for the number of arguments of a call.
func (f *file) count(sig model.Signature, params []string, optional string) string {
	fixed := 0
	var terms []string
	for i, p := range sig.Params {
		if p.Spread {
			terms = append(terms, "len("+params[i]+")")
		} else {
			fixed++
		}
	}
	var named, placed []string
	for _, p := range sig.Optional {
		given := optional + "." + p.Name + " != nil"
		if p.Wire != "" {
			named = append(named, given)
		} else {
			placed = append(placed, given)
		}
	}
	if len(named) > 0 {
		terms = append(terms, f.stub("Given")+"("+strings.Join(named, ", ")+")")
	}
	if len(placed) > 0 { // Positional arguments are sent up to the last one that is given.
		terms = append(terms, f.stub("Reach")+"("+strings.Join(placed, ", ")+")")
	}
	if fixed > 0 || len(terms) == 0 {
		terms = append([]string{strconv.Itoa(fixed)}, terms...)
	}
	return strings.Join(terms, "+")
}

// arguments writes the statements that add the arguments to a call.
func (f *file) arguments(s stubFunc, call string, params []string, optional string) {
	for i, p := range s.fn.Signature.Params {
		verb, name := "Arg", ""
		switch {
		case p.Spread:
			verb = "Each"
		case p.Wire != "":
			verb, name = "Named", strconv.Quote(p.Wire)+", "
		}
		if s.refs {
			verb += "Ref"
		}
		f.p("%s(%s, %s%s)", f.stub(verb), call, name, params[i])
	}
	for _, p := range s.fn.Signature.Optional {
		value := optional + "." + p.Name
		if p.Wire == "" {
			f.p("%s(%s, %s)", f.stub("Optional"), call, value)
			continue
		}
		content := value
		if p.Type.Kind == model.Pointer {
			content = "*" + value
		}
		f.p("if %s != nil {\n%s(%s, %s, %s)\n}", value, f.stub("Named"), call, strconv.Quote(p.Wire), content)
	}
}
