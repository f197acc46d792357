// Package core holds what the public Go API, the generated stubs and the worker share: the registry of remote
// functions, calls under construction, the task that a context belongs to, and errors as values.
package core

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"google.golang.org/protobuf/proto"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/codec"
	"github.com/mobula-dev/mobula/internal/contract"
	"github.com/mobula-dev/mobula/internal/spelling"
)

// Option changes the options of a call, an actor or a function.
type Option struct{ Apply func(*mobulav1.Options) error }

// Handlers run a function in a worker; which one is set depends on the kind.
type (
	// FunctionHandler runs a task.
	FunctionHandler func(ctx context.Context, in *Args, out *Results) error
	// ConstructorHandler creates an actor.
	ConstructorHandler func(ctx context.Context, in *Args) (any, error)
	// MethodHandler runs a method of an actor.
	MethodHandler func(ctx context.Context, actor any, in *Args, out *Results) error
)

// Func is one registered function, constructor or method.
type Func struct {
	Kind        mobulav1.TemplateKind
	Name        string
	Fingerprint uint64
	Params      []string
	Returns     int
	Stream      bool   // its only result is a stream of values
	Class       *Class // the class of a constructor or a method
	// Language is the language of the function; unset means Go. A cross-language function is not registered (see
	// Python), and its results are portable.
	Language mobulav1.Language
	// Program is the absolute path of the program that serves a Go function of another program. It is empty for all
	// other functions.
	Program string
	// Believed is the contract that the stubs of a cross-language function expect. If it is empty, calls are not
	// checked.
	Believed    string
	Function    FunctionHandler
	Constructor ConstructorHandler
	Method      MethodHandler

	// A function type with the parameters and results that are sent; nil if the generated code predates this field.
	signature reflect.Type
	options   *mobulav1.Options
	plain     template // the template of a call without options
	err       error    // why it cannot be called
	// ownContract returns the contract that calls of this program's method carry. It is nil for everything else.
	ownContract func() string
}

// Class is one registered actor class.
type Class struct {
	Name    string
	Options []Option
}

// registry holds what generated code registered while package variables were initialised.
var registry struct {
	mu      sync.RWMutex // guards the fields below
	funcs   map[string]*Func
	schemas map[string]string // the schemas of packages, by import path
	modules []*Module         // the cross-language modules that have stubs
	setup   WorkerSetup       // nil if the program has no set-up function
}

// Register adds a function to the registry. A package variable cannot return an error, so the function's calls and
// Problems report any mistake.
func Register(f *Func, options []Option, types []reflect.Type) *Func {
	f.options = &mobulav1.Options{Streaming: f.Stream}
	for _, o := range options {
		if err := o.Apply(f.options); err != nil && f.err == nil {
			f.err = fmt.Errorf("%s: %w", f.Name, err)
		}
	}
	if len(types) == 1 && types[0].Kind() == reflect.Func {
		f.signature = types[0]
		types = slices.Collect(f.sent)
	}
	for _, t := range types {
		if err := codec.Check(t); err != nil && f.err == nil {
			f.err = fmt.Errorf("%s: %w", f.Name, err)
		}
	}
	f.plain = template{f: f, options: f.options, key: f}
	if f.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		f.ownContract = sync.OnceValue(f.describe)
	}
	registry.mu.Lock()
	defer registry.mu.Unlock()
	if registry.funcs == nil {
		registry.funcs = make(map[string]*Func)
	}
	if registry.funcs[f.Name] != nil {
		f.err = fmt.Errorf("%s is registered twice: two generated files name it; run go generate", f.Name)
		return f
	}
	registry.funcs[f.Name] = f
	return f
}

// CrossLanguage completes a function that another language serves. It is not registered, because this process does not
// serve it.
func CrossLanguage(f *Func, options []Option) *Func {
	f.options = &mobulav1.Options{Streaming: f.Stream}
	for _, o := range options {
		if err := o.Apply(f.options); err != nil && f.err == nil {
			f.err = fmt.Errorf("%s: %w", f.Name, err)
		}
	}
	f.plain = template{f: f, options: f.options, key: f}
	return f
}

