// Package variables takes the configurations of set-up functions out of the environment, because they may have secrets
// that subprocesses must not inherit.
//
// That must precede the init functions of the program. Of the packages whose imports are initialized, Go initializes
// the one with the first import path next. This package imports only syscall, and sorts before os, so it precedes every
// package that imports os. Do not add an import.
package variables

import "syscall"

// Prefix begins the name of each such variable.
const Prefix = "MOBULA_GO_SETUP_"

// taken has the values by the variables' names. It does not change.
var taken = take()

func take() map[string]string {
	values := map[string]string{}
	for _, pair := range syscall.Environ() {
		if len(pair) < len(Prefix) || pair[:len(Prefix)] != Prefix {
			continue
		}
		for i := range len(pair) {
			if pair[i] == '=' {
				values[pair[:i]] = pair[i+1:]
				_ = syscall.Unsetenv(pair[:i]) // It cannot fail.
				break
			}
		}
	}
	return values
}

// Get returns the value that a variable had when the process started.
func Get(name string) string { return taken[name] }
