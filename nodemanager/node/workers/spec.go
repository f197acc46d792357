package workers

import (
	"cmp"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/runtimeenv"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

const (
	// envThreads limits the threads of numerical libraries. Without it, they start one thread per core in every worker.
	envThreads = "OMP_NUM_THREADS"
	// envOwnThreads tells a worker that the node has set envThreads or GOMAXPROCS, and not the user. The worker then
	// adjusts it to the CPUs of each task.
	envOwnThreads = "MOBULA_OWN_THREADS"
	// envPreload names the large packages that a Python driver uses. Only zygotes get it.
	envPreload = "MOBULA_PRELOAD"
	// envChurn is set by a Python driver whose libraries start many workers.
	envChurn = "MOBULA_CHURN"
	// importsMax limits the packages of a template, because each has a zygote. importBytesMax limits the length of a
	// name.
	importsMax, importBytesMax = 16, 256
	// onlyListed is the suffix of a result of ImportsKey whose workers must have no other preloaded package.
	onlyListed = "\x00"
)

// VariablesOf returns what distinguishes a template's workers from the job's default workers: the template's variables,
// its runtime environment, its language if that is not the driver's, and the directory that must be copied for it.
// The result is empty if the default workers can run the template.
func VariablesOf(t *kernel.Template) map[string]string {
	more := make(map[string]string)
	switch text := t.Options.GetRuntimeEnv(); text {
	case "":
		maps.Copy(more, t.Options.GetEnv())
	case t.Job.Workers.Env[runtimeenv.EnvVariable]:
	default:
		maps.Copy(more, t.Options.GetEnv())
		more[runtimeenv.EnvVariable] = text
	}
	if t.Language != t.Job.Language || t.Frame.GetExecutable() != "" {
		more[runtimeenv.LanguageVariable] = t.Language.String()
		if t.Language == mobulav1.Language_LANGUAGE_GO {
			more[runtimeenv.ExecutableVariable] = t.Frame.GetExecutable()
		}
	}
	if dir := missingDirectory(t); dir != "" {
		more[runtimeenv.SourceVariable] = dir
	}
	return more
}

// workerSpec says how a worker of a job is started. The caller adds the worker's id.
func (wt *Table) workerSpec(j *kernel.Job, env string, isolated bool) workerpool.Spec {
	spec := wt.programSpec(j, env, isolated)
	if spec.Dir == j.Workers.Dir { // A directory that a runtime environment names must exist.
		spec.Scratch = scratchOf(j, wt.NodeDir())
	}
	return spec
}

// programSpec is workerSpec without the scratch directory.
func (wt *Table) programSpec(j *kernel.Job, env string, isolated bool) workerpool.Spec {
	spec := workerpool.Spec{
		Job:      j.ID,
		Node:     wt.ID,
		Dir:      j.Workers.Dir,
		LogName:  WorkerLog,
		Isolated: isolated,
		Env:      wt.workerEnv(j, isolated, env),
	}
	preload := spec.Env[envPreload]
	delete(spec.Env, envPreload)
	language := workerLanguage(j, env)
	if language == mobulav1.Language_LANGUAGE_GO && j.Language == language {
		spec.Dir = cmp.Or(strings.TrimPrefix(j.RuntimeOf(env).WorkingDir, "file://"), spec.Dir)
	}
	if executable := j.Workers.Envs[env][runtimeenv.ExecutableVariable]; executable != "" {
		spec.Path, spec.Args = executable, []string{filepath.Base(executable)}
		spec.Executable = j.Code.Shipped.Programs[executable]
		return spec
	}
	switch language { //nolint:exhaustive // what is left is the driver's own program
	case mobulav1.Language_LANGUAGE_TYPESCRIPT:
		nodeWorker(j, env, &spec)
		return spec
	case mobulav1.Language_LANGUAGE_PYTHON:
		args := j.Workers.Args
		if j.Language != language {
			args = []string{crossLanguagePython(j, &spec)}
		}
		// -P keeps the working directory off the module path until the worker has imported what it needs. Otherwise a
		// user's random.py would replace the standard module.
		spec.Path, spec.Args, spec.Fork = args[0], slices.Concat(args, []string{"-P", "-m", "mobula._zygote"}), true
		if preload != "" && poolOfJob(j).preloaded && !wt.defersPreload(j, preload) {
			spec.Preload = map[string]string{envPreload: preload}
		}
		r := j.RuntimeOf(env)
		r.Apply(&spec, wt.NodeDir())
		if j.Language == language {
			choosePython(j, &spec, &r)
		}
		return spec
	}
	spec.Executable, spec.Path = j.Code.Executable, j.Code.Path
	spec.Args = append([]string{filepath.Base(j.Program)}, j.Workers.Args...)
	return spec
}

// workerEnv returns the variables that a worker gets in addition to those that it inherits. A shared Go worker uses all
// of the node's CPUs. An isolated one starts with one CPU, which most tasks use.
func (wt *Table) workerEnv(j *kernel.Job, isolated bool, env string) map[string]string {
	vars := make(map[string]string)
	maps.Copy(vars, j.Workers.Env)
	maps.Copy(vars, j.Workers.Envs[env])
	r := j.RuntimeOf(env)
	r.SetVariables(vars)
	runtimeenv.SplitVariable(vars)
	withholdSetup(vars, workerLanguage(j, env))
	if _, set := vars["GOMAXPROCS"]; !set && workerLanguage(j, env) == mobulav1.Language_LANGUAGE_GO {
		vars["GOMAXPROCS"] = strconv.Itoa(wt.CPUs)
		if isolated {
			vars["GOMAXPROCS"], vars[envOwnThreads] = "1", "1"
		}
	}
	if _, set := vars[envThreads]; !set && os.Getenv(envThreads) == "" &&
		workerLanguage(j, env) == mobulav1.Language_LANGUAGE_PYTHON {
		vars[envThreads], vars[envOwnThreads] = "1", "1"
	}
	return vars
}

// collectBeforeLimit makes a Go worker collect its garbage before that takes it over its memory limit, unless the user
// has set such a limit.
func collectBeforeLimit(vars map[string]string, w *kernel.Worker) {
	const name = "GOMEMLIMIT"
	if _, set := vars[name]; !set && w.Limits.Memory > 0 && w.Language == mobulav1.Language_LANGUAGE_GO {
		vars[name] = strconv.FormatUint(w.Limits.Memory/10*8, 10)
	}
}

// withholdSetup removes the configurations of other languages' set-up functions. A worker hides only those of its own
// language from its subprocesses.
func withholdSetup(vars map[string]string, language mobulav1.Language) {
	for name := range vars {
		if strings.HasPrefix(name, "MOBULA_GO_SETUP_") && language != mobulav1.Language_LANGUAGE_GO ||
			name == "MOBULA_TYPESCRIPT_SETUP" && language != mobulav1.Language_LANGUAGE_TYPESCRIPT {
			delete(vars, name)
		}
	}
}

// ImportsKey returns the value of scheduler.Spec.Imports for a template. A malformed list is ignored.
func ImportsKey(t *kernel.Template) string {
	names := t.Frame.GetImports()
	if t.Language != mobulav1.Language_LANGUAGE_PYTHON || len(names) > importsMax {
		return ""
	}
	for _, name := range names {
		if name == "" || len(name) > importBytesMax || strings.ContainsAny(name, ",\x00") {
			return ""
		}
	}
	// Otherwise no zygote has further packages.
	if t.Frame.GetOnlyListedImports() && t.Job.Workers.Env[envPreload] != "" {
		return strings.Join(names, ",") + onlyListed
	}
	return strings.Join(names, ",")
}

// addImports makes a worker wait for the packages in a result of ImportsKey, or counts it if there are none.
func addImports(spec *workerpool.Spec, j *kernel.Job, key string) {
	if key == "" {
		poolOfJob(j).plainStarts++
		return
	}
	spec.Preload = nil
	if key, spec.OnlyImports = strings.CutSuffix(key, onlyListed); key != "" {
		spec.Imports = strings.Split(key, ",")
	}
}
