package stub

import (
	"slices"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Language is one in which a foreign function is written.
type Language = mobulav1.Language

// The languages of foreign functions.
const (
	Python     = mobulav1.Language_LANGUAGE_PYTHON
	TypeScript = mobulav1.Language_LANGUAGE_TYPESCRIPT
)

// Module is a module of another language.
type Module = core.Module

// ForeignModule registers a module with what its stubs believe of it. mobula.Init has that compared with what the module is.
func ForeignModule(language Language, name, contract string) *Module {
	return core.RegisterModule(language, name, contract)
}

// ForeignInfo describes a function, a constructor or a method that another language serves.
type ForeignInfo struct {
	// Language is that of the function.
	Language Language
	// Module has it; without one its calls are not checked.
	Module *Module
	// Name is the whole name: that of its module, and its own within it.
	Name string
	// Params are the names of its parameters, for errors.
	Params []string
	// Returns is the number of results.
	Returns int
	// Stream says that the only result is a stream.
	Stream bool
	// Options are those that hold where a call gives none.
	Options []mobula.Option
}

// ForeignFunction returns a function of another language.
func ForeignFunction(i ForeignInfo) *Func {
	return i.of(mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION, nil)
}

// ForeignConstructor returns what makes actors of a class of another language.
func ForeignConstructor(c *Class, i ForeignInfo) *Func {
	return i.of(mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR, c)
}

// ForeignMethod returns a method of actors of another language.
func ForeignMethod(c *Class, i ForeignInfo) *Func {
	return i.of(mobulav1.TemplateKind_TEMPLATE_KIND_METHOD, c)
}

func (i ForeignInfo) of(kind mobulav1.TemplateKind, c *Class) *Func {
	options := i.Options
	if c != nil && kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		options = c.Options
	}
	return core.Foreign(&Func{
		Kind: kind, Name: i.Name, Language: i.Language, Params: i.Params, Returns: max(i.Returns, 1), Stream: i.Stream, Class: c,
		Believed: i.Module.Concerning(i.Name),
	}, options)
}

// Given counts the optional arguments that are given.
func Given(given ...bool) int {
	n := 0
	for _, g := range given {
		if g {
			n++
		}
	}
	return n
}

// Reach returns how many optional arguments have to be sent by their position, so that the last that is given is among them.
func Reach(given ...bool) int {
	for i, g := range slices.Backward(given) {
		if g {
			return i + 1
		}
	}
	return 0
}

// Optional appends an optional argument by its position, if it or one behind it is given.
func Optional[T any](c *Call, v T) {
	if !c.Full() {
		core.Arg(c, v)
	}
}

// Named appends an argument by its parameter's name.
func Named[T any](c *Call, name string, v T) { core.Keyword(c, name, v) }

// NamedRef does the same with a ref.
func NamedRef[T any](c *Call, name string, r mobula.Ref[T]) {
	mobula.ArgOf(c, r)
	c.Name(name)
}

// Each appends each of several values as an argument of its own.
func Each[T any](c *Call, values []T) {
	for _, v := range values {
		core.Arg(c, v)
	}
}

// EachRef does the same with refs.
func EachRef[T any](c *Call, refs []mobula.Ref[T]) {
	for _, r := range refs {
		mobula.ArgOf(c, r)
	}
}
