package workers

import (
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/takeover"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/system/artifact"
	"github.com/mobula-dev/mobula/nodemanager/system/runtimeenv"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

// EnvBuilder sets up runtime environments that need work, such as installing packages. Each one is set up once per job,
// by a separate process, before any of its workers starts. The result is cached outside the job, so a second job finds
// it ready.
//
// Tasks wait for an environment as they wait for an argument: they take no place in the scheduler's queues, and fail at
// once if the setup fails. At most BuildersMax setups run at a time.
//
//	idle ──first task, or eager──► building ──exit code 0──► ready
//	                                 ▲  └──────otherwise──► failed
//	                                 └──first task after environmentRetry──┘
type EnvBuilder struct {
	*kernel.Shared
	artifacts *artifact.Cache
	workers   *Table

	builders builders
}

// environmentState is a state in the diagram of EnvBuilder.
type environmentState uint8

const (
	environmentIdle environmentState = iota
	environmentBuilding
	environmentReady
	environmentFailed
)

// public returns the state as the state API reports it.
func (s environmentState) public() mobulav1.RuntimeEnvState {
	switch s {
	case environmentIdle:
		return mobulav1.RuntimeEnvState_RUNTIME_ENV_STATE_IDLE
	case environmentBuilding:
		return mobulav1.RuntimeEnvState_RUNTIME_ENV_STATE_BUILDING
	case environmentReady:
		return mobulav1.RuntimeEnvState_RUNTIME_ENV_STATE_READY
	default:
		return mobulav1.RuntimeEnvState_RUNTIME_ENV_STATE_FAILED
	}
}

const (
	// environmentRetry is how long new tasks fail with an environment's last error before its setup is tried again.
	environmentRetry = time.Minute
	// buildersMin is how many environments a node with few cores sets up at the same time.
	buildersMin = 4 // limits.md: concurrentStarts
)

// Environment is one runtime environment of a job, and the state of its setup.
type Environment struct {
	job      *kernel.Job
	key      string // the environment key, as the scheduler has it
	runtime  runtimeenv.Env
	state    environmentState
	builder  id.Worker // the id of the process that sets it up
	since    int64     // when it entered its state, on the node's clock
	took     int64     // how long the last setup took
	failure  *mobulav1.ErrorValue
	waiting  []*kernel.Task
	prestart bool // it is the job's own environment, and a worker is started when it is ready

	fetchOnly bool // the setup only copies files from the driver's node, and starts no process
}

// builders holds the environments that are being set up, and those that wait for their turn.
type builders struct {
	running map[id.Worker]*Environment
	queue   []*Environment
}

// templateEnv names the environment of a template's workers. It is nil if nothing must be set up.
type templateEnv struct{ environment *Environment }

// envOf returns what this package keeps for a template.
func envOf(t *kernel.Template) *templateEnv { return kernel.StateOf[templateEnv](&t.Env) }

// get returns a job's environment with that key. It returns nil if the environment needs no setup.
func (eb *EnvBuilder) get(j *kernel.Job, key string) *Environment {
	pool := poolOfJob(j)
	if e := pool.environments[key]; e != nil {
		return e
	}
	r, language := j.RuntimeOf(key), workerLanguage(j, key)
	python := language == mobulav1.Language_LANGUAGE_PYTHON
	npm := language == mobulav1.Language_LANGUAGE_TYPESCRIPT && r.NPM
	vars := j.Workers.Envs[key]
	fetches := j.DriverLink != nil &&
		(vars[runtimeenv.ExecutableVariable] != "" || vars[runtimeenv.SourceVariable] != "" ||
			len(eb.artifacts.MissingSnapshots(j.RuntimeText(key))) > 0)
	if builds := npm || python && r.Builds(); !builds && !fetches {
		return nil
	}
	e := &Environment{job: j, key: key, runtime: r, fetchOnly: !python && !npm}
	if pool.environments == nil {
		pool.environments = make(map[string]*Environment)
	}
	pool.environments[key] = e
	return e
}

// Assign makes the tasks of a template wait for the job's environment with that key, if it needs a setup.
func (eb *EnvBuilder) Assign(t *kernel.Template, key string) {
	envOf(t).environment = eb.get(t.Job, key)
}

// Await makes a task wait until its environment is ready. It returns an error if the setup has failed recently.
func (eb *EnvBuilder) Await(t *kernel.Task) *mobulav1.ErrorValue {
	e := envOf(t.Template).environment
	if e == nil || e.state == environmentReady {
		return nil
	}
	if e.state == environmentFailed && eb.Loop.Now()-e.since < int64(environmentRetry) {
		return e.failureOf(t)
	}
	eb.setUp(e)
	t.Await()
	e.waiting = append(e.waiting, t)
	return nil
}

// setUp starts or queues the setup of an environment, unless that has happened already.
func (eb *EnvBuilder) setUp(e *Environment) {
	if e.state == environmentBuilding {
		return
	}
	e.state, e.since = environmentBuilding, eb.Loop.Now()
	if len(eb.builders.running) >= eb.BuildersMax() {
		eb.builders.queue = append(eb.builders.queue, e)
		return
	}
	eb.startBuilder(e)
}

// startBuilder starts the process that sets up an environment.
func (eb *EnvBuilder) startBuilder(e *Environment) {
	_, _ = rand.Read(e.builder[:]) // Read never returns an error.
	if eb.builders.running == nil {
		eb.builders.running = make(map[id.Worker]*Environment)
	}
	eb.builders.running[e.builder] = e
	spec := eb.workers.workerSpec(e.job, e.key, true)
	spec.Worker, spec.Fork, spec.LogName = e.builder, false, SetupLog
	spec.Env[runtimeenv.SetupOnlyVariable] = "1"
	if workerLanguage(e.job, e.key) == mobulav1.Language_LANGUAGE_TYPESCRIPT {
		e.runtime.InstallWithNPM(&spec, eb.NodeDir())
	}
	remote, text, vars := e.job.DriverLink != nil, e.job.RuntimeText(e.key), e.job.Workers.Envs[e.key]
	eb.Loop.GoBackground(func() {
		if remote {
			program, directory := vars[runtimeenv.ExecutableVariable], vars[runtimeenv.SourceVariable]
			if err := eb.Cluster.Jobs.FetchCode(e.job, text, program, directory); err != nil {
				eb.Loop.Locked(func() { eb.onBuilt(e, err.Error()) })
				return
			}
		}
		if e.fetchOnly {
			eb.Loop.Locked(func() { eb.onBuilt(e, "") })
			return
		}
		p, err := eb.workers.launch(spec)
		eb.Loop.Locked(func() {
			switch {
			case err != nil:
				eb.onBuilt(e, fmt.Sprintf("%v", err))
			case e.job.Ended():
				p.Served()
				eb.killBuilder(e)
			default:
				p.Served() // A failure of this process must not count as a crash loop of the job's workers.
			}
		})
	})
}

// killBuilder kills the process that sets up an environment.
func (eb *EnvBuilder) killBuilder(e *Environment) {
	if err := eb.workers.killProcess(e.builder, workerpool.CauseCancelled); err != nil {
		eb.Log.Error("the setup process of a runtime environment could not be killed", "error", err)
	}
}

// OnBuilderExit handles the exit of the process that sets up an environment.
func (eb *EnvBuilder) OnBuilderExit(e *Environment, exit workerpool.ExitReason) {
	if exit.Kind == workerpool.Clean {
		eb.onBuilt(e, "")
		return
	}
	why := exit.String()
	if refused, ok := errors.AsType[*takeover.RefusedError](exit.Err); ok {
		why = refused.Reason
	} else if late, ok := errors.AsType[*takeover.TimeoutError](exit.Err); ok {
		why = fmt.Sprintf("it took longer than %v (config.setup_timeout_seconds)", late.After)
	} else if len(exit.LastLines) > 0 {
		why += ":\n" + strings.Join(exit.LastLines, "\n")
	}
	eb.onBuilt(e, why)
}

// onBuilt finishes a setup. If why is empty, the waiting tasks proceed. Otherwise they fail for that reason.
func (eb *EnvBuilder) onBuilt(e *Environment, why string) {
	if eb.builders.running[e.builder] != e {
		return
	}
	delete(eb.builders.running, e.builder)
	waiting := e.waiting
	e.waiting, e.took, e.since = nil, eb.Loop.Now()-e.since, eb.Loop.Now()
	if why == "" {
		e.state, e.failure = environmentReady, nil
		eb.onReady(e, waiting)
	} else {
		e.state = environmentFailed
		e.failure = &mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_RUNTIME_ENV,
			Message:   why,
			Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
			Hint: fmt.Sprintf("the setup is tried again for tasks that are submitted at least %v after this failure",
				environmentRetry),
		}
		if !e.job.Ended() && !eb.Loop.Closing() {
			eb.Log.Warn("a runtime environment could not be set up", "job", e.job.ID, "error", why)
		}
		for _, t := range waiting {
			if !t.Done() {
				eb.Lifecycle.Fail(&t.Task, e.failureOf(t), eb.Loop.Now())
				eb.Loop.ApplyLifecycleEffects()
			}
		}
	}
	eb.nextBuilder()
}

