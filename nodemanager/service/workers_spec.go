package service

import (
	"cmp"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/resource"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/workerpool"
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
	// onlyListed is the suffix of a result of importsKey whose workers must have no other preloaded package.
	onlyListed = "\x00"
)

// workerSpec says how a worker of a job is started. The caller adds the worker's id.
func (wt *workerTable) workerSpec(j *job, env string, isolated bool) workerpool.Spec {
	spec := wt.programSpec(j, env, isolated)
	if spec.Dir == j.workers.dir { // A directory that a runtime environment names must exist.
		spec.Scratch = scratchOf(j, wt.directory())
	}
	return spec
}

// programSpec is workerSpec without the scratch directory.
func (wt *workerTable) programSpec(j *job, env string, isolated bool) workerpool.Spec {
	spec := workerpool.Spec{
		Job:      j.id,
		Node:     wt.id,
		Dir:      j.workers.dir,
		LogName:  logOfWorker,
		Isolated: isolated,
		Env:      wt.workerEnv(j, isolated, env),
	}
	preload := spec.Env[envPreload]
	delete(spec.Env, envPreload)
	language := workerLanguage(j, env)
	if language == mobulav1.Language_LANGUAGE_GO && j.language == language {
		spec.Dir = cmp.Or(strings.TrimPrefix(j.runtimeOf(env).WorkingDir, "file://"), spec.Dir)
	}
	if executable := j.workers.envs[env][envExecutable]; executable != "" {
		spec.Path, spec.Args = executable, []string{filepath.Base(executable)}
		spec.Executable = j.code.shipped.programs[executable]
		return spec
	}
	switch language { //nolint:exhaustive // what is left is the driver's own program
	case mobulav1.Language_LANGUAGE_TYPESCRIPT:
		nodeWorker(j, env, &spec)
		return spec
	case mobulav1.Language_LANGUAGE_PYTHON:
		args := j.workers.args
		if j.language != language {
			args = []string{crossLanguagePython(j, &spec)}
		}
		// -P keeps the working directory off the module path until the worker has imported what it needs. Otherwise a
		// user's random.py would replace the standard module.
		spec.Path, spec.Args, spec.Fork = args[0], slices.Concat(args, []string{"-P", "-m", "mobula._zygote"}), true
		if preload != "" && j.workers.preloaded && !wt.defersPreload(j, preload) {
			spec.Preload = map[string]string{envPreload: preload}
		}
		r := j.runtimeOf(env)
		r.apply(&spec, wt.directory())
		if j.language == language {
			j.workers.host.choosePython(&spec, &r)
		}
		return spec
	}
	spec.Executable, spec.Path = j.code.executable, j.code.path
	spec.Args = append([]string{filepath.Base(j.program)}, j.workers.args...)
	return spec
}

