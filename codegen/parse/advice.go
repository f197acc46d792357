package parse

import "go/types"

// A user cannot edit a type of another module. So the fix of a fault depends on who owns the innermost declared type
// around it.

// fixDuplicate is the fix for two fields of one name.
const fixDuplicate = "give one another name with a mobula tag"

// settle marks the fix of a fault as one that the user can follow, and returns the fault.
func (f *fault) settle() *fault {
	f.settled = true
	return f
}

// short returns a type as the user's source would write it.
func (s *schemas) short(t types.Type) string {
	return types.TypeString(t, func(p *types.Package) string {
		if p == s.pkg {
			return ""
		}
		return p.Name()
	})
}

// advise returns the fault of a declared type with a fix that the user can follow.
func (s *schemas) advise(f *fault, t *types.Named) *fault {
	out := *f
	pkg := t.Obj().Pkg()
	_, isFunc := t.Underlying().(*types.Signature)
	switch elsewhere := s.catalog.all[key(t)]; {
	case f.unresolved || pkg == nil:
	case len(elsewhere) > 0 && s.catalog.visible(t, s.pkg.Path()) == nil:
		out.reason.fix, out.settled = s.catalog.importFix(elsewhere[0], s.pkg.Path()), true
	case f.settled:
	case s.own(pkg.Path()):
		out.settled = true
	case isLock(t):
		out.reason, out.settled = reason{"it only synchronizes the goroutines of one process", "leave it out"}, true
	case !isFunc && nameOf(t.Obj()).VisibleIn(s.pkg.Path()): // Otherwise the type around it gets the codec.
		out.reason.fix, out.settled = "declare a codec for "+s.short(t)+" with //mobula:codec", true
	}
	return &out
}

// interfaceFault returns the fault of an interface whose cases are not known.
func (s *schemas) interfaceFault(t *types.Named, why string) *fault {
	if !nameOf(t.Obj()).VisibleIn(s.pkg.Path()) && !s.own(t.Obj().Pkg().Path()) {
		return s.fault(t, reason{why, reasonInterface.fix})
	}
	return s.fault(t, reason{
		why, "list its types with //mobula:union, declare a codec with //mobula:codec, or use a concrete type",
	}).settle()
}

// atField returns the fault of a structure, given the fault of its field.
func (s *schemas) atField(f *fault, field *types.Var, step string) *fault {
	out := f.under(step)
	if f.field == "" && s.own(field.Pkg().Path()) {
		out.field, out.fieldSteps = field.Name(), len(f.steps)
	}
	return out
}

// atEmbedded returns the fault of a structure, given the fault of an embedded structure whose fields it gets.
func (s *schemas) atEmbedded(f *fault, field *types.Var) *fault {
	embedded, ok := types.Unalias(field.Type()).(*types.Named)
	if !ok || s.own(embedded.Obj().Pkg().Path()) {
		return f
	}
	if f.reason.fix == fixDuplicate && !f.settled && s.own(field.Pkg().Path()) {
		out := *f
		out.reason.fix = "give the embedded field " + field.Name() + " a name with a mobula tag"
		return out.settle()
	}
	return s.advise(f, embedded)
}