// nextBuilder starts queued setups, the oldest first, while there is room.
func (eb *EnvBuilder) nextBuilder() {
	for len(eb.builders.queue) > 0 && len(eb.builders.running) < eb.BuildersMax() {
		e := eb.builders.queue[0]
		eb.builders.queue = eb.builders.queue[1:]
		if !e.job.Ended() {
			eb.startBuilder(e)
		}
	}
}

// onReady lets the tasks proceed that waited for an environment.
func (eb *EnvBuilder) onReady(e *Environment, waiting []*kernel.Task) {
	for _, t := range waiting {
		eb.Lifecycle.ArgResolved(&t.Task, false, eb.Loop.Now())
	}
	if e.prestart && !e.job.Ended() {
		eb.Sched.Prestart(e.job.Sched, scheduler.Isolated, e.key, 1, eb.Loop.Now())
	}
}

// failureOf returns the error of a task whose environment could not be set up.
func (e *Environment) failureOf(t *kernel.Task) *mobulav1.ErrorValue {
	f := proto.CloneOf(e.failure)
	f.Message = fmt.Sprintf("the runtime environment of %s could not be set up: %s", t.Template.Name, f.GetMessage())
	if t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		f.Cause = e.failure // It becomes the cause of the actor's death.
	}
	return f
}

