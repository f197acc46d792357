package runtimeenv

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/mobula-dev/mobula/internal/takeover"
	"github.com/mobula-dev/mobula/internal/takeover/guard"
)

const (
	// EnvVariable holds the runtime environment of a job or a worker, as JSON.
	EnvVariable = "MOBULA_RUNTIME_ENV"
	// SetupOnlyVariable tells a process to set up its environment and then exit.
	SetupOnlyVariable = "MOBULA_RUNTIME_ENV_ONLY"
	// nodeDirVariable names the node's directory, in which archives are unpacked.
	nodeDirVariable = "MOBULA_RUNTIME_DIR"
	// PathVariable is what a Python worker puts at the front of its module path after it has started.
	PathVariable = "MOBULA_DRIVER_PATH"
)

// A job may call functions in another language than its driver's. These variables, which users cannot set, distinguish
// the workers for those functions from the driver's own workers.
const (
	// LanguageVariable names the language of the workers.
	LanguageVariable = "MOBULA_WORKER_LANGUAGE"
	// ExecutableVariable names the Go program that they run.
	ExecutableVariable = "MOBULA_WORKER_EXECUTABLE"
	// SourceVariable names a directory of the driver's node. The workers start in a copy of it.
	SourceVariable = "MOBULA_WORKER_SOURCE"
)

// variableBytesMax is the largest size of a variable's name and value that Linux passes to a process: MAX_ARG_STRLEN,
// less "=" and the final zero.
const variableBytesMax = 128<<10 - 2 // limits.md: environmentVariable

// InvalidVariables says what is wrong with the environment variables for workers. It returns "" if they are valid.
func InvalidVariables(env map[string]string) string {
	for name, value := range env {
		switch {
		case len(name)+len(value) > variableBytesMax && name != EnvVariable: // See SplitVariable.
			return fmt.Sprintf("environment variable %s has %d bytes; the system's limit is %d, including the name",
				name, len(value), variableBytesMax)
		case name == "" || strings.ContainsAny(name, "=\x00") || strings.ContainsRune(value, 0):
			return fmt.Sprintf("environment variable %q is malformed", name)
		case takeover.Reserved(name), name == guard.EnvMark, name == LanguageVariable,
			name == ExecutableVariable, name == SourceVariable:
			return fmt.Sprintf("environment variable %s is reserved", name)
		}
	}
	return ""
}

// reference matches ${NAME} in the value of a variable.
var reference = regexp.MustCompile(`\$\{([A-Za-z_][A-Za-z0-9_]*)\}`)

// SetVariables adds the environment's variables to vars.
func (r *Env) SetVariables(vars map[string]string) {
	for _, name := range slices.Sorted(maps.Keys(r.EnvVars)) {
		vars[name] = expand(r.EnvVars[name], vars)
	}
}

// expand replaces each ${NAME} in a value with that variable from vars, or else from the node's environment.
func expand(value string, vars map[string]string) string {
	return reference.ReplaceAllStringFunc(value, func(match string) string {
		name := match[2 : len(match)-1]
		if v, ok := vars[name]; ok && v != value {
			return v
		}
		return os.Getenv(name)
	})
}

// SplitVariable continues a runtime environment that is too long for one variable in further variables, which a
// Python worker joins again.
func SplitVariable(vars map[string]string) {
	for name, part := EnvVariable, 1; len(name)+len(vars[name]) > variableBytesMax; part++ {
		next, text, cut := EnvVariable+"_PART_"+strconv.Itoa(part), vars[name], variableBytesMax-len(name)
		for i := 1; i < utf8.UTFMax && !utf8.RuneStart(text[cut]); i++ {
			cut--
		}
		vars[name], vars[next] = text[:cut], text[cut:]
		name = next
	}
}
