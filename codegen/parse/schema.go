package parse

import (
	"fmt"
	"go/token"
	"go/types"
	"maps"
	"reflect"
	"strings"

	"github.com/mobula-dev/mobula/codegen/model"
)

// schemas converts Go types to schemas. It applies the rules that package codec applies at run time, so that codec
// accepts every type that is accepted here.
type schemas struct {
	// pkg is the package that is described. Messages name its types without a qualifier.
	pkg *types.Package
	// own reports whether the package with an import path belongs to the main module.
	own func(path string) bool
	// lost is called for each unexported field in the main module that is not sent and lacks the tag mobula:"-".
	lost func(f *types.Var)
	// jsonIgnored are the fields that are not sent because they have the tag json:"-".
	jsonIgnored []ownedField
	// catalog has the codecs and unions that directives declare.
	catalog *catalog
	// docs are the doc comments of types and fields of that module, by the position of their names.
	docs map[token.Pos]string
	// places are where types, functions and errors of the module are declared, by ID.
	places map[string]token.Pos
	// types holds the definitions by type ID. faults holds the reason for each type that could not be defined.
	types  model.Types
	faults map[string]*fault
}

// fault says why a type cannot be sent. Each enclosing type prepends a step to its path.
type fault struct {
	// steps is the path to the offending type, outermost first, as in ".Hooks", "[]", ".Fn".
	steps []string
	// goType is the offending type, and reason explains why it cannot be sent.
	goType string
	reason reason
	// settled is true once it is known that the user can follow the reason's fix.
	settled bool
	// lacksImport is true if the type has a codec or a union in a package that the described package does not import.
	lacksImport bool
	// field is the innermost field on the path that the user can tag, and fieldSteps is the number of steps after it.
	field      string
	fieldSteps int
	// unresolved is true if the type checker could not resolve the type. In that case, at is its position.
	unresolved bool
	at         token.Pos
}

// reason is why a type cannot be sent, and what to do about it.
type reason struct{ why, fix string }

// Reasons that occur more than once.
var (
	reasonFunc = reason{
		"functions and channels do not cross processes", "send a name that the receiver can look up",
	}
	reasonAddress   = reason{"an address means nothing in another process", "make it a number"}
	reasonInterface = reason{
		"its reader cannot know which type to create", "use a concrete type, or any for plain data",
	}
	reasonKey = reason{
		"such a key cannot be looked up after the map is decoded", "use strings or numbers as keys",
	}
	reasonNoValue = reason{"it is not a value type", "use another type"}
)

// under returns a copy of the fault with a step prepended to its path.
func (f *fault) under(step string) *fault {
	out := *f
	if step != "" {
		out.steps = append([]string{step}, f.steps...)
	}
	return &out
}

// why returns the path and what is wrong there, for a value of type t that is called name.
func (f *fault) why(t types.Type, name string) string {
	path := strings.Join(f.steps, "")
	if path == "" {
		return fmt.Sprintf("%s cannot be sent: %s", f.goType, f.reason.why)
	}
	if base := baseName(t); base != "" && strings.HasPrefix(path, ".") {
		name = base
	}
	return fmt.Sprintf("%s is %s: %s", name+path, f.goType, f.reason.why)
}

// fix returns the suggested fix.
func (f *fault) fix() string {
	switch {
	case f.field == "":
		return f.reason.fix
	case strings.Contains(strings.Join(f.steps[len(f.steps)-f.fieldSteps:], ""), "."):
		return f.reason.fix + ", or mark the field " + f.field + ` mobula:"-"`
	default:
		return f.reason.fix + `, or mark the field mobula:"-"`
	}
}

// baseName returns the name of a declared type, after following pointers. It returns "" for other types.
func baseName(t types.Type) string {
	for {
		switch x := types.Unalias(t).(type) {
		case *types.Pointer:
			t = x.Elem()
		case *types.Named:
			return x.Obj().Name()
		default:
			return ""
		}
	}
}

// fault says that t cannot be sent.
func (s *schemas) fault(t types.Type, r reason) *fault {
	return &fault{goType: types.TypeString(t, types.RelativeTo(s.pkg)), reason: r}
}

// send checks that values of t can be sent and defines the declared types in it.
func (s *schemas) send(t types.Type) *fault {
	switch x := t.(type) {
	case *types.Alias:
		return s.send(types.Unalias(x))
	case *types.Named:
		return s.sendNamed(x)
	}
	form, fault := s.special(t)
	if fault != nil || form != formKind {
		return fault
	}
	return s.sendKind(t)
}

