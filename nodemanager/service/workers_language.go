package service

import (
	"cmp"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/redact"
	"github.com/mobula-dev/mobula/nodemanager/workerpool"
)

// A job may call functions in another language than its driver's. Environment variables, which users cannot set,
// distinguish the workers for those functions from the driver's own workers.
const (
	envLanguage   = "MOBULA_WORKER_LANGUAGE"
	envExecutable = "MOBULA_WORKER_EXECUTABLE"
	// envSource names a directory of the driver's node. The workers start in a copy of it.
	envSource = "MOBULA_WORKER_SOURCE"
	// envInterpreter names the Python interpreter for a job whose driver is not in Python. envNode names Node.js for a
	// job whose driver is not in TypeScript.
	envInterpreter, envNode = "MOBULA_PYTHON", "MOBULA_NODE"
)

// serveNode is the program of a Node.js worker whose driver is in another language. It imports the package and the
// user's modules from the working directory. It is valid without --input-type, which threads would inherit and refuse.
// It clears execArgv, which child processes inherit.
const serveNode = `process.execArgv = []; import("mobula/worker").then(({ serve }) => serve((name) => import(name)));`

// workerLanguage returns the language of the job's workers that have that environment key.
func workerLanguage(j *job, env string) mobulav1.Language {
	if name := j.workers.envs[env][envLanguage]; name != "" {
		return mobulav1.Language(mobulav1.Language_value[name])
	}
	return j.language
}

// ownProgram completes a template from a Go worker that runs another program than the driver. If the template names no
// program, it refers to the worker's own program.
func ownProgram(s *session, m *mobulav1.Template) {
	if w := s.worker; w != nil && m.GetLanguage() == mobulav1.Language_LANGUAGE_GO && m.GetExecutable() == "" {
		m.Executable = s.job.workers.envs[w.sched.Env()][envExecutable]
	}
}

// unsupportedLanguage says why a job cannot start workers for a template of another language or program. It returns ""
// if the job can.
func (j *job) unsupportedLanguage(t *template) string {
	program := t.frame.GetExecutable()
	switch t.language {
	case mobulav1.Language_LANGUAGE_PYTHON, mobulav1.Language_LANGUAGE_TYPESCRIPT:
		return ""
	case mobulav1.Language_LANGUAGE_GO:
		s, err := os.Stat(program)
		switch {
		case program == "":
			return t.name + " is a Go function, and the call does not name the program that serves it"
		case j.driverLink != nil && filepath.IsAbs(program): // The program is copied from the driver's node.
		case err != nil || !filepath.IsAbs(program) || !s.Mode().IsRegular() || s.Mode()&0o111 == 0:
			return fmt.Sprintf("%s is a Go function, and %q is not the absolute path of a program on this machine",
				t.name, program)
		}
		return ""
	default:
		return fmt.Sprintf("%s is a %v function, and this job has no %v workers", t.name, t.language, t.language)
	}
}

// crossLanguagePython returns the Python interpreter for a job whose driver is not in Python, and completes the
// workers' environment. Like a Python program that is started in the driver's directory, the workers import from that
// directory and from the node's PYTHONPATH.
func crossLanguagePython(j *job, spec *workerpool.Spec) string {
	inherit(spec, "PYTHON", "VIRTUAL_ENV")
	if spec.Env[envPath] == "" && j.workers.dir != "" {
		spec.Env[envPath] = j.workers.dir
	}
	return findProgram(spec.Env, j.workers.host.away, envInterpreter, "python3")
}

// nodeWorker fills in how a Node.js worker is started. A driver that runs on Node.js has given the command itself.
func nodeWorker(j *job, env string, spec *workerpool.Spec) {
	r := j.runtimeOf(env)
	source := j.workers.envs[env][envSource]
	switch {
	case source != "":
		spec.Dir = j.code.shipped.directories[source]
	case r.NPM:
		spec.Dir = r.installedProject()
	case r.WorkingDir != "" && !fetched(r.WorkingDir):
		spec.Dir = strings.TrimPrefix(r.WorkingDir, "file://")
	}
	if j.language == mobulav1.Language_LANGUAGE_TYPESCRIPT && len(j.workers.args) > 0 {
		spec.Path, spec.Args = j.workers.args[0], j.workers.args
		if source != "" {
			spec.Args = movePaths(spec.Args, source, spec.Dir)
		}
		if _, err := os.Stat(spec.Path); err != nil { // Node.js may be installed elsewhere on this machine.
			spec.Path = findProgram(spec.Env, j.workers.host.away, envNode, "node")
			spec.Args = slices.Concat([]string{spec.Path}, spec.Args[1:])
		}
		return
	}
	inherit(spec, "NODE_PATH", "NODE_OPTIONS", "NODE_ENV", "NODE_EXTRA_CA_CERTS")
	spec.Path = findProgram(spec.Env, j.workers.host.away, envNode, "node")
	spec.Args = []string{spec.Path, "-e", serveNode}
}

// movePaths returns the command of a Node.js worker for a copy of a directory. The command names files by their paths
// or by their URLs.
func movePaths(command []string, from, to string) []string {
	fileURL := func(dir string) string { return (&url.URL{Scheme: "file", Path: dir + "/"}).String() }
	moved := strings.NewReplacer(fileURL(from), fileURL(to), `"`+from+"/", `"`+to+"/", "="+from+"/", "="+to+"/")
	command = slices.Clone(command)
	for i := 1; i < len(command) && command[i] != "--"; i++ { // The program's own arguments follow "--".
		if rest, ok := strings.CutPrefix(command[i], from+"/"); ok {
			command[i] = filepath.Join(to, rest)
		} else {
			command[i] = moved.Replace(command[i])
		}
	}
	return command
}

// notForNode says which part of a runtime environment Node.js workers do not support. It returns "" if they support all
// of it.
func (r *runtimeEnv) notForNode() string {
	switch {
	case fetched(r.WorkingDir):
		return "the working_dir of a TypeScript function must be a directory on this machine, not " +
			redact.URLs(r.WorkingDir)
	case len(r.PyModules) > 0 || r.PyExecutable != "" || len(r.Pip) > 0 || len(r.UV) > 0 || len(r.Conda) > 0:
		return "the runtime environment of a TypeScript function supports only env_vars and working_dir; " +
			"install packages in that directory with npm"
	}
	return ""
}

// inherit gives a worker the node's environment variables whose names have one of the prefixes, unless the job has set
// them.
func inherit(spec *workerpool.Spec, prefixes ...string) {
	for _, kv := range os.Environ() {
		name, value, _ := strings.Cut(kv, "=")
		if _, set := spec.Env[name]; !set &&
			slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) }) {
			spec.Env[name] = value
		}
	}
}

// findProgram returns the program that a variable names in the worker's environment, or else in the node's. The default
// is usual. If the job comes from another node, its choice counts only if this node has that program.
func findProgram(env map[string]string, away bool, variable, usual string) string {
	chosen := env[variable]
	if _, err := exec.LookPath(chosen); away && err != nil {
		chosen = ""
	}
	name := cmp.Or(chosen, os.Getenv(variable), usual)
	if path, err := exec.LookPath(name); err == nil {
		return path
	}
	return name // Starting the worker reports the error.
}
