// Package model is what code generators work from: the functions and actors of one package, their parameters and results
// as schemas, and their options. It says nothing about Go's type checker, so that a generator for another language needs
// nothing else.
//
// The package is pure: it does no I/O, keeps no state, and the order of maps never shows in what it returns.
package model

// Name is the name of a declared type or of a type parameter.
type Name struct {
	// Path is the import path of the declaring package; empty for a type parameter and for what the language declares.
	Path string
	// Package is the name of the declaring package.
	Package string
	// Name is the declared identifier.
	Name string
}

// Package is everything in one package that can be called remotely. Lists are sorted by name.
type Package struct {
	// Path is the import path; it begins the identity of everything in the package.
	Path string
	// Name is the name of the package.
	Name string
	// Functions are the functions that run as tasks.
	Functions []*Function
	// Actors are the types whose values live in a process of the cluster.
	Actors []*Actor
	// Types has the definition of every declared type that a signature reaches, by Type.ID.
	Types Types
	// Doc is the doc comment of the package.
	Doc string
	// Errors are the errors to which the package gives a name that other programs know.
	Errors []*ErrorType
	// JSONIgnored are the fields that its signatures reach and that are not sent because of the tag json:"-", named as stub.OmitJSONIgnored takes them.
	JSONIgnored []string
}

// ErrorType is a registered type of errors, or one registered error.
type ErrorType struct {
	// Name is the identifier in the source: of the type, or of the variable.
	Name string
	// Registered is the name that other programs know.
	Registered string
	// Doc is the doc comment.
	Doc string
	// Fields are what is sent of an error beside its text.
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
	// Signature is that of the source; in a generic function its types mention the type parameters.
	Signature Signature
	// Options are those of the annotation.
	Options Options
	// TypeParams are the type parameters of a generic function.
	TypeParams []TypeParam
	// Instances are what is registered: exactly one without type arguments, or one for each listed instantiation of a
	// generic function, sorted by ID.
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
	// Fingerprint changes whenever the values that go over the wire do; see Package.Fingerprint.
	Fingerprint uint64
}

// Signature is what a function takes and returns, and how the source is to be called.
type Signature struct {
	// Params are the parameters, without a leading context.
	Params []Param
	// Results are the results, without a trailing error. A constructor has none: its result is the actor.
	Results []Param
	// Context is true if the source takes a context before everything else.
	Context bool
	// Fails is true if the source returns an error after everything else.
	Fails bool
	// Stream is true if the only result is a stream of values. Its Type is that of one value.
	Stream bool
	// StreamFails is true if the source gives an error with each value of the stream; the first that is not nil ends it.
	StreamFails bool
	// Optional are parameters of another language's function that can be left out: they are fields of a structure called OptionalName.
	Optional     []Param
	OptionalName string
	// Variadic is true if the last parameter of the source is variadic. Its Type is a slice: that is what is sent.
	Variadic bool
	// NilResults are the positions of the results that a return statement sets to nil together with a nil error.
	NilResults []int
}

// Param is a parameter or a result.
type Param struct {
	// Name is the identifier in the source; empty or "_" if it has none.
	Name string
	// Type is what is sent.
	Type *Type
	// Wire is the name by which another language takes the argument; empty where it goes by its position.
	Wire string
	// Doc is what is to be said of an optional parameter.
	Doc string
	// Spread is true if another language takes the elements of this slice as arguments of their own.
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
	// Constructors make an actor; at least one.
	Constructors []*Constructor
	// Methods are what can be called on it.
	Methods []*Function
}

// Constructor makes an actor.
type Constructor struct {
	Function
	// Zero is true if the source has no constructor: the actor starts as the zero value of its type.
	Zero bool
}