// sendNamed checks a declared type and defines it.
func (s *schemas) sendNamed(t *types.Named) *fault {
	if t.Obj().Type() == errorType {
		return nil
	}
	spelled, bad := s.spell(t)
	if bad != nil {
		return bad
	}
	if spelled.Kind == model.Ref {
		return s.send(t.TypeArgs().At(0)).maybeUnder(".Get()")
	}
	if spelled.Kind == model.Handle {
		return nil
	}
	id := spelled.ID()
	if f := s.faults[id]; f != nil {
		return f
	}
	if s.types[id] != nil {
		return nil // The type is already defined, or is being defined.
	}
	if len(id) > idMax {
		return s.fault(t, reason{
			"its type arguments are nested too deeply", "use a type whose type arguments do not grow recursively",
		})
	}
	d := &model.Definition{
		Type: spelled, Doc: s.docs[t.Obj().Pos()], Local: t.Obj().Pkg() != nil && s.own(t.Obj().Pkg().Path()),
	}
	s.types[id] = d
	if d.Local {
		s.places[id] = t.Obj().Pos()
	}
	if f := s.define(d, t); f != nil {
		s.faults[id] = s.advise(f, t)
		return s.faults[id]
	}
	return nil
}

// idMax limits the length of a type ID. It stops generic types that contain ever larger instances of themselves.
const idMax = 4096

// maybeUnder is under, for a fault that may be nil.
func (f *fault) maybeUnder(step string) *fault {
	if f == nil {
		return nil
	}
	return f.under(step)
}

// define fills the definition of a declared type.
func (s *schemas) define(d *model.Definition, t *types.Named) *fault {
	form, bad := s.special(t)
	if bad != nil {
		return bad
	}
	if declared, _ := s.declared(t); declared != nil { // special has returned the fault
		return s.defineDeclared(d, t, declared)
	}
	if form != formKind {
		d.Form = form
		return nil
	}
	if isSealed(t) {
		return s.defineSealed(d, t)
	}
	if !s.hasJSONForm(t) {
		return s.defineByKind(d, t)
	}
	bad = s.try(func() *fault {
		bad := s.defineByKind(d, t)
		if bad == nil && s.prefersJSON(d, t) {
			bad = &fault{}
		}
		return bad
	})
	if bad != nil && !bad.unresolved && !bad.lacksImport {
		// The runtime could send the fields if another package has registered a union for one of them, so it is told
		// the form.
		d.Form, d.Fields, d.Underlying, d.NeedsRegistration = model.Text, nil, nil, d.Type.VisibleIn(s.pkg.Path())
		return nil
	}
	return bad
}

// try runs check. If check finds a fault, try drops the definitions and the warnings that check has produced.
func (s *schemas) try(check func() *fault) *fault {
	before, report, ignored := maps.Clone(s.types), s.lost, len(s.jsonIgnored)
	var lost []*types.Var
	s.lost = func(f *types.Var) { lost = append(lost, f) }
	bad := check()
	s.lost = report
	if bad != nil {
		maps.DeleteFunc(s.types, func(id string, _ *model.Definition) bool { return before[id] == nil })
		s.jsonIgnored = s.jsonIgnored[:ignored]
		return bad
	}
	for _, f := range lost {
		report(f)
	}
	return nil
}

// defineByKind fills the definition of a declared type whose underlying kind determines its encoding.
func (s *schemas) defineByKind(d *model.Definition, t *types.Named) (bad *fault) {
	under := t.Underlying()
	if st, ok := under.(*types.Struct); ok {
		d.Form = model.Structure
		if bad := s.sendFields(t, st); bad != nil {
			return bad
		}
		d.Fields, d.Whole, bad = s.fields(st)
		return bad
	}
	if it, ok := under.(*types.Interface); ok && it.NumMethods() > 0 {
		return s.interfaceFault(t, reasonInterface.why)
	}
	if bad := s.sendKind(under); bad != nil {
		return s.named(bad, t)
	}
	if d.Local {
		d.Constants = s.constants(t)
	}
	d.Underlying, bad = s.spell(under)
	return bad
}

// named makes a fault name the declared type instead of its underlying type, if the fault concerns the whole type.
func (s *schemas) named(f *fault, t types.Type) *fault {
	if len(f.steps) > 0 || f.unresolved || f.settled {
		return f
	}
	return s.fault(t, f.reason)
}

// sendKind checks a type whose kind determines its encoding.
func (s *schemas) sendKind(t types.Type) *fault {
	switch x := t.(type) {
	case *types.Basic:
		return s.sendBasic(x)
	case *types.Slice:
		return s.send(x.Elem()).maybeUnder("[]")
	case *types.Array:
		return s.send(x.Elem()).maybeUnder("[]")
	case *types.Pointer:
		return s.send(x.Elem())
	case *types.Map:
		return s.sendMap(x)
	case *types.Struct:
		return s.sendFields(t, x)
	case *types.Interface:
		if x.NumMethods() == 0 && !x.IsComparable() && x.NumEmbeddeds() == 0 {
			return nil
		}
		return s.fault(t, reasonInterface)
	case *types.Signature, *types.Chan:
		return s.fault(t, reasonFunc)
	default:
		return s.fault(t, reasonNoValue)
	}
}

