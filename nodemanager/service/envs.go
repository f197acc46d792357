package service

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
	"github.com/mobula-dev/mobula/nodemanager/artifact"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/workerpool"
)

// envBuilder sets up runtime environments that need work, such as installing packages. Each one is set up once per job,
// by a separate process, before any of its workers starts. The result is cached outside the job, so a second job finds
// it ready.
//
// Tasks wait for an environment as they wait for an argument: they take no place in the scheduler's queues, and fail at
// once if the setup fails. At most buildersMax setups run at a time.
//
//	idle ──first task, or eager──► building ──exit code 0──► ready
//	                                 ▲  └──────otherwise──► failed
//	                                 └──first task after environmentRetry──┘
type envBuilder struct {
	*shared
	loop      *eventLoop
	artifacts *artifact.Cache
	workers   *workerTable

	tasks   taskFailer
	shipper codeFetcher

	builders builders
}

// taskFailer fails the tasks whose environment could not be set up.
type taskFailer interface {
	fail(t *task, e *mobulav1.ErrorValue)
}

// codeFetcher copies the code of a remote job from the driver's node. Its methods are called without the lock, and may
// block.
type codeFetcher interface {
	fetchSnapshots(j *job, environment string) error
	fetchProgram(j *job, path string) error
	fetchDirectory(j *job, path string) error
}

// environmentState is a state in the diagram of envBuilder.
type environmentState uint8

const (
	environmentIdle environmentState = iota
	environmentBuilding
	environmentReady
	environmentFailed
)

const (
	// environmentRetry is how long new tasks fail with an environment's last error before its setup is tried again.
	environmentRetry = time.Minute
	// buildersMin is how many environments a node with few cores sets up at the same time.
	buildersMin = 4 // limits.md: concurrentStarts
)

// environment is one runtime environment of a job.
type environment struct {
	job      *job
	key      string // the environment key, as the scheduler has it
	runtime  runtimeEnv
	state    environmentState
	builder  id.Worker // the id of the process that sets it up
	since    int64     // when it entered its state, on the node's clock
	took     int64     // how long the last setup took
	failure  *mobulav1.ErrorValue
	waiting  []*task
	prestart bool // it is the job's own environment, and a worker is started when it is ready

	fetchOnly bool // the setup only copies files from the driver's node, and starts no process
}

// builders holds the environments that are being set up, and those that wait for their turn.
type builders struct {
	running map[id.Worker]*environment
	queue   []*environment
}

// get returns a job's environment with that key. It returns nil if the environment needs no setup.
func (eb *envBuilder) get(j *job, key string) *environment {
	if e := j.workers.environments[key]; e != nil {
		return e
	}
	r, language := j.runtimeOf(key), workerLanguage(j, key)
	python, npm := language == mobulav1.Language_LANGUAGE_PYTHON,
		language == mobulav1.Language_LANGUAGE_TYPESCRIPT && r.NPM
	vars := j.workers.envs[key]
	fetches := j.driverLink != nil && (vars[envExecutable] != "" || vars[envSource] != "" ||
		len(eb.artifacts.MissingSnapshots(j.runtimeText(key))) > 0)
	if builds := npm || python && r.builds(); !builds && !fetches {
		return nil
	}
	e := &environment{job: j, key: key, runtime: r, fetchOnly: !python && !npm}
	j.addEnvironment(e)
	return e
}

// await makes a task wait until its environment is ready. It returns an error if the setup has failed recently.
func (eb *envBuilder) await(t *task) *mobulav1.ErrorValue {
	e := t.tmpl.env
	if e == nil || e.state == environmentReady {
		return nil
	}
	if e.state == environmentFailed && eb.loop.now()-e.since < int64(environmentRetry) {
		return e.failureOf(t)
	}
	eb.setUp(e)
	t.Await()
	e.waiting = append(e.waiting, t)
	return nil
}

// setUp starts or queues the setup of an environment, unless that has happened already.
func (eb *envBuilder) setUp(e *environment) {
	if e.state == environmentBuilding {
		return
	}
	e.state, e.since = environmentBuilding, eb.loop.now()
	if len(eb.builders.running) >= eb.buildersMax() {
		eb.builders.queue = append(eb.builders.queue, e)
		return
	}
	eb.startBuilder(e)
}

