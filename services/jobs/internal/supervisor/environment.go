package supervisor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/mobula-dev/mobula/internal/registry"
	"github.com/mobula-dev/mobula/internal/workdir"
	"github.com/mobula-dev/mobula/services/jobs/internal/archive"
	"github.com/mobula-dev/mobula/services/jobs/submission"
)

// The variables with which a supervisor tells the clients' init about the submission.
const (
	// envConfig is Ray's variable. It is a JSON object with "runtime_env" and "metadata". Each uploaded package is
	// named by the path of its archive.
	envConfig = "RAY_JOB_CONFIG_JSON_ENV_VAR"
	// envDir is the supervisor's private directory.
	envDir = "MOBULA_SUBMISSION_DIR"
)

const (
	shell = "/bin/sh"
	// setupTimeout is the default limit on the setup of a runtime environment, and setupForever stands for no limit.
	setupTimeout, setupForever = 10 * time.Minute, 365 * 24 * time.Hour
	// stopGrace is the default time from the stop signal to SIGKILL, and stopGraceMax the longest.
	stopGrace, stopGraceMax = 3 * time.Second, 24 * time.Hour
)

// prepare sets up the runtime environment, and returns the command of the entrypoint. Installers write to output.
func (s *supervisor) prepare(output *os.File) (command, error) {
	var given submission.RuntimeEnv
	if err := json.Unmarshal(s.spec.RuntimeEnv, &given); err != nil {
		return command{}, err
	}
	env, err := given.Parse()
	if err != nil {
		return command{}, err
	}
	c := command{
		args: []string{shell, "-c", s.spec.Entrypoint}, env: s.variables(env.EnvVars), stdout: output, stderr: output,
	}
	if c.signal, c.grace, err = stopSettings(c.env); err != nil {
		return command{}, err
	}
	limit := setupLimit(env.SetupSeconds)
	ctx, cancel := context.WithTimeout(s.stopping, limit)
	defer cancel()
	l, err := s.install(ctx, given, env, c.env, output)
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("it took longer than %v (config.setup_timeout_seconds)", limit)
	}
	if err != nil {
		return command{}, err
	}
	if c.dir = cmp.Or(l.Directory, s.spec.Dir); l.Directory == "" && !workdir.Usable(c.dir) {
		c.dir = filepath.Join(s.root, "scratch")
		if err := os.Mkdir(c.dir, 0o700); err != nil {
			return command{}, err
		}
	}
	l.export(c.env)
	if err := l.python.addLaunchers(s.spec.Entrypoint, filepath.Join(s.root, "launchers"), c.env); err != nil {
		return command{}, err
	}
	c.env[envConfig], err = s.jobConfig(given, env)
	return c, err
}

func setupLimit(seconds float64) time.Duration {
	if seconds < 0 || seconds > setupForever.Seconds() {
		return setupForever
	}
	return cmp.Or(time.Duration(seconds*float64(time.Second)), setupTimeout)
}

var reference = regexp.MustCompile(`\$\{([A-Za-z_][A-Za-z0-9_]*)\}`)

// variables returns the environment of the entrypoint, before its modules and packages are known.
func (s *supervisor) variables(envVars map[string]string) map[string]string {
	base := make(map[string]string)
	for _, kv := range os.Environ() {
		name, value, _ := strings.Cut(kv, "=")
		base[name] = value
	}
	for name, value := range s.spec.Env {
		if base[name] = value; value == "" {
			delete(base, name)
		}
	}
	base["MOBULA_ADDRESS"], base["PYTHONUNBUFFERED"], base[envDir] = s.nodeDir, "1", s.root
	// Frameworks pass this variable to other nodes.
	base["RAY_ADDRESS"] = cmp.Or(registry.ClusterAddress(s.nodeDir), s.nodeDir)
	if url := s.spec.Port.urlHere(); url != "" {
		base["RAY_API_SERVER_ADDRESS"] = url
	}
	vars := maps.Clone(base)
	for name, value := range envVars {
		vars[name] = reference.ReplaceAllStringFunc(value, func(match string) string {
			return base[match[2:len(match)-1]]
		})
	}
	return vars
}

