package contract

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Connect is the name of a function that every module has, and that does nothing. Drivers call it with the contract of
// the whole module when they connect.
const Connect = "<connect>"

// staleMax limits the number of functions that an error lists.
const staleMax = 10

// Stale returns an error if the functions in a file do not match the callers' contract, and nil if all calls work.
// served looks a function up by its name, and returns nil if there is none.
func Stale(believed, file string, served func(name string) *Func) *mobulav1.ErrorValue {
	set, err := Parse(believed)
	if err != nil {
		return nil // The contract may use the syntax of a later version. The call itself will reveal a mismatch.
	}
	var broken []string
	for _, name := range slices.Sorted(maps.Keys(set.Funcs)) {
		caller, function := set.Funcs[name], served(name)
		if function == nil {
			broken = append(broken, fmt.Sprintf("%s: it is gone\n  stubs:  %s", name, caller.line(name)))
		} else if differences := Differences(caller, function); len(differences) > 0 {
			broken = append(broken, fmt.Sprintf("%s: %s\n  stubs:  %s\n  served: %s", name,
				strings.Join(differences, "; "), caller.line(name), function.line(name)))
		}
	}
	if len(broken) == 0 {
		return nil
	}
	if more := len(broken) - staleMax; more > 0 {
		broken = append(broken[:staleMax], fmt.Sprintf("and %d more", more))
	}
	return &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_STALE_STUBS, Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		Message: "the caller's stubs were generated for another version of " + file + ":\n" +
			strings.Join(broken, "\n"),
		Hint: "generate them again with mobula-gen, or go back to the version that they were generated for",
	}
}

// line returns the function's line of a contract.
func (f *Func) line(name string) string {
	first, _, _ := strings.Cut(f.String(), "\n")
	return name + first
}
