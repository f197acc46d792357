package parse

import (
	"fmt"
	"go/types"
	"slices"
	"strings"

	"github.com/mobula-dev/mobula/codegen/model"
)

// codecExample shows the two functions of a codec.
const codecExample = "write func EncodeX(T) W and func DecodeX(W) T, each of which may also return an error"

// codec records a function that has the directive //mobula:codec.
func (sc *fileScan) codec(m *functionMark) {
	switch {
	case !m.has(directiveCodec):
	case m.decl.Recv != nil:
		sc.refuse(m, directiveCodec)
	case m.directives[directiveCodec][0].Args != "":
		sc.problem(m.directives[directiveCodec][0].ArgsPos, BadCodec, "//mobula:codec has no options",
			"the function's signature says which types it converts", "remove them")
	default:
		sc.s.marks.codecs = append(sc.s.marks.codecs, m)
	}
}

// partner returns the name of the other function of a codec, and whether the given function is the encoder. It returns
// "" if a codec has no such name.
func partner(name string) (other string, encodes bool) {
	for _, pair := range [][2]string{{"Encode", "Decode"}, {"encode", "decode"}} {
		for i, verb := range pair {
			if rest, ok := strings.CutPrefix(name, verb); ok {
				return pair[1-i] + rest, i == 0
			}
		}
	}
	return "", false
}

// addCodecs pairs the functions of a package's codecs.
func (c *catalog) addCodecs(pkg *types.Package, marks []*functionMark) {
	for _, m := range marks {
		name, at := m.decl.Name.Name, m.decl.Name.Pos()
		other, encodes := partner(name)
		switch {
		case other == "":
			c.problem(at, BadCodec, "function "+name+" is neither an encoder nor a decoder",
				"its name does not start with Encode or Decode", codecExample)
		case !slices.ContainsFunc(marks, func(m *functionMark) bool { return m.decl.Name.Name == other }):
			c.problem(at, BadCodec, "function "+name+" is only half of a codec",
				"no function "+other+" of this package has //mobula:codec", "add it")
		case encodes:
			encode, _ := pkg.Scope().Lookup(name).(*types.Func)
			decode, _ := pkg.Scope().Lookup(other).(*types.Func)
			d, bad := newCodec(encode, decode)
			if bad != nil {
				c.problem(at, BadCodec, fmt.Sprintf("functions %s and %s are not a codec", name, other), bad.why,
					bad.fix)
				continue
			}
			c.add(d)
		}
	}
	for _, d := range c.byPackage[pkg.Path()] {
		if inner := c.visible(indirect(d.wire), pkg.Path()); inner != nil && inner.encode != nil {
			c.problem(d.at, BadCodec, "function "+d.encode.Name()+" returns a type that has a codec itself",
				"the conversions might never finish",
				"return a type without a codec, such as a struct that holds the value")
		}
	}
}

// newCodec checks the signatures of a codec.
func newCodec(encode, decode *types.Func) (*declaration, *reason) {
	if encode == nil || decode == nil {
		return nil, &reason{"the package declares one of the names twice", "rename one of the declarations"}
	}
	value, wire := conversion(encode)
	decoded, result := conversion(decode)
	if value == nil || decoded == nil {
		return nil, &reason{
			"each must have one parameter, one result beside an error, and no type parameters", codecExample,
		}
	}
	if strings.Contains(encode.Signature().String()+decode.Signature().String(), "invalid type") {
		return nil, &reason{
			"a type in their signatures cannot be resolved", "make the package compile, apart from what is generated",
		}
	}
	if !types.Identical(value, result) || !types.Identical(wire, decoded) {
		return nil, &reason{"the decoder does not take the encoder's result and return its parameter", codecExample}
	}
	named, ok := types.Unalias(indirect(value)).(*types.Named)
	if !ok || types.IsInterface(named) && named != types.Unalias(value) {
		return nil, &reason{
			key(value) + " is neither a declared type nor a pointer to a concrete one",
			"declare a type for it, and let the functions convert that",
		}
	}
	if hasFixedForm(named) {
		return nil, &reason{
			key(named) + " is sent in the same way in all programs",
			"declare a type of your own for it, and let the functions convert that",
		}
	}
	return &declaration{
		typ: named, path: encode.Pkg().Path(), at: encode.Pos(), encode: encode, decode: decode, wire: wire,
	}, nil
}

// hasFixedForm reports whether the runtime itself relies on how a type is sent.
func hasFixedForm(t *types.Named) bool {
	_, native := nativeForms[pathName(t)]
	it, isInterface := t.Underlying().(*types.Interface)
	return native || t.Obj().Pkg() == nil || hasMethod(t, "MobulaEncodeRef") || isInterface && it.NumMethods() == 0
}

// conversion returns the parameter and the result of a function of a codec. It returns nils if the function has another
// shape.
func conversion(fn *types.Func) (from, to types.Type) {
	sig := fn.Signature()
	results := sig.Results()
	fails := results.Len() == 2 && types.Unalias(results.At(1).Type()) == errorType
	if sig.TypeParams().Len() > 0 || sig.Variadic() || sig.Params().Len() != 1 || results.Len() != 1 && !fails {
		return nil, nil
	}
	return sig.Params().At(0).Type(), results.At(0).Type()
}

// codec describes a codec whose types are known to be sendable.
func (s *schemas) codec(d *declaration) model.Codec {
	value, _ := conversion(d.encode)
	out := model.Codec{
		Encode: d.encode.Name(), EncodeFails: d.encode.Signature().Results().Len() == 2,
		Decode: d.decode.Name(), DecodeFails: d.decode.Signature().Results().Len() == 2,
	}
	out.Type, _ = s.spell(value)
	out.Wire, _ = s.spell(d.wire)
	return out
}

// prefersJSON reports whether a type with JSON methods is sent as JSON although its fields could be sent. That is so in
// two cases:
//
//   - It contains a sealed interface. Stubs of earlier generators send such a type as JSON.
//   - It belongs to another module, and most of its fields would be lost, as with the Quantity of Kubernetes.
func (s *schemas) prefersJSON(d *model.Definition, t *types.Named) bool {
	if !d.Type.VisibleIn(s.pkg.Path()) {
		return false // The generated file could not tell the runtime.
	}
	for _, id := range s.types.Reach(model.Signature{Params: []model.Param{{Type: d.Type}}}) {
		if inner := s.types[id]; inner.Form == model.Discriminated && inner.NeedsRegistration {
			return true
		}
	}
	st, ok := t.Underlying().(*types.Struct)
	if !ok || d.Local {
		return false
	}
	lost := 0
	for i := range st.NumFields() {
		f := st.Field(i)
		hidden := !f.Exported() && !f.Embedded() && f.Name() != "_" && !isLock(f.Type()) && !isEmpty(f.Type())
		if hidden || isJSONIgnored(f, st.Tag(i)) {
			lost++
		}
	}
	return lost > len(s.types.Flat(d.Fields))
}
