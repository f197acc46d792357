package submission

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/mobula-dev/mobula/internal/redact"
	"github.com/mobula-dev/mobula/internal/spelling"
)

// PackageScheme begins the URI of an uploaded package. The package's name follows it.
const PackageScheme = "gcs://"

// PackageBytesMax limits an uploaded package.
const PackageBytesMax = 100 << 20 // limits.md: packageBytes

// RuntimeEnv is a runtime environment as the client has sent it. The Python client interprets the fields that
// Environment lacks.
type RuntimeEnv map[string]json.RawMessage

// Environment has the fields of a runtime environment that the service reads.
type Environment struct {
	// EnvVars are environment variables. ${NAME} in a value is expanded.
	EnvVars map[string]string
	// WorkingDir and PyModules are URIs.
	WorkingDir string
	PyModules  []string
	// Installs says that the environment has packages for pip, uv or conda.
	Installs bool
	// SetupSeconds limits the setup. 0 means the default, and a negative number means no limit.
	SetupSeconds float64
}

// knownFields are the fields that Mobula honours. Ray's own client may add those of rayFields, which say which Ray to
// install.
var (
	knownFields = []string{
		"conda", "config", "env_vars", "excludes", "pip", "py_executable", "py_modules", "uv",
		"worker_process_setup_hook", "working_dir",
	}
	rayFields = []string{"_inject_current_ray", "_ray_commit", "_ray_release"}
)

// Check is Parse for a new submission, which must not have an unknown field. Ray passes such a field to its plugins,
// but Mobula has none.
func (e RuntimeEnv) Check() error {
	if _, err := e.Parse(); err != nil {
		return err
	}
	var values map[string]*string
	_ = json.Unmarshal(e["env_vars"], &values) // Parse has checked the type, but takes null for an empty string.
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if values[name] == nil {
			return fmt.Errorf(`the variable %.100q in runtime_env.env_vars has no value: write "" for an empty one`,
				name)
		}
	}
	for _, field := range slices.Sorted(maps.Keys(e)) {
		if !e.Has(field) || slices.Contains(knownFields, field) || slices.Contains(rayFields, field) {
			continue
		}
		if near := spelling.Nearest(field[:min(len(field), 100)], knownFields); near != "" {
			return fmt.Errorf("runtime_env has the unknown field %.100q: did you mean %s?", field, near)
		}
		return fmt.Errorf("runtime_env has the unknown field %.100q: its fields are %s", field,
			strings.Join(knownFields, ", "))
	}
	return nil
}

// Has reports whether a field is set to something other than null.
func (e RuntimeEnv) Has(field string) bool { return len(e[field]) > 0 && string(e[field]) != "null" }

// Parse checks a runtime environment, and returns the fields that the service reads.
func (e RuntimeEnv) Parse() (Environment, error) {
	for _, field := range []string{
		"container", "image_uri", "java_jars", "mpi", "nsight", "_nsight", "rocprof_sys", "_rocprof_sys",
	} {
		if e.Has(field) {
			return Environment{}, fmt.Errorf("runtime_env.%s is not supported: use pip, uv or conda, "+
				"or start the nodes in the environment that you need", field)
		}
	}
	env := Environment{Installs: e.Has("pip") || e.Has("uv") || e.Has("conda")}
	var config struct {
		SetupSeconds float64 `json:"setup_timeout_seconds"`
	}
	err := errors.Join(
		e.decode("env_vars", "an object of strings", &env.EnvVars),
		e.decode("working_dir", "a string", &env.WorkingDir),
		e.decode("py_modules", "an array of strings", &env.PyModules),
		e.decode("config", "an object with a number for setup_timeout_seconds", &config))
	if err != nil {
		return Environment{}, err
	}
	env.SetupSeconds = config.SetupSeconds
	return env, env.check()
}

func (e RuntimeEnv) decode(field, want string, into any) error {
	if e.Has(field) && json.Unmarshal(e[field], into) != nil {
		return fmt.Errorf("runtime_env.%s must be %s", field, want)
	}
	return nil
}

// With returns a copy in which a field has another value: a string, a slice or a map of strings, or a RuntimeEnv.
func (e RuntimeEnv) With(field string, value any) RuntimeEnv {
	changed := RuntimeEnv{}
	maps.Copy(changed, e)
	changed[field], _ = json.Marshal(value) // These types always encode.
	return changed
}

// Redacted returns the environment without the values of its variables.
func (e RuntimeEnv) Redacted() RuntimeEnv {
	if !e.Has("env_vars") {
		return e
	}
	var vars map[string]string
	_ = json.Unmarshal(e["env_vars"], &vars) // Whatever cannot be read is left out.
	for name := range vars {
		vars[name] = "(hidden)"
	}
	return e.With("env_vars", vars)
}

// WithoutLogins returns the environment without the secrets in its URLs.
func (e RuntimeEnv) WithoutLogins() RuntimeEnv {
	shown := make(RuntimeEnv, len(e))
	for field, value := range e {
		shown[field] = json.RawMessage(redact.URLs(string(value)))
	}
	return shown
}

// URIs returns the working directory, if there is one, and the modules.
func (e Environment) URIs() []string {
	if e.WorkingDir == "" {
		return e.PyModules
	}
	return slices.Concat([]string{e.WorkingDir}, e.PyModules)
}

// Packages returns the names of the uploaded packages that the environment needs, each once.
func (e Environment) Packages() []string {
	var names []string
	for _, uri := range e.URIs() {
		if name, ok := strings.CutPrefix(uri, PackageScheme); ok && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// fetchedSchemes are those of the URIs that the Python client fetches.
var fetchedSchemes = []string{"file", "http", "https", "s3", "gs", "azure", "abfs", "abfss"}

// urisMax limits the directories and modules of an environment, because the owner keeps a file open for each package.
const urisMax = 64

func (e Environment) check() error {
	for _, name := range slices.Sorted(maps.Keys(e.EnvVars)) {
		if name == "" || strings.ContainsAny(name, "=\x00") || strings.ContainsRune(e.EnvVars[name], 0) {
			return fmt.Errorf(
				"runtime_env.env_vars has the variable %.100q, which is empty or has an = or a NUL character", name,
			)
		}
		if name == "MOBULA_PROCESS" || strings.HasPrefix(name, "MOBULA_ROLE") {
			return fmt.Errorf("runtime_env.env_vars cannot set %.100s, which belongs to Mobula", name)
		}
	}
	if len(e.URIs()) > urisMax {
		return fmt.Errorf("runtime_env may have at most %d directories and modules", urisMax)
	}
	for _, uri := range e.URIs() {
		switch scheme, rest, _ := strings.Cut(uri, "://"); {
		case scheme+"://" == PackageScheme:
			if err := CheckPackageName(rest); err != nil {
				return err
			}
		case rest == "" || !slices.Contains(fetchedSchemes, scheme):
			return fmt.Errorf("%.200q in runtime_env is not a gcs:// URI, "+
				"or one with the scheme %s: upload a local directory as a package first",
				redact.URLs(uri), strings.Join(fetchedSchemes, ", "))
		}
	}
	return nil
}

var packageName = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.+!-]{0,199}\.(zip|whl)$`)

// CheckPackageName says what is wrong with the name of a package. A valid name is safe as the name of a file.
func CheckPackageName(name string) error {
	if !packageName.MatchString(name) {
		return fmt.Errorf("the package name %.100q must consist of at most 200 letters, "+
			"digits and _.+!- characters, followed by .zip or .whl", name)
	}
	return nil
}