// sendBasic checks a basic type.
func (s *schemas) sendBasic(t *types.Basic) *fault {
	switch {
	case t.Kind() == types.Invalid:
		return &fault{goType: "a type", unresolved: true}
	case t.Kind() == types.Uintptr, t.Kind() == types.UnsafePointer:
		return s.fault(t, reasonAddress)
	case t.Info()&types.IsUntyped != 0:
		return s.fault(t, reasonNoValue)
	default:
		return nil
	}
}

// sendMap checks a map.
func (s *schemas) sendMap(t *types.Map) *fault {
	if f := s.send(t.Key()); f != nil {
		return f.under("[key]")
	}
	if s.isInvalidKey(t.Key(), false) {
		return s.fault(t.Key(), reasonKey).under("[key]")
	}
	return s.send(t.Elem()).maybeUnder("[]")
}

// isInvalidKey reports whether a map key of this type is compared by identity, so that a decoded key would never equal
// the original. part is true for an element or a field of a key.
func (s *schemas) isInvalidKey(t types.Type, part bool) bool {
	form, _ := s.special(t)
	switch {
	case form == model.Encoded:
		declared, _ := s.declared(t)
		_, basic := declared.wire.Underlying().(*types.Basic)
		return part || !basic || types.IsInterface(t)
	case form == model.Discriminated || isSealed(t):
		return true
	case form == formRef || form == model.Message || types.Unalias(t) == errorType || form == model.AnyMessage:
		return true
	case form != formKind:
		return false
	}
	switch x := t.Underlying().(type) {
	case *types.Pointer:
		return true
	case *types.Interface:
		return part
	case *types.Array:
		return s.isInvalidKey(x.Elem(), true)
	case *types.Struct:
		for f := range x.Fields() {
			if s.isInvalidKey(f.Type(), true) {
				return true
			}
		}
	}
	return false
}

// errorType is the predeclared error.
var errorType = types.Universe.Lookup("error").Type()

// sendFields checks that the fields of a structure can be sent, and that no data would be lost silently.
func (s *schemas) sendFields(t types.Type, st *types.Struct) *fault {
	names := map[string]bool{}
	hidden := false
	if f := s.gather(t, st, "", names, &hidden); f != nil {
		return f
	}
	if len(names) == 0 && hidden {
		return s.fault(t, reason{
			"it has only unexported fields, which would be lost",
			"export them, or implement encoding.TextMarshaler and TextUnmarshaler",
		})
	}
	return nil
}

// gather checks the fields of st, which is the underlying structure of t. It includes the fields of flattened
// structures.
func (s *schemas) gather(t types.Type, st *types.Struct, path string, names map[string]bool, hidden *bool) *fault {
	for i := range st.NumFields() {
		f := st.Field(i)
		step := path + "." + f.Name()
		name, _, bad := parseTag(f, st.Tag(i))
		switch {
		case bad != nil:
			return s.atField(s.fault(f.Type(), *bad), f, step)
		case name == "-" || f.Name() == "_" || isLock(f.Type()) && (f.Embedded() || !f.Exported()):
		case isJSONIgnored(f, st.Tag(i)):
			s.jsonIgnored = append(s.jsonIgnored, ownedField{f, t})
			names["-"] = true // the structure has an exported field
		case s.flattens(f, st.Tag(i)):
			if inner, ok := f.Type().Underlying().(*types.Struct); ok {
				if bad := s.gather(f.Type(), inner, step, names, hidden); bad != nil {
					return s.atEmbedded(bad, f)
				}
			}
		case !f.Exported():
			*hidden = true
			if f.Embedded() && loses(f.Type()) {
				return s.atField(s.fault(f.Type(), reason{
					"the fields behind an unexported embedded pointer would be lost", "embed it by value",
				}), f, step)
			}
			// The user cannot tag a field of another module, so that gets no warning. The runtime refuses such a field
			// if it is not zero.
			if s.own(f.Pkg().Path()) && !isEmpty(f.Type()) {
				s.lost(f)
			}
		case names[name]:
			return s.atField(s.fault(f.Type(), reason{
				fmt.Sprintf("another field has the name %q too", name), fixDuplicate,
			}), f, step)
		default:
			names[name] = true
			if bad := s.send(f.Type()); bad != nil {
				bad = s.atField(bad, f, step)
				if bad.unresolved && bad.at == token.NoPos {
					bad.at = f.Pos()
				}
				return bad
			}
		}
	}
	return nil
}