// EndJob kills the running setups of a job that has ended.
func (eb *EnvBuilder) EndJob(j *kernel.Job) {
	for _, e := range sortedEnvironments(j) {
		e.waiting = nil
		if eb.builders.running[e.builder] == e && !e.fetchOnly {
			eb.killBuilder(e)
		}
	}
	poolOfJob(j).environments = nil // The records of finished tasks still refer to the job.
}

// Explain describes a task's wait for its environment. It returns "" if the task does not wait for one.
func (eb *EnvBuilder) Explain(t *kernel.Task) string {
	e := envOf(t.Template).environment
	if e == nil || e.state != environmentBuilding || t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		return ""
	}
	return fmt.Sprintf("waits for its runtime environment, whose setup has been running for %v",
		time.Duration(eb.Loop.Now()-e.since).Round(time.Second))
}

// Building reports whether any environment is being set up.
func (eb *EnvBuilder) Building() bool { return len(eb.builders.running) > 0 }

// BuiltBy returns the environment that a process sets up, or nil.
func (eb *EnvBuilder) BuiltBy(process id.Worker) *Environment { return eb.builders.running[process] }

// BuildersMax returns how many environments the node sets up at the same time.
func (eb *EnvBuilder) BuildersMax() int { return max(buildersMin, eb.Config.CPUs) }

// QueuedSince returns the jobs whose tasks wait for a setup that has not started, each with the time at which its
// oldest one was queued.
func (eb *EnvBuilder) QueuedSince() map[*kernel.Job]int64 {
	since := make(map[*kernel.Job]int64)
	for _, e := range slices.Backward(eb.builders.queue) {
		if slices.ContainsFunc(e.waiting, func(t *kernel.Task) bool { return !t.Done() }) {
			since[e.job] = e.since
		}
	}
	return since
}

// Describe adds the state of a job's environment to its row, if the environment needs a setup.
func (*EnvBuilder) Describe(j *kernel.Job, key string, row *mobulav1.RuntimeEnvInfo) {
	if e := poolOfJob(j).environments[key]; e != nil {
		row.State, row.SetupNs = e.state.public(), e.took
		if e.state == environmentFailed {
			row.Error = e.failure.GetMessage()
		}
	}
}
