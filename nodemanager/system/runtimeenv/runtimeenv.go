package runtimeenv

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mobula-dev/mobula/internal/redact"
	"github.com/mobula-dev/mobula/nodemanager/system/artifact"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

// SetupTimeout is the default limit on the setup of a runtime environment. setupForever stands for no limit.
const (
	SetupTimeout = 10 * time.Minute // limits.md: environmentBuild
	setupForever = 365 * 24 * time.Hour
)

// Env is the part of a runtime environment that the node reads. The client has validated the environment, and has
// merged a task's environment with its submitter's. The module mobula._runtime_env, which runs first in a Python
// worker, applies the rest.
type Env struct {
	EnvVars      map[string]string `json:"env_vars"`
	WorkingDir   string            `json:"working_dir"`
	PyModules    []string          `json:"py_modules"`
	PyExecutable string            `json:"py_executable"`
	Pip          json.RawMessage   `json:"pip"`
	UV           json.RawMessage   `json:"uv"`
	Conda        json.RawMessage   `json:"conda"`
	UVProject    json.RawMessage   `json:"_uv_project"` // the project of a driver under `uv run`
	// NPM says that WorkingDir is a snapshot whose packages are installed for Node.js workers.
	NPM    bool `json:"npm"`
	Config struct {
		SetupTimeoutSeconds float64 `json:"setup_timeout_seconds"`
		EagerInstall        *bool   `json:"eager_install"`
		// Start is "fork", the default, to fork workers from a zygote, or "spawn" to start each one as a new
		// interpreter.
		Start string `json:"start"`
	} `json:"config"`
	// hasPluginFields says that the environment has a field that only a plugin can apply.
	hasPluginFields bool
}

// ownFields are the fields that Mobula's clients define, except those whose names start with an underscore.
var ownFields = []string{
	"conda", "config", "env_vars", "excludes", "npm", "pip", "py_executable", "py_modules", "uv",
	"worker_process_setup_hook", "working_dir",
}

// Parse decodes and checks a runtime environment.
func Parse(text string) (Env, error) {
	var r Env
	if text == "" {
		return r, nil
	}
	if !strings.HasPrefix(strings.TrimSpace(text), "{") {
		return r, errors.New("the runtime environment is not a JSON object")
	}
	if err := json.Unmarshal([]byte(text), &r); err != nil {
		return r, fmt.Errorf("the runtime environment: %w", err)
	}
	var fields map[string]json.RawMessage
	_ = json.Unmarshal([]byte(text), &fields) // The text is a JSON object.
	for name := range fields {
		r.hasPluginFields = r.hasPluginFields || !strings.HasPrefix(name, "_") && !slices.Contains(ownFields, name)
	}
	if s := r.Config.Start; s != "" && s != "fork" && s != "spawn" {
		return r, fmt.Errorf("config.start of a runtime environment is %q; it can be fork or spawn", s)
	}
	if r.NPM && !artifact.IsSnapshot(r.WorkingDir) {
		return r, fmt.Errorf("npm needs a working_dir that the driver has sent to its node, not %q",
			redact.URLs(r.WorkingDir))
	}
	if reason := InvalidVariables(r.EnvVars); reason != "" {
		return r, fmt.Errorf("env_vars of a runtime environment: %s", reason)
	}
	return r, nil
}

// HasInterpreter reports whether the environment brings its own interpreter.
func (r *Env) HasInterpreter() bool {
	return r.PyExecutable != "" || len(r.Conda) > 0 || len(r.UVProject) > 0
}

// Changes reports whether the environment's workers must start through mobula._runtime_env.
func (r *Env) Changes() bool {
	return r.WorkingDir != "" || len(r.PyModules) > 0 || r.Builds()
}

// Builds reports whether the setup may take long or fail. It then runs once, before all workers.
func (r *Env) Builds() bool {
	return r.HasInterpreter() || len(r.Pip) > 0 || len(r.UV) > 0 || r.hasPluginFields ||
		slices.ContainsFunc(append(r.PyModules, r.WorkingDir), IsFetched)
}

// timeout returns how long the setup may take.
func (r *Env) timeout() time.Duration {
	switch s := r.Config.SetupTimeoutSeconds; {
	case s < 0 || s > setupForever.Seconds():
		return setupForever
	case s == 0:
		return SetupTimeout
	default:
		return time.Duration(s * float64(time.Second))
	}
}

// Apply changes the spec of a Python worker as the runtime environment demands. dir is the node's directory.
func (r *Env) Apply(spec *workerpool.Spec, dir string) {
	if r.Changes() {
		spec.Env[nodeDirVariable] = dir
		spec.Args[len(spec.Args)-1] = "mobula._runtime_env" // That module then runs mobula._zygote.
		spec.TakeoverTimeout = r.timeout()
	}
	if r.Config.Start == "spawn" {
		spec.Fork = false
	}
}

// NotForNode says which part of a runtime environment Node.js workers do not support. It returns "" if they support all
// of it.
func (r *Env) NotForNode() string {
	switch {
	case IsFetched(r.WorkingDir):
		return "the working_dir of a TypeScript function must be a directory on this machine, not " +
			redact.URLs(r.WorkingDir)
	case len(r.PyModules) > 0 || r.PyExecutable != "" || len(r.Pip) > 0 || len(r.UV) > 0 || len(r.Conda) > 0:
		return "the runtime environment of a TypeScript function supports only env_vars and working_dir; " +
			"install packages in that directory with npm"
	}
	return ""
}

// IsFetched reports whether a URI names anything other than a directory on this machine.
func IsFetched(uri string) bool {
	path, local := strings.CutPrefix(uri, "file://")
	archive := slices.ContainsFunc([]string{".zip", ".whl", ".tar.gz", ".tgz", ".tar.xz"}, func(s string) bool {
		return strings.HasSuffix(path, s)
	})
	return uri != "" && (!local || archive)
}
