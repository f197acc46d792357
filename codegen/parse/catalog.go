package parse

import (
	"bytes"
	"fmt"
	"go/token"
	"go/types"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/tools/go/packages"

	"github.com/mobula-dev/mobula/codegen/model"
)

// catalog has the codecs and unions that the parsed packages declare.
//
// The generated file of the declaring package registers each of them, and the registration applies to the whole
// program. So a package may rely on the declarations of the packages that it imports, and must not send a type whose
// form another package of its program changes.
type catalog struct {
	fset     *token.FileSet
	list     *listing
	sources  map[string]*source
	problems *problems
	// all has the declarations by the key of their type, and byPackage has them by import path. Both are in the order
	// of packages and of their source.
	all, byPackage map[string][]*declaration
	// closures caches the results of closure.
	closures map[string]map[string]bool
}

// declaration is a codec or a union.
type declaration struct {
	// typ is the declared type that it applies to.
	typ *types.Named
	// path is the import path of the declaring package.
	path string
	at   token.Pos

	// encode and decode are the functions of a codec, and wire is the result of encode. They are nil for a union.
	encode, decode *types.Func
	wire           types.Type

	// cases, discriminator and tagKind describe a union.
	cases         []unionCase
	discriminator string
	tagKind       model.Kind
	// ofStubs is true for a union of another language. Its stubs register it, and none of its cases is boxed.
	ofStubs bool
}

// form returns the form that a declaration gives its type. It returns formKind for nil.
func (d *declaration) form() model.Form {
	switch {
	case d == nil:
		return formKind
	case d.encode != nil:
		return model.Encoded
	default:
		return model.Discriminated
	}
}

// key identifies a declared type.
func key(t types.Type) string { return types.TypeString(types.Unalias(t), nil) }

// catalog returns the declarations of all packages that were type-checked. The first call reports their problems.
func (c *checker) catalog(ps *problems) *catalog {
	c.catalogOnce.Do(func() {
		c.catalogOf = &catalog{
			fset:      c.fset,
			list:      c.list,
			sources:   c.sources,
			problems:  ps,
			all:       map[string][]*declaration{},
			byPackage: map[string][]*declaration{},
			closures:  map[string]map[string]bool{},
		}
		for _, path := range slices.Sorted(maps.Keys(c.sources)) {
			s := c.sources[path]
			if pkg := c.node(s.meta.ID).pkg; pkg != nil {
				c.catalogOf.addCodecs(pkg, s.marks.codecs)
				c.catalogOf.addUnions(pkg, s.marks)
			}
		}
	})
	return c.catalogOf
}

// problem adds a problem.
func (c *catalog) problem(at token.Pos, code Code, what, why, fix string) {
	c.problems.add(c.fset.Position(at), code, what, why, fix)
}

// add adds a declaration, unless a program would have two for its type.
func (c *catalog) add(d *declaration) {
	for _, other := range c.all[key(d.typ)] {
		if c.together(d.path, other.path) {
			first, second := other, d
			if !own(c.list.all[d.path]) {
				first, second = d, other
			}
			c.problem(second.at, DuplicateDirective,
				fmt.Sprintf("package %s already declares a codec or a union for %s", first.path, key(d.typ)),
				"a program sends each type in one way", "remove this declaration, and use that package's")
			return
		}
	}
	c.all[key(d.typ)] = append(c.all[key(d.typ)], d)
	c.byPackage[d.path] = append(c.byPackage[d.path], d)
}

// visible returns the declaration for a type in a package or in the packages that it imports. It returns nil if there
// is none.
func (c *catalog) visible(t types.Type, path string) *declaration {
	for _, d := range c.all[key(t)] {
		if c.closure(path)[d.path] {
			return d
		}
	}
	return nil
}

// closure returns the import paths of a package and of all its dependencies.
func (c *catalog) closure(path string) map[string]bool {
	if c.closures[path] == nil {
		found := map[string]bool{}
		packages.Visit([]*packages.Package{c.list.all[path]}, nil,
			func(p *packages.Package) { found[p.PkgPath] = true })
		c.closures[path] = found
	}
	return c.closures[path]
}

// together reports whether two packages are known to be parts of one program.
func (c *catalog) together(a, b string) bool {
	for path := range c.sources {
		if found := c.closure(path); found[a] && found[b] {
			return true
		}
	}
	return false
}

// importFix says how the package with an import path can use a declaration that it does not import.
func (c *catalog) importFix(d *declaration, path string) string {
	if c.list.all[d.path].Name == "main" || c.closure(d.path)[path] {
		return "move its codec or union from package " + d.path +
			" to a package that this package can import, and import that"
	}
	return fmt.Sprintf("add import _ %q, which declares how to send it", d.path)
}

// declared returns the codec or the union of a type, or nil. It returns a fault if the program has a declaration that
// the package does not import.
func (s *schemas) declared(t types.Type) (*declaration, *fault) {
	if len(s.catalog.all) == 0 {
		return nil, nil
	}
	if d := s.catalog.visible(t, s.pkg.Path()); d != nil {
		return d, nil
	}
	for _, d := range s.catalog.all[key(t)] {
		if s.catalog.together(d.path, s.pkg.Path()) {
			bad := s.fault(t, reason{
				"another package of the program changes how it is sent", s.catalog.importFix(d, s.pkg.Path()),
			})
			bad.lacksImport = true
			return nil, bad.settle()
		}
	}
	return nil, nil
}

// defineDeclared fills the definition of a type that has a codec or a union.
func (s *schemas) defineDeclared(d *model.Definition, t *types.Named, declared *declaration) (bad *fault) {
	d.Form, d.Interface = declared.form(), types.IsInterface(t)
	if d.Form == model.Discriminated {
		return s.defineUnion(d, declared)
	}
	if bad = s.send(declared.wire); bad == nil {
		d.Underlying, bad = s.spell(declared.wire)
	}
	if bad != nil {
		return bad.under("." + declared.encode.Name() + "()").settle()
	}
	return nil
}

// forms checks the package's own codecs and unions, and lists what its generated file registers. It runs after all
// other types are defined.
func (d *describer) forms(m *model.Package) {
	s := d.schemas
	mine := map[string]bool{}
	for _, declared := range s.catalog.byPackage[m.Path] {
		if declared.ofStubs || !d.sendable(declared.typ, declared.at, "type "+s.short(declared.typ),
			declared.typ.Obj().Name(), "") {
			continue
		}
		if declared.encode != nil {
			m.Codecs = append(m.Codecs, s.codec(declared))
		} else {
			spelled, _ := s.spell(declared.typ) // checked by sendable
			mine[spelled.ID()] = true
		}
	}
	for _, def := range m.Types.Sorted() {
		s.unboxCases(def)
		if def.NeedsRegistration || mine[def.Type.ID()] {
			m.Registered = append(m.Registered, def)
		}
	}
}

// registersForms reports whether a generated file of a dependency registers a codec or a union.
func registersForms(p *packages.Package) bool {
	return p.Module != nil && slices.ContainsFunc(p.GoFiles, func(path string) bool {
		if name := filepath.Base(path); name != StubFile && name != p.Name+".go" {
			return false
		}
		text, err := os.ReadFile(path)
		return err == nil && HasHeader(text) &&
			(bytes.Contains(text, []byte(".Codec[")) || bytes.Contains(text, []byte(".Union(")))
	})
}