// workerEnv returns the variables that a worker gets in addition to those that it inherits. A shared Go worker uses all
// of the node's CPUs. An isolated one starts with one CPU, which most tasks use.
func (wt *workerTable) workerEnv(j *job, isolated bool, env string) map[string]string {
	vars := make(map[string]string)
	maps.Copy(vars, j.workers.env)
	maps.Copy(vars, j.workers.envs[env])
	r := j.runtimeOf(env)
	r.setVariables(vars)
	splitRuntimeEnv(vars)
	withholdSetup(vars, workerLanguage(j, env))
	if _, set := vars["GOMAXPROCS"]; !set && workerLanguage(j, env) == mobulav1.Language_LANGUAGE_GO {
		vars["GOMAXPROCS"] = strconv.Itoa(wt.cpus)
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

// splitRuntimeEnv continues a runtime environment that is too long for one variable in further variables, which a
// Python worker joins again.
func splitRuntimeEnv(vars map[string]string) {
	for name, part := envRuntime, 1; len(name)+len(vars[name]) > envVarMax; part++ {
		next, text, cut := envRuntime+"_PART_"+strconv.Itoa(part), vars[name], envVarMax-len(name)
		for i := 1; i < utf8.UTFMax && !utf8.RuneStart(text[cut]); i++ {
			cut--
		}
		vars[name], vars[next] = text[:cut], text[cut:]
		name = next
	}
}

// prestartFirst starts a job's first worker before it is needed, if the job can have one.
func (wt *workerTable) prestartFirst(j *job) {
	switch {
	case j.language == mobulav1.Language_LANGUAGE_PYTHON:
		e := wt.envs.get(j, "")
		switch {
		case e == nil:
			wt.sched.Prestart(j.sched, scheduler.Isolated, "", 1, wt.loop.now())
		case e.runtime.Config.EagerInstall == nil || *e.runtime.Config.EagerInstall:
			e.prestart = true
			wt.envs.setUp(e)
		}
	case j.language == mobulav1.Language_LANGUAGE_GO && len(j.code.functions) > 0 &&
		(j.code.executable != nil || j.code.path != ""):
		wt.sched.Prestart(j.sched, scheduler.Shared, "", 1, wt.loop.now())
	case j.language == mobulav1.Language_LANGUAGE_TYPESCRIPT && len(j.code.functions) > 0 && len(j.workers.args) > 0:
		if e := wt.envs.get(j, ""); e != nil {
			e.prestart = true
			wt.envs.setUp(e)
			return
		}
		wt.sched.Prestart(j.sched, scheduler.Isolated, "", 1, wt.loop.now())
	}
}

// prestart starts one worker per CPU for a Python or TypeScript job, when the job's first task runs. It waits for that
// task because each worker is a process, and a driver that only queries the cluster or calls other languages needs
// none.
func (wt *workerTable) prestart(j *job, called mobulav1.Language) {
	if j.workers.prestarted || j.Ended() {
		return
	}
	switch j.language {
	case mobulav1.Language_LANGUAGE_PYTHON:
	case mobulav1.Language_LANGUAGE_TYPESCRIPT:
		if e := j.workers.environments[""]; called != j.language || len(j.code.shipped.directories) > 0 ||
			(e == nil || e.state != environmentReady) && j.runtimeOf("").NPM {
			return
		}
	default: // Go workers are shared.
		return
	}
	j.workers.prestarted = true
	// The user or a container may have limited the node's CPUs.
	given := int(wt.sched.Ledger().Total(resource.CPU) / unit)
	wt.sched.Prestart(j.sched, scheduler.Isolated, "", min(wt.cpus, max(1, given), prestartMax), wt.loop.now())
}

// preload imports the large packages of a Python driver into a zygote for later workers. It waits until a task has
// succeeded, so that the imports do not delay the first result.
func (wt *workerTable) preload(j *job) {
	if j.workers.preloaded {
		return
	}
	j.workers.preloaded = true
	if j.workers.env[envPreload] != "" && !j.Ended() {
		spec := wt.workerSpec(j, "", true)
		_, _ = restrictDevices(spec.Env, wt.cfg.GPUVariable, nil) // It cannot fail without devices.
		wt.pool.Preload(spec)
	}
}

// defersPreload reports whether it is too early to import a list of packages in the background. Code that is known to
// need torch has its own zygote. For other code, a second import of torch is worthwhile only when the job has started
// many more workers than the node has CPUs.
func (wt *workerTable) defersPreload(j *job, packages string) bool {
	return strings.Contains(","+packages+",", ",torch,") && j.workers.env[envChurn] == "" &&
		j.workers.plainStarts < 2*wt.cpus+2
}

// importsKey returns the value of scheduler.Spec.Imports for a template. A malformed list is ignored.
func importsKey(t *template) string {
	names := t.frame.GetImports()
	if t.language != mobulav1.Language_LANGUAGE_PYTHON || len(names) > importsMax {
		return ""
	}
	for _, name := range names {
		if name == "" || len(name) > importBytesMax || strings.ContainsAny(name, ",\x00") {
			return ""
		}
	}
	// Otherwise no zygote has further packages.
	if t.frame.GetOnlyListedImports() && t.job.workers.env[envPreload] != "" {
		return strings.Join(names, ",") + onlyListed
	}
	return strings.Join(names, ",")
}

// addImports makes a worker wait for the packages in a result of importsKey, or counts it if there are none.
func addImports(spec *workerpool.Spec, j *job, key string) {
	if key == "" {
		j.workers.plainStarts++
		return
	}
	spec.Preload = nil
	if key, spec.OnlyImports = strings.CutSuffix(key, onlyListed); key != "" {
		spec.Imports = strings.Split(key, ",")
	}
}

// prestartMax limits how many workers are started before they are needed.
const prestartMax = 32
