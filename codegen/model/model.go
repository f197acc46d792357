// Package model defines the input of the code generators: the functions and actors of one package, with their
// signatures and options. It does not depend on Go's type checker, so a generator for another language needs only this
// package.
//
// The package is pure: it does no I/O, keeps no state, and its results never depend on the order of a map.
package model

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Name is the name of a declared type or of a type parameter.
type Name struct {
	// Path is the import path of the declaring package. It is empty for type parameters and predeclared types.
	Path string
	// Package is the name of the declaring package.
	Package string
	// Name is the declared identifier.
	Name string
}

// VisibleIn reports whether the package with an import path can refer to the name.
func (n Name) VisibleIn(path string) bool {
	first, _ := utf8.DecodeRuneInString(n.Name)
	return n.Path == "" || n.Path == path || unicode.IsUpper(first) && n.Package != "main" && importable(n.Path, path)
}

// importable reports whether Go's rule for internal directories allows the package from to import path.
func importable(path, from string) bool {
	elements := strings.Split(path, "/")
	for i, element := range slices.Backward(elements) {
		if element == "internal" {
			parent := strings.Join(elements[:i], "/")
			return from == parent || strings.HasPrefix(from, parent+"/") || parent == ""
		}
	}
	return true
}

// Package is everything in one package that can be called remotely. Lists are sorted by name.
type Package struct {
	// Path is the import path, which is the prefix of every ID in the package.
	Path string
	// Name is the name of the package.
	Name string
	// Functions are the functions that run as tasks.
	Functions []*Function
	// Actors are the types whose values live in a process of the cluster.
	Actors []*Actor
	// Setups are the functions that set workers up, in the order of the source, in which they run.
	Setups []*Setup
	// Types has the definition of every declared type that a signature reaches, by Type.ID.
	Types Types
	// Doc is the doc comment of the package.
	Doc string
	// Errors are the errors that the package registers by name.
	Errors []*ErrorType
	// JSONIgnored lists the fields that the signatures reach but that are not sent, because they have the tag json:"-".
	// The names have the format that stub.OmitJSONIgnored takes.
	JSONIgnored []string
	// Codecs are the codecs that the package declares, in source order.
	Codecs []Codec
	// Registered are the definitions whose form the package tells the runtime: its own unions, and the types that have
	// NeedsRegistration.
	Registered []*Definition
}

// Codec is a pair of functions that convert a type to the type that is sent, and back.
type Codec struct {
	// Type is the type that Encode takes, and Wire is the type that it returns.
	Type, Wire *Type
	// Encode and Decode are the identifiers of the functions.
	Encode, Decode string
	// EncodeFails and DecodeFails are true if the function also returns an error.
	EncodeFails, DecodeFails bool
}

// ErrorType is a registered error type or sentinel error.
type ErrorType struct {
	// Name is the identifier in the source: of the type, or of the variable.
	Name string
	// Registered is the name that other programs know.
	Registered string
	// Doc is the doc comment.
	Doc string
	// Fields are the fields that are sent with the error's message.
	Fields []Field
}

// Types maps the ID of a declared type to its definition.
type Types map[string]*Definition

// Function is a function, a constructor or a method.
type Function struct {
	// Name is the identifier in the source.
	Name string
	// Doc is the doc comment, without comment markers and directives.
	Doc string
	// Signature is the declared signature. In a generic function, its types refer to the type parameters.
	Signature Signature
	// Options are those of the annotation.
	Options Options
	// TypeParams are the type parameters of a generic function.
	TypeParams []TypeParam
	// Instances are the registered instances, sorted by ID. A generic function has one for each listed instantiation.
	// Any other function has exactly one, without type arguments.
	Instances []Instance
}

// Generic reports whether the function has type parameters.
func (f *Function) Generic() bool { return len(f.TypeParams) > 0 }

// Instance is one registered form of a function.
type Instance struct {
	// ID is the identity under which it is registered and called: "import/path.Func", "import/path.Func[float64]",
	// "import/path.NewType" or "import/path.Type.Method".
	ID string
	// Args are the type arguments; none if the function is not generic.
	Args []*Type
	// Signature has the arguments in place of the type parameters.
	Signature Signature
	// Fingerprint changes whenever the wire format of the arguments or results changes. See Types.Fingerprint.
	Fingerprint uint64
}

// Signature describes a function's parameters and results, and how generated code must call the function.
type Signature struct {
	// Params are the parameters, without a leading context.
	Params []Param
	// Results are the results, without a trailing error. A constructor has none: its result is the actor.
	Results []Param
	// Context is true if the function's first parameter is a context.
	Context bool
	// Fails is true if the function's last result is an error.
	Fails bool
	// Stream is true if the only result is a stream of values. Its Type is that of one value.
	Stream bool
	// StreamFails is true if the stream yields an error with each value. The first non-nil error ends the stream.
	StreamFails bool
	// Optional are the optional parameters of a function in another language. The stub takes them as the fields of a
	// structure called OptionalName.
	Optional     []Param
	OptionalName string
	// Variadic is true if the last parameter is variadic. Its Type is a slice, because its values are sent as one
	// slice.
	Variadic bool
	// NilResults are the positions of the results that a return statement sets to nil together with a nil error.
	NilResults []int
}

// Param is a parameter or a result.
type Param struct {
	// Name is the identifier in the source; empty or "_" if it has none.
	Name string
	// Type is the type of the value that is sent.
	Type *Type
	// Wire is the keyword by which another language takes the argument. It is empty for a positional argument.
	Wire string
	// Doc is the doc comment of an optional parameter.
	Doc string
	// Spread is true if another language takes the elements of this slice as separate arguments.
	Spread bool
	// View is true if the function only reads the parameter, in place, while it runs.
	View bool
}

// TypeParam is a type parameter of a generic function.
type TypeParam struct {
	// Name is the identifier in the source.
	Name string
	// Constraint is the constraint: a declared type, a union, or any.
	Constraint *Type
}

// Actor is a type whose values live in one process and are called there.
type Actor struct {
	// Name is the identifier of the type in the source.
	Name string
	// ID is the identity of the class: "import/path.Type".
	ID string
	// Doc is the doc comment, without comment markers and directives.
	Doc string
	// Options are those of the annotation.
	Options Options
	// Constructors are the functions that create the actor. There is at least one.
	Constructors []*Constructor
	// Methods are the methods that can be called remotely.
	Methods []*Function
}

// Constructor is a function that creates an actor.
type Constructor struct {
	Function
	// Zero is true if the source has no constructor: the actor starts as the zero value of its type.
	Zero bool
}
