package gogen

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/mobula-dev/mobula/codegen/model"
)

// CrossLanguage returns a package of stubs for the functions and actors of a module in another language, with the types
// that they use. The language is a constant of package stub, such as "Python". The source is the module's name in that
// language.
func CrossLanguage(m *model.Package, language, source string, cfg Config) ([]byte, error) {
	f := newFile(m, cfg)
	f.language = language
	if m.Doc != "" {
		f.doc = strings.TrimRight(m.Doc, "\n")
	}
	f.about = fmt.Sprintf("Package %s calls the functions and actors of %s, a %s module.", m.Name, source, language)
	f.stubs()
	f.each(func(s stubFunc, _ *model.Actor, _ bool) { f.optional(s.fn) })
	for _, d := range m.Types.Sorted() {
		f.declare(d)
	}
	f.typeRegistration()
	f.crossLanguageFuncs(source)
	return f.bytes()
}

// optional declares the structure of a function's optional arguments.
func (f *file) optional(fn *model.Function) {
	sig := fn.Signature
	if len(sig.Optional) == 0 {
		return
	}
	f.say("%s holds the optional arguments of %s. Fields that are nil are not sent.", sig.OptionalName, fn.Name)
	f.p("type %s struct {", sig.OptionalName)
	for _, p := range sig.Optional {
		f.comment(p.Doc)
		f.p("%s %s", p.Name, f.spell(p.Type))
	}
	f.p("}\n")
}

// declare writes the declaration of a type.
func (f *file) declare(d *model.Definition) {
	name := d.Type.Name.Name
	f.say("%s is a type of the module.", name)
	f.source(d.Doc)
	if d.Form == model.Discriminated {
		f.declareUnion(d)
		return
	}
	if d.Form == model.Structure {
		f.p("type %s struct {", name)
		for _, field := range d.Fields {
			f.comment(field.Doc)
			f.p("%s %s %s", field.Source, f.spell(field.Type), quote(field.Tag))
		}
		f.p("}\n")
		return
	}
	if kind := d.Underlying.Indirect().Kind; kind == model.Named || kind == model.Ref || kind == model.Handle {
		name += " =" // A new type would lack the methods that say how it is sent.
	}
	f.p("type %s %s\n", name, f.spell(d.Underlying))
	if len(d.Constants) == 0 {
		return
	}
	f.say("The values of %s.", name)
	f.p("const (")
	for _, k := range d.Constants {
		f.comment(k.Doc)
		value := strconv.FormatInt(k.Number, 10)
		if d.Underlying.Kind == model.String {
			value = strconv.Quote(k.Text)
		}
		f.p("%s %s = %s", k.Name, name, value)
	}
	f.p(")\n")
}

// crossLanguageFuncs writes the variable that holds every function, constructor and method.
func (f *file) crossLanguageFuncs(source string) {
	f.say("%s holds the functions and actors that the stubs call.", f.funcs)
	f.p("var %s = func() (m struct {", f.funcs)
	for _, a := range f.model.Actors {
		f.p("%s *%s", f.field(a.ID, a.Name), f.stub("Class"))
	}
	f.each(func(s stubFunc, _ *model.Actor, _ bool) {
		f.p("%s *%s", f.instanceField(s, &s.fn.Instances[0]), f.stub("Func"))
	})
	f.p("}) {")
	if len(f.model.Functions)+len(f.model.Actors) > 0 {
		f.p("module := %s(%s, %q, %s)", f.stub("ForeignModule"), f.stub(f.language), source, lines(f.cfg.Contract))
	}
	for _, a := range f.model.Actors {
		f.p("m.%s = %s(%s{", f.field(a.ID, a.Name), f.stub("Actor"), f.stub("ActorInfo"))
		f.p("Name: %s,", strconv.Quote(a.ID))
		f.options(a.Options)
		f.p("})")
	}
	f.each(func(s stubFunc, a *model.Actor, _ bool) {
		in := &s.fn.Instances[0]
		verb, class := "ForeignFunction", ""
		if a != nil {
			verb, class = "ForeignMethod", "m."+f.field(a.ID, a.Name)+", "
		}
		if s.handle != "" {
			verb = "ForeignConstructor"
		}
		f.p("m.%s = %s(%s%s{", f.instanceField(s, in), f.stub(verb), class, f.stub("ForeignInfo"))
		f.p("Language: %s,", f.stub(f.language))
		f.p("Module: module,")
		f.p("Name: %s,", strconv.Quote(in.ID))
		sig := in.Signature
		sig.Params = slices.Concat(sig.Params, sig.Optional)
		f.paramNames(sig)
		if n := len(sig.Results); n > 1 {
			f.p("Returns: %d,", n)
		}
		if sig.Stream {
			f.p("Stream: true,")
		}
		if s.handle == "" {
			f.options(s.fn.Options)
		}
		f.p("})")
	})
	f.p("return m\n}()")
}
