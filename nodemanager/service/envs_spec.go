package service

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/redact"
	"github.com/mobula-dev/mobula/nodemanager/artifact"
	"github.com/mobula-dev/mobula/nodemanager/workerpool"
)

const (
	// envRuntime holds the runtime environment of a job or a worker, as JSON.
	envRuntime = "MOBULA_RUNTIME_ENV"
	// envRuntimeOnly tells a process to set up its environment and then exit.
	envRuntimeOnly = "MOBULA_RUNTIME_ENV_ONLY"
	// envRuntimeDir names the node's directory, in which archives are unpacked.
	envRuntimeDir = "MOBULA_RUNTIME_DIR"
	// envPath is what a Python worker puts at the front of its module path after it has started.
	envPath = "MOBULA_DRIVER_PATH"
)

// setupTimeout is the default limit on the setup of a runtime environment. setupForever stands for no limit.
const (
	setupTimeout = 10 * time.Minute // limits.md: environmentBuild
	setupForever = 365 * 24 * time.Hour
)

// runtimeEnv is the part of a Python runtime environment that the node reads. The client has validated the environment,
// and has merged a task's environment with its submitter's. The module mobula._runtime_env, which runs first in such a
// worker, applies the rest.
type runtimeEnv struct {
	EnvVars      map[string]string `json:"env_vars"`
	WorkingDir   string            `json:"working_dir"`
	PyModules    []string          `json:"py_modules"`
	PyExecutable string            `json:"py_executable"`
	Pip          json.RawMessage   `json:"pip"`
	UV           json.RawMessage   `json:"uv"`
	Conda        json.RawMessage   `json:"conda"`
	UVProject    json.RawMessage   `json:"_uv_project"` // the project of a driver under `uv run`
	// WorkingDir is a snapshot whose packages are installed for Node.js workers.
	NPM    bool `json:"npm"`
	Config struct {
		SetupTimeoutSeconds float64 `json:"setup_timeout_seconds"`
		EagerInstall        *bool   `json:"eager_install"`
		// Start is "fork", the default, to fork workers from a zygote, or "spawn" to start each one as a new
		// interpreter.
		Start string `json:"start"`
	} `json:"config"`
}

// parseRuntimeEnv decodes and checks a runtime environment.
func parseRuntimeEnv(text string) (runtimeEnv, error) {
	var r runtimeEnv
	if text == "" {
		return r, nil
	}
	if !strings.HasPrefix(strings.TrimSpace(text), "{") {
		return r, errors.New("the runtime environment is not a JSON object")
	}
	if err := json.Unmarshal([]byte(text), &r); err != nil {
		return r, fmt.Errorf("the runtime environment: %w", err)
	}
	if s := r.Config.Start; s != "" && s != "fork" && s != "spawn" {
		return r, fmt.Errorf("config.start of a runtime environment is %q; it can be fork or spawn", s)
	}
	if r.NPM && !artifact.IsSnapshot(r.WorkingDir) {
		return r, fmt.Errorf("npm needs a working_dir that the driver has sent to its node, not %q",
			redact.URLs(r.WorkingDir))
	}
	if reason := invalidEnv(r.EnvVars); reason != "" {
		return r, fmt.Errorf("env_vars of a runtime environment: %s", reason)
	}
	return r, nil
}

// hasInterpreter reports whether the environment brings its own interpreter.
func (r *runtimeEnv) hasInterpreter() bool {
	return r.PyExecutable != "" || len(r.Conda) > 0 || len(r.UVProject) > 0
}

// changes reports whether the environment's workers must start through mobula._runtime_env.
func (r *runtimeEnv) changes() bool {
	return r.WorkingDir != "" || len(r.PyModules) > 0 || r.hasInterpreter() || len(r.Pip) > 0 || len(r.UV) > 0
}

// builds reports whether the setup may take long or fail. It then runs once, before all workers.
func (r *runtimeEnv) builds() bool {
	return r.hasInterpreter() || len(r.Pip) > 0 || len(r.UV) > 0 ||
		slices.ContainsFunc(append(r.PyModules, r.WorkingDir), fetched)
}

// fetched reports whether a URI names anything other than a directory on this machine.
func fetched(uri string) bool {
	path, local := strings.CutPrefix(uri, "file://")
	archive := slices.ContainsFunc([]string{".zip", ".whl", ".tar.gz", ".tgz", ".tar.xz"}, func(s string) bool {
		return strings.HasSuffix(path, s)
	})
	return uri != "" && (!local || archive)
}

// timeout returns how long the setup may take.
func (r *runtimeEnv) timeout() time.Duration {
	switch s := r.Config.SetupTimeoutSeconds; {
	case s < 0 || s > setupForever.Seconds():
		return setupForever
	case s == 0:
		return setupTimeout
	default:
		return time.Duration(s * float64(time.Second))
	}
}

// apply changes the spec of a Python worker as the runtime environment demands. dir is the node's directory.
func (r *runtimeEnv) apply(spec *workerpool.Spec, dir string) {
	if r.changes() {
		spec.Env[envRuntimeDir] = dir
		spec.Args[len(spec.Args)-1] = "mobula._runtime_env" // That module then runs mobula._zygote.
		spec.TakeoverTimeout = r.timeout()
	}
	if r.Config.Start == "spawn" {
		spec.Fork = false
	}
}

var reference = regexp.MustCompile(`\$\{([A-Za-z_][A-Za-z0-9_]*)\}`)

// setVariables adds the environment's variables to vars.
func (r *runtimeEnv) setVariables(vars map[string]string) {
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

// refusedRuntimeEnv returns the error for calls whose runtime environment is invalid.
func refusedRuntimeEnv(t *template, err error) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_RUNTIME_ENV,
		Message:   err.Error(),
		Function:  t.name,
		Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
	}
}

// environment returns what distinguishes a template's workers from the job's default workers: the template's variables,
// its runtime environment, its language if that is not the driver's, and the directory that must be copied for it.
// The result is empty if the default workers can run the template.
func (t *template) environment() map[string]string {
	more := make(map[string]string)
	switch text := t.options.GetRuntimeEnv(); text {
	case "":
		maps.Copy(more, t.options.GetEnv())
	case t.job.workers.env[envRuntime]:
	default:
		maps.Copy(more, t.options.GetEnv())
		more[envRuntime] = text
	}
	if t.language != t.job.language || t.frame.GetExecutable() != "" {
		more[envLanguage] = t.language.String()
		if t.language == mobulav1.Language_LANGUAGE_GO {
			more[envExecutable] = t.frame.GetExecutable()
		}
	}
	if dir := t.missingDirectory(); dir != "" {
		more[envSource] = dir
	}
	return more
}

// runtimeOf returns the runtime environment of the job's workers that have that environment key.
func (j *job) runtimeOf(env string) runtimeEnv {
	r, _ := parseRuntimeEnv(j.runtimeText(env)) // It was checked when the job or the template was registered.
	return r
}

// runtimeText is runtimeOf as JSON.
func (j *job) runtimeText(env string) string {
	if text, ok := j.workers.envs[env][envRuntime]; ok {
		return text
	}
	return j.workers.env[envRuntime]
}

// sortedEnvironments returns the environments of a job in the order of their keys.
func (j *job) sortedEnvironments() []*environment {
	list := make([]*environment, 0, len(j.workers.environments))
	for _, key := range slices.Sorted(maps.Keys(j.workers.environments)) {
		list = append(list, j.workers.environments[key])
	}
	return list
}
