package workers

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
	"github.com/mobula-dev/mobula/internal/interpreter"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/artifact"
	"github.com/mobula-dev/mobula/nodemanager/system/runtimeenv"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

const (
	// InterpreterVariable names the Python interpreter for a job whose driver is not in Python.
	InterpreterVariable = "MOBULA_PYTHON"
	// NodeVariable names Node.js for a job whose driver is not in TypeScript.
	NodeVariable = "MOBULA_NODE"
)

const (
	// envAway tells mobula._runtime_env that the job comes from another node, so the driver's paths may mean other
	// files here.
	envAway = "MOBULA_RUNTIME_AWAY"
	// envVersion tells it the minor version of a Python driver.
	envVersion = "MOBULA_RUNTIME_PYTHON"
)

// serveNode is the program of a Node.js worker whose driver is in another language. It imports the package and the
// user's modules from the working directory. It is valid without --input-type, which threads would inherit and refuse.
// It clears execArgv, which child processes inherit.
const serveNode = `process.execArgv = []; import("mobula/worker").then(({ serve }) => serve((name) => import(name)));`

// workerLanguage returns the language of the job's workers that have that environment key.
func workerLanguage(j *kernel.Job, env string) mobulav1.Language {
	if name := j.Workers.Envs[env][runtimeenv.LanguageVariable]; name != "" {
		return mobulav1.Language(mobulav1.Language_value[name])
	}
	return j.Language
}

// OwnProgram completes a template from a Go worker that runs another program than the driver. If the template names no
// program, it refers to the worker's own program.
func OwnProgram(s *kernel.Session, m *mobulav1.Template) {
	if w := s.Worker; w != nil && m.GetLanguage() == mobulav1.Language_LANGUAGE_GO && m.GetExecutable() == "" {
		m.Executable = s.Job.Workers.Envs[w.Sched.Env()][runtimeenv.ExecutableVariable]
	}
}

// choosePython lets the pool choose the interpreter for a worker of a Python driver.
func choosePython(j *kernel.Job, spec *workerpool.Spec, r *runtimeenv.Env) {
	pool := poolOfJob(j)
	choice := &pool.python
	if r.HasInterpreter() {
		choice = &pool.anyPython
	}
	if *choice == nil {
		*choice = &interpreter.Choice{
			Driver: spec.Path, Version: j.Workers.Version, Local: !j.Workers.Away, AnyVersion: r.HasInterpreter(),
		}
	}
	spec.Python = *choice
	if r.Changes() {
		spec.Env[envVersion] = interpreter.Minor(j.Workers.Version)
		if j.Workers.Away {
			spec.Env[envAway] = "1"
		}
	}
}

// crossLanguagePython returns the Python interpreter for a job whose driver is not in Python, and completes the
// workers' environment. Like a Python program that is started in the driver's directory, the workers import from that
// directory and from the node's PYTHONPATH.
func crossLanguagePython(j *kernel.Job, spec *workerpool.Spec) string {
	inherit(spec, "PYTHON", "VIRTUAL_ENV")
	if spec.Env[runtimeenv.PathVariable] == "" && j.Workers.Dir != "" {
		spec.Env[runtimeenv.PathVariable] = j.Workers.Dir
	}
	return FindProgram(spec.Env, j.Workers.Away, InterpreterVariable, "python3")
}

// nodeWorker fills in how a Node.js worker is started. A driver that runs on Node.js has given the command itself.
func nodeWorker(j *kernel.Job, env string, spec *workerpool.Spec) {
	r := j.RuntimeOf(env)
	source := j.Workers.Envs[env][runtimeenv.SourceVariable]
	switch {
	case source != "":
		spec.Dir = j.Code.Shipped.Directories[source]
	case r.NPM:
		spec.Dir = r.InstalledProject()
	case r.WorkingDir != "" && !runtimeenv.IsFetched(r.WorkingDir):
		spec.Dir = strings.TrimPrefix(r.WorkingDir, "file://")
	}
	if j.Language == mobulav1.Language_LANGUAGE_TYPESCRIPT && len(j.Workers.Args) > 0 {
		spec.Path, spec.Args = j.Workers.Args[0], j.Workers.Args
		if source != "" {
			spec.Args = movePaths(spec.Args, source, spec.Dir)
		}
		if _, err := os.Stat(spec.Path); err != nil { // Node.js may be installed elsewhere on this machine.
			spec.Path = FindProgram(spec.Env, j.Workers.Away, NodeVariable, "node")
			spec.Args = slices.Concat([]string{spec.Path}, spec.Args[1:])
		}
		return
	}
	inherit(spec, "NODE_PATH", "NODE_OPTIONS", "NODE_ENV", "NODE_EXTRA_CA_CERTS")
	spec.Path = FindProgram(spec.Env, j.Workers.Away, NodeVariable, "node")
	spec.Args = []string{spec.Path, "-e", serveNode}
}

// otherNodeJS returns a remark for the error of a worker that could not start, if this node lacks the Node.js of the
// job's driver.
func otherNodeJS(j *kernel.Job) string {
	if j.Language != mobulav1.Language_LANGUAGE_TYPESCRIPT || len(j.Workers.Args) == 0 {
		return ""
	}
	if _, err := os.Stat(j.Workers.Args[0]); err == nil {
		return ""
	}
	return fmt.Sprintf(" (the driver runs Node.js %s at %s, and this node uses %s)",
		j.Workers.Version, j.Workers.Args[0], FindProgram(j.Workers.Env, true, NodeVariable, "node"))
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

// FindProgram returns the program that a variable names in the worker's environment, or else in the node's. The default
// is usual. If the job comes from another node, its choice counts only if this node has that program.
func FindProgram(env map[string]string, away bool, variable, usual string) string {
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

// missingDirectory returns the directory in which the workers of a TypeScript template start, if it must be copied from
// the driver's node. That is the case if this node lacks the directory, or the template's module in it. Otherwise it
// returns "".
func missingDirectory(t *kernel.Template) string {
	j := t.Job
	if t.Language != mobulav1.Language_LANGUAGE_TYPESCRIPT || j.DriverLink == nil {
		return ""
	}
	text := t.Options.GetRuntimeEnv()
	if text == "" {
		text = j.Workers.Env[runtimeenv.EnvVariable]
	}
	r, _ := runtimeenv.Parse(text) // It was checked when the job or the template was registered.
	dir := j.Workers.DriverDir
	if r.WorkingDir != "" {
		dir = r.Snapshot()
	}
	if artifact.IsSnapshot(r.WorkingDir) || runtimeenv.IsFetched(r.WorkingDir) || !filepath.IsAbs(dir) {
		return ""
	}
	needed := dir
	switch module, _, _ := strings.Cut(t.Name, "#"); {
	case strings.HasPrefix(module, "./"):
		needed = filepath.Join(dir, module)
	case filepath.IsAbs(module), strings.HasPrefix(module, "../"), strings.HasPrefix(module, "file:"):
		return "" // A copy of the directory would not provide the module.
	}
	if _, err := os.Stat(needed); err == nil {
		return ""
	}
	return dir
}