// sent yields the types of the parameters and results.
func (f *Func) sent(yield func(reflect.Type) bool) {
	for t := range f.signature.Ins() {
		if !yield(t) {
			return
		}
	}
	for t := range f.signature.Outs() {
		if !yield(t) {
			return
		}
	}
}

// Lookup returns the function with that name, or nil.
func Lookup(name string) *Func {
	registry.mu.RLock()
	defer registry.mu.RUnlock()
	return registry.funcs[name]
}

// MovedMethods returns the methods that differ from the named method only in the package of their class.
func MovedMethods(name string) (moved []*Func) {
	dot := strings.LastIndexByte(name, '.')
	if dot < 0 {
		return nil
	}
	registry.mu.RLock()
	defer registry.mu.RUnlock()
	for _, f := range registry.funcs {
		if f.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD && f.Class != nil && f.Name != name &&
			strings.HasSuffix(f.Name, name[dot:]) && contract.SameClass(f.Class.Name, name[:dot]) {
			moved = append(moved, f)
		}
	}
	return moved
}

// Unknown returns the error of a call of a function that is not registered.
func Unknown(name string) error {
	registry.mu.RLock()
	defer registry.mu.RUnlock()
	message := fmt.Sprintf("function %s is not in this program", name)
	if near := spelling.NearestFunction(name, slices.Sorted(maps.Keys(registry.funcs))); near != "" {
		message += ": did you mean " + near + "?"
	}
	return &Error{Value: &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_NOT_FOUND, Message: message}}
}

// Infos lists the registered functions, for the handshake, in order of name.
func Infos() []*mobulav1.FunctionInfo {
	registry.mu.RLock()
	defer registry.mu.RUnlock()
	infos := make([]*mobulav1.FunctionInfo, 0, len(registry.funcs))
	for _, f := range registry.funcs {
		infos = append(infos, &mobulav1.FunctionInfo{Name: f.Name, Fingerprint: f.Fingerprint})
	}
	slices.SortFunc(infos, func(a, b *mobulav1.FunctionInfo) int { return strings.Compare(a.GetName(), b.GetName()) })
	return infos
}

// template is a function together with the options of a call, as a session's template.
type template struct {
	f       *Func
	options *mobulav1.Options
	key     any
}

// templateOf merges the options of a call into those of its function.
func templateOf(f *Func, options []Option) (*template, error) {
	if len(options) == 0 {
		return &f.plain, f.err
	}
	if f.err != nil {
		return nil, f.err
	}
	merged := proto.CloneOf(f.options)
	for _, o := range options {
		if o.Apply == nil {
			continue
		}
		if err := o.Apply(merged); err != nil {
			return nil, fmt.Errorf("%s: %w", f.Name, err)
		}
	}
	key, err := proto.MarshalOptions{Deterministic: true}.Marshal(merged)
	if err != nil {
		return nil, fmt.Errorf("%s: options: %w", f.Name, err)
	}
	return &template{f: f, options: merged, key: optionsKey{f: f, options: string(key)}}, nil
}

type optionsKey struct {
	f       *Func
	options string
}

// Key implements session.TemplateSource.
func (t *template) Key() any { return t.key }

// Template implements session.TemplateSource.
func (t *template) Template() *mobulav1.Template {
	class := ""
	if t.f.Class != nil {
		class = t.f.Class.Name
	}
	language := cmp.Or(t.f.Language, mobulav1.Language_LANGUAGE_GO)
	believed := t.f.Believed
	if t.f.ownContract != nil { // the actor may be of another build
		believed = t.f.ownContract()
	}
	return &mobulav1.Template{
		Class:       class,
		Kind:        t.f.Kind,
		Name:        t.f.Name,
		Language:    language,
		Fingerprint: t.f.Fingerprint,
		NumReturns:  uint32(t.f.Returns),
		Options:     t.options,
		Portable:    language != mobulav1.Language_LANGUAGE_GO || t.f.Program != "",
		Executable:  t.f.Program,
		Contract:    believed,
	}
}