// startBuilder starts the process that sets up an environment.
func (eb *envBuilder) startBuilder(e *environment) {
	_, _ = rand.Read(e.builder[:]) // Read never returns an error.
	if eb.builders.running == nil {
		eb.builders.running = make(map[id.Worker]*environment)
	}
	eb.builders.running[e.builder] = e
	spec := eb.workers.workerSpec(e.job, e.key, true)
	spec.Worker, spec.Fork, spec.LogName = e.builder, false, logOfSetup
	spec.Env[envRuntimeOnly] = "1"
	if workerLanguage(e.job, e.key) == mobulav1.Language_LANGUAGE_TYPESCRIPT {
		e.runtime.installWithNPM(&spec, eb.directory())
	}
	remote, text, vars := e.job.driverLink != nil, e.job.runtimeText(e.key), e.job.workers.envs[e.key]
	eb.loop.goBackground(func() {
		if remote {
			if err := eb.fetch(e.job, text, vars); err != nil {
				eb.loop.locked(func() { eb.onBuilt(e, err.Error()) })
				return
			}
		}
		if e.fetchOnly {
			eb.loop.locked(func() { eb.onBuilt(e, "") })
			return
		}
		p, err := eb.workers.launch(spec)
		eb.loop.locked(func() {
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

// fetch copies what the workers of a remote job need from the driver's node. text is their runtime environment, and
// vars are the variables that their template adds. The caller must not hold the lock.
func (eb *envBuilder) fetch(j *job, text string, vars map[string]string) error {
	if err := eb.shipper.fetchSnapshots(j, text); err != nil {
		return err
	}
	switch {
	case vars[envExecutable] != "":
		return eb.shipper.fetchProgram(j, vars[envExecutable])
	case vars[envSource] != "":
		return eb.shipper.fetchDirectory(j, vars[envSource])
	default:
		return nil
	}
}

// killBuilder kills the process that sets up an environment.
func (eb *envBuilder) killBuilder(e *environment) {
	if err := eb.workers.killProcess(e.builder, workerpool.CauseCancelled); err != nil {
		eb.log.Error("the setup process of a runtime environment could not be killed", "error", err)
	}
}

// onBuilderExit handles the exit of the process that sets up an environment.
func (eb *envBuilder) onBuilderExit(e *environment, exit workerpool.ExitReason) {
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
func (eb *envBuilder) onBuilt(e *environment, why string) {
	if eb.builders.running[e.builder] != e {
		return
	}
	delete(eb.builders.running, e.builder)
	waiting := e.waiting
	e.waiting, e.took, e.since = nil, eb.loop.now()-e.since, eb.loop.now()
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
		if !e.job.Ended() && !eb.loop.closing() {
			eb.log.Warn("a runtime environment could not be set up", "job", e.job.id, "error", why)
		}
		for _, t := range waiting {
			if !t.Done() {
				eb.tasks.fail(t, e.failureOf(t))
			}
		}
	}
	eb.nextBuilder()
}

// nextBuilder starts queued setups, the oldest first, while there is room.
func (eb *envBuilder) nextBuilder() {
	for len(eb.builders.queue) > 0 && len(eb.builders.running) < eb.buildersMax() {
		e := eb.builders.queue[0]
		eb.builders.queue = eb.builders.queue[1:]
		if !e.job.Ended() {
			eb.startBuilder(e)
		}
	}
}

// onReady lets the tasks proceed that waited for an environment.
func (eb *envBuilder) onReady(e *environment, waiting []*task) {
	for _, t := range waiting {
		eb.lifecycle.ArgResolved(&t.Task, false, eb.loop.now())
	}
	if e.prestart && !e.job.Ended() {
		eb.sched.Prestart(e.job.sched, scheduler.Isolated, e.key, 1, eb.loop.now())
	}
}

// failureOf returns the error of a task whose environment could not be set up.
func (e *environment) failureOf(t *task) *mobulav1.ErrorValue {
	f := proto.CloneOf(e.failure)
	f.Message = fmt.Sprintf("the runtime environment of %s could not be set up: %s", t.tmpl.name, f.GetMessage())
	if t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		f.Cause = e.failure // It becomes the cause of the actor's death.
	}
	return f
}

// endJob kills the running setups of a job that has ended.
func (eb *envBuilder) endJob(j *job) {
	for _, e := range j.sortedEnvironments() {
		e.waiting = nil
		if eb.builders.running[e.builder] == e && !e.fetchOnly {
			eb.killBuilder(e)
		}
	}
}

// explain describes a task's wait for its environment. It returns "" if the task does not wait for one.
func (eb *envBuilder) explain(t *task) string {
	e := t.tmpl.env
	if e == nil || e.state != environmentBuilding || t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		return ""
	}
	return fmt.Sprintf("waits for its runtime environment, whose setup has been running for %v",
		time.Duration(eb.loop.now()-e.since).Round(time.Second))
}

// building reports whether any environment is being set up.
func (eb *envBuilder) building() bool { return len(eb.builders.running) > 0 }

// builtBy returns the environment that a process sets up, or nil.
func (eb *envBuilder) builtBy(process id.Worker) *environment { return eb.builders.running[process] }

// buildersMax returns how many environments the node sets up at the same time.
func (eb *envBuilder) buildersMax() int { return max(buildersMin, eb.cfg.CPUs) }

// queuedSince returns the jobs whose tasks wait for a setup that has not started, each with the time at which its
// oldest one was queued.
func (eb *envBuilder) queuedSince() map[*job]int64 {
	since := make(map[*job]int64)
	for _, e := range slices.Backward(eb.builders.queue) {
		if slices.ContainsFunc(e.waiting, func(t *task) bool { return !t.Done() }) {
			since[e.job] = e.since
		}
	}
	return since
}
