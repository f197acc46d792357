package gogen

import (
	"slices"
	"strconv"
	"strings"

	"github.com/mobula-dev/mobula/codegen/model"
)

// guards writes assertions that fail to compile if the source has changed since generation. The compiler prints the
// names of their types and variables, so those names serve as the error message.
func (f *file) guards() {
	f.say("The code below does not compile if the source has changed. To update this file, run go generate.")
	f.p("func _() {")
	f.each(func(s stubFunc, a *model.Actor, zero bool) {
		for i, in := range s.fn.Instances {
			name := s.fn.Name
			switch {
			case zero:
				f.p("_ = new(%s)", a.Name)
			case s.handle != "":
				f.guardFunc(name, name, f.funcType(in.Signature, "", "*"+a.Name))
			case s.receiver != "":
				f.guardFunc(a.Name+name, "(*"+a.Name+")."+name, f.funcType(in.Signature, "*"+a.Name, ""))
			case i > 0:
				f.guardFunc(name+strconv.Itoa(i+1), name+f.args(in.Args), f.funcType(in.Signature, "", ""))
			default:
				f.guardFunc(name, name+f.args(in.Args), f.funcType(in.Signature, "", ""))
			}
		}
	})
	f.p("}\n")
	for _, d := range f.local() {
		f.guardStruct(d)
	}
}

// stale is the suffix of the names that the compiler prints for stale stubs.
const stale = "HasChanged_RunGoGenerate"

// guardFunc writes the assertion that a function has a type.
func (f *file) guardFunc(name, expr, typ string) {
	f.p("type %s%s %s", name, stale, typ)
	f.p("var _ %s%s = %s", name, stale, expr)
}

// local returns the structures of the module that signatures reach and that the file can mention, sorted.
func (f *file) local() []*model.Definition {
	ids := map[string]bool{}
	f.each(func(s stubFunc, _ *model.Actor, _ bool) {
		for _, in := range s.fn.Instances {
			for _, id := range f.model.Types.Reach(in.Signature) {
				ids[id] = true
			}
		}
	})
	var out []*model.Definition
	for id := range ids {
		d := f.model.Types[id]
		if d.Local && d.Form == model.Structure && d.Type.VisibleIn(f.model.Path) {
			out = append(out, d)
		}
	}
	slices.SortFunc(out, func(a, b *model.Definition) int { return strings.Compare(a.Type.ID(), b.Type.ID()) })
	return out
}

// guardStruct writes the assertion that a structure is unchanged. If all its fields are sent, the whole type is
// compared, which also detects new fields. Otherwise only the types of the sent fields are compared.
func (f *file) guardStruct(d *model.Definition) {
	if len(d.Fields) == 0 && d.Whole {
		return
	}
	whole := d.Whole
	var fields []model.Field
	for _, field := range d.Fields {
		if field.Type.VisibleIn(f.model.Path) {
			fields = append(fields, field)
		} else {
			whole = false
		}
	}
	name := d.Type.Name.Name + stale
	if whole {
		f.p("func _() {")
		f.p("var %s %s", name, f.structure(fields))
		f.p("var _ %s = %s", f.spell(d.Type), name)
		f.p("}\n")
		return
	}
	if len(fields) == 0 {
		return
	}
	f.p("func _(%s *%s) {", name, f.spell(d.Type))
	for _, field := range fields {
		f.p("var _ *%s = &%s.%s", f.spell(field.Type), name, field.Source)
	}
	f.p("}\n")
}