// ownedField is a field with the structure type that has it.
type ownedField struct {
	*types.Var

	owner types.Type
}

// runtimeNames returns the names by which a running program knows the field. A main package has the path "main" there,
// except in its tests.
func (f ownedField) runtimeNames() []string {
	named, ok := types.Unalias(f.owner).(*types.Named)
	if !ok {
		return []string{"struct." + f.Name()}
	}
	names := []string{pathName(named) + "." + f.Name()}
	if named.Obj().Pkg().Name() == "main" {
		names = append(names, "main."+named.Obj().Name()+"."+f.Name())
	}
	return names
}

// isJSONIgnored reports whether an exported field has the tag json:"-" and no mobula tag.
func isJSONIgnored(f *types.Var, tag string) bool {
	_, tagged := reflect.StructTag(tag).Lookup("mobula")
	return !tagged && f.Exported() && reflect.StructTag(tag).Get("json") == "-"
}

// isLock reports whether a type is a synchronization primitive, which has no data that another process needs.
func isLock(t types.Type) bool {
	name := pathName(t)
	return strings.HasPrefix(name, "sync.") && name != "sync.Map"
}

// isEmpty reports whether a type has one value only.
func isEmpty(t types.Type) bool {
	st, ok := t.Underlying().(*types.Struct)
	return ok && st.NumFields() == 0
}

// fields describes the sent fields of a structure, and reports whether all its fields are sent.
func (s *schemas) fields(st *types.Struct) ([]model.Field, bool, *fault) {
	var out []model.Field
	whole := true
	for i := range st.NumFields() {
		f := st.Field(i)
		name, omit, _ := parseTag(f, st.Tag(i))
		flat := s.flattens(f, st.Tag(i))
		if name == "-" || f.Name() == "_" || !f.Exported() && !flat || isJSONIgnored(f, st.Tag(i)) {
			whole = false
			continue
		}
		t, bad := s.spell(f.Type())
		if bad != nil {
			return nil, false, bad.under("." + f.Name())
		}
		field := model.Field{
			Name: name, Source: f.Name(), Type: t, OmitEmpty: omit, Flat: flat, Embedded: f.Embedded(),
			Tag: st.Tag(i), Doc: s.docs[f.Pos()],
		}
		if inner, ok := f.Type().Underlying().(*types.Struct); ok && flat {
			if field.Inner, _, bad = s.fields(inner); bad != nil {
				return nil, false, bad.under("." + f.Name())
			}
		}
		out = append(out, field)
	}
	return out, whole, nil
}

// flattens reports whether the fields of an embedded field count as those of the structure itself.
func (s *schemas) flattens(f *types.Var, tag string) bool {
	if _, ok := f.Type().Underlying().(*types.Struct); !f.Embedded() || !ok ||
		reflect.StructTag(tag).Get("mobula") != "" {
		return false
	}
	form, bad := s.special(f.Type())
	return bad == nil && form == formKind
}

// loses reports whether leaving out an embedded pointer would hide exported fields.
func loses(t types.Type) bool {
	p, ok := t.Underlying().(*types.Pointer)
	if !ok {
		return false
	}
	st, ok := p.Elem().Underlying().(*types.Struct)
	if !ok {
		return false
	}
	for f := range st.Fields() {
		if f.Exported() {
			return true
		}
	}
	return false
}

// fieldNameMax is the longest name of a field on the wire, in bytes.
const fieldNameMax = 4 << 10

// parseTag reads the tag of a field: mobula:"name", with the option omitempty or omitzero if it has one, or "-" to skip
// it. The reason, if there is one, says what is wrong with it.
func parseTag(f *types.Var, tag string) (name string, omit bool, bad *reason) {
	value, tagged := reflect.StructTag(tag).Lookup("mobula")
	name, option, _ := strings.Cut(value, ",")
	switch {
	case name == "-" && option != "" || option != "" && option != "omitempty" && option != "omitzero":
		bad = &reason{fmt.Sprintf("its tag is mobula:%q", value), `write mobula:"name" or mobula:"name,omitempty"`}
	case len(name) > fieldNameMax || strings.ToValidUTF8(name, "") != name:
		bad = &reason{fmt.Sprintf("its name is not UTF-8 of at most %d bytes", fieldNameMax), "give it another name"}
	case tagged && name != "-" && !f.Exported():
		bad = &reason{"it has a mobula tag but is unexported", "export it, or remove the tag"}
	}
	if name == "" {
		name = f.Name()
	}
	return name, option != "", bad
}
