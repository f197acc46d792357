package core

import (
	"sync"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// programFuncs are the functions of other Go programs that this process has named. Each is made once, since a session
// knows a template by its Func.
var programFuncs = struct {
	mu     sync.Mutex // guards the field below
	byName map[[2]string]*Func
}{byName: make(map[[2]string]*Func)}

// OfProgram returns the Func of a function of another Go program, which is given by its absolute path.
func OfProgram(program, name string) *Func {
	key := [2]string{program, name}
	programFuncs.mu.Lock()
	defer programFuncs.mu.Unlock()
	if f := programFuncs.byName[key]; f != nil {
		return f
	}
	f := &Func{
		Kind:    mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION,
		Name:    name,
		Returns: 1,
		Program: program,
		options: new(mobulav1.Options),
	}
	f.plain = template{f: f, options: f.options, key: f}
	programFuncs.byName[key] = f
	return f
}
