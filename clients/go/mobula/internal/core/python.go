package core

import (
	"sync"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// pythonFuncs are the Python and TypeScript functions, classes and methods that this process has named. A session
// identifies a template by its Func, so each Func is created only once. They are not in the registry, because this
// process does not serve them.
var pythonFuncs = struct {
	mu     sync.Mutex // guards the field below
	byName map[pythonName]*Func
}{byName: make(map[pythonName]*Func)}

type pythonName struct {
	language mobulav1.Language
	kind     mobulav1.TemplateKind
	name     string
	stream   bool
}

// Python returns the Func of a Python function, constructor or method. The name is "module.function", "module.Class" or
// "module.Class.method". The class is set for a constructor or a method.
func Python(kind mobulav1.TemplateKind, name, class string) *Func {
	return crossLanguageFunc(pythonName{language: mobulav1.Language_LANGUAGE_PYTHON, kind: kind, name: name}, class)
}

// TypeScript is like Python, for code in TypeScript. The name is "module#function", "module#Class" or
// "module#Class.method".
func TypeScript(kind mobulav1.TemplateKind, name, class string) *Func {
	return crossLanguageFunc(pythonName{language: mobulav1.Language_LANGUAGE_TYPESCRIPT, kind: kind, name: name}, class)
}

func crossLanguageFunc(key pythonName, class string) *Func {
	pythonFuncs.mu.Lock()
	defer pythonFuncs.mu.Unlock()
	if f := pythonFuncs.byName[key]; f != nil {
		return f
	}
	f := &Func{
		Kind: key.kind, Name: key.name, Returns: 1, Stream: key.stream, Language: key.language,
		options: &mobulav1.Options{Streaming: key.stream},
	}
	if class != "" {
		f.Class = &Class{Name: class}
	}
	f.plain = template{f: f, options: f.options, key: f}
	pythonFuncs.byName[key] = f
	return f
}