// stopSettings reads Ray's variables that say how an entrypoint is stopped.
func stopSettings(vars map[string]string) (syscall.Signal, time.Duration, error) {
	name := cmp.Or(vars["RAY_JOB_STOP_SIGNAL"], "SIGTERM")
	signal, known := map[string]syscall.Signal{"SIGTERM": syscall.SIGTERM, "SIGINT": syscall.SIGINT}[name]
	if !known {
		return 0, 0, fmt.Errorf("RAY_JOB_STOP_SIGNAL is %.40q, but must be SIGTERM or SIGINT", name)
	}
	text := vars["RAY_JOB_STOP_WAIT_TIME_S"]
	if text == "" {
		return signal, stopGrace, nil
	}
	if seconds, err := strconv.ParseFloat(text, 64); err == nil && seconds >= 0 && seconds <= stopGraceMax.Seconds() {
		return signal, time.Duration(seconds * float64(time.Second)), nil
	}
	return 0, 0, fmt.Errorf("RAY_JOB_STOP_WAIT_TIME_S is %.40q, but must be from 0 to %v seconds", text,
		stopGraceMax.Seconds())
}

// configBytesMax leaves room for the name of envConfig in the 128 KiB that Linux allows for a variable.
const configBytesMax = 128<<10 - 2 - len(envConfig)

// jobConfig returns the value of envConfig. If the packages do not fit, the value names a file that has them too.
func (s *supervisor) jobConfig(given submission.RuntimeEnv, env submission.Environment) (string, error) {
	local, err := replaceURIs(given, env, func(_ int, name string) (string, error) { return s.packagePath(name), nil })
	if err != nil {
		return "", err
	}
	metadata := map[string]string{"job_submission_id": s.spec.ID, "job_name": s.spec.ID}
	maps.Copy(metadata, s.spec.Metadata)
	text, err := json.Marshal(map[string]any{"runtime_env": local, "metadata": metadata})
	if err != nil || len(text) <= configBytesMax {
		return string(text), err
	}
	path := filepath.Join(s.root, "job_config.json")
	if err := os.WriteFile(path, text, 0o600); err != nil {
		return "", err
	}
	return submission.PlainJSON(map[string]any{
		"runtime_env": local.WithoutPackages(), "metadata": metadata, "runtime_env_file": path,
	})
}

// workingDirIndex is the index with which replaceURIs names the working directory.
const workingDirIndex = -1

// replaceURIs returns a runtime environment in which each URI of an uploaded package is replaced. replace gets the
// index of the module, and the package's name.
func replaceURIs(
	given submission.RuntimeEnv, env submission.Environment, replace func(int, string) (string, error),
) (submission.RuntimeEnv, error) {
	var err error
	one := func(index int, uri string) string {
		if name, uploaded := strings.CutPrefix(uri, submission.PackageScheme); uploaded && err == nil {
			uri, err = replace(index, name)
		}
		return uri
	}
	replaced := submission.RuntimeEnv{}
	maps.Copy(replaced, given)
	if env.WorkingDir != "" {
		replaced = replaced.With("working_dir", one(workingDirIndex, env.WorkingDir))
	}
	if modules := slices.Clone(env.PyModules); len(modules) > 0 {
		for i, uri := range modules {
			modules[i] = one(i, uri)
		}
		replaced = replaced.With("py_modules", modules)
	}
	return replaced, err
}

// install unpacks the uploaded packages, and leaves the rest of a runtime environment to the Python client.
func (s *supervisor) install(
	ctx context.Context,
	given submission.RuntimeEnv,
	env submission.Environment,
	vars map[string]string,
	output *os.File,
) (layout, error) {
	var l layout
	work := filepath.Join(s.root, "work")
	unpacked, err := replaceURIs(given, env, func(index int, name string) (string, error) {
		target := filepath.Join(s.root, "modules", strconv.Itoa(index))
		switch {
		case index == workingDirIndex:
			target, l.Directory = work, work
		case strings.HasSuffix(name, ".whl"):
			return "file://" + target, errors.Join(os.MkdirAll(target, 0o700),
				os.Link(s.packagePath(name), filepath.Join(target, name)))
		}
		l.Path = append(l.Path, target)
		if err := archive.Unpack(s.packagePath(name), target); err != nil {
			return "", fmt.Errorf("package %s: %w", name, err)
		}
		return "file://" + target, nil
	})
	if err != nil {
		return l, err
	}
	python, err := findPython(ctx, s.root, vars)
	if err != nil {
		return l, err
	}
	if needsPython(env) {
		if l, err = python.setUp(ctx, s.root, unpacked, vars, output); err != nil {
			return l, err
		}
	}
	l.python = python
	if l.Directory != "" && l.Directory != work {
		err = os.Symlink(l.Directory, work) // A Go driver looks for its working directory there.
	}
	return l, err
}

// needsPython reports whether an environment has anything but variables and uploaded zip files.
func needsPython(env submission.Environment) bool {
	return env.Installs || slices.ContainsFunc(env.URIs(), func(uri string) bool {
		return !strings.HasPrefix(uri, submission.PackageScheme) || !strings.HasSuffix(uri, ".zip")
	})
}
