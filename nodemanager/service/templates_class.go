package service

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/resource"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// unit is one CPU, one GPU or one unit of a custom resource.
const unit = resource.Unit

// classify gives a template the scheduler's class for its options. It returns an error if the options can never be met.
func (tp *templateTable) classify(t *template, j *job) *mobulav1.ErrorValue {
	if t.kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		return nil // The calls of an actor do not pass through the scheduler's queues.
	}
	o := t.options
	actor := t.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR
	request := resource.Request{CPUs: unit, GPUs: o.GetNumGpus(), Memory: o.GetMemory(), Custom: o.GetResources()}
	if o.NumCpus != nil {
		request.CPUs = o.GetNumCpus()
	}
	if kind := o.GetAcceleratorType(); kind != "" {
		request.Custom = maps.Clone(request.Custom)
		if request.Custom == nil {
			request.Custom = make(map[string]int64)
		}
		request.Custom[acceleratorPrefix+kind] = acceleratorUnits
	}
	shape, err := tp.resources.Shape(request)
	if err != nil {
		return refusedResources(t, err)
	}
	variables := t.environment()
	spec := scheduler.Spec{
		Function: uint64(t.number), Shape: shape, Kind: scheduler.Shared, Env: envKey(variables), Actor: actor,
	}
	spec.Imports, spec.Priority = importsKey(t), o.GetPriority()
	ownDevices := shape.HasDevices() && o.GetIsolation() != mobulav1.Isolation_ISOLATION_SHARED
	if o.GetIsolation() == mobulav1.Isolation_ISOLATION_PROCESS || ownDevices ||
		t.language != mobulav1.Language_LANGUAGE_GO {
		spec.Kind = scheduler.Isolated
		spec.NeedsPermits = t.retries == 0     // If the process dies, the node must know which tasks had started.
		spec.NoPipeline = o.GetMaxCalls() == 1 // The worker exits before it reaches a second task.
	}
	if o.GetTimeLimitNs() > 0 { // The limit is enforced by killing the worker, which must have no other task.
		spec.Kind, spec.NoPipeline = scheduler.Isolated, true
	}
	if actor && o.NumCpus == nil {
		running := request
		running.CPUs = 0
		if spec.Running, err = tp.resources.Shape(running); err != nil {
			return refusedResources(t, err)
		}
	}
	if e := tp.locate(t, &spec); e != nil {
		return e
	}
	if t.routing.startError != nil && spec.UnmetConstraint == "" {
		spec.UnmetConstraint = "this node cannot start a worker for it"
	}
	spec.LocalOnly = t.routing.localOnly || t.group != nil && len(t.routing.targets) == 0
	spec.Forwarded = spec.Forwarded || t.routing.fromPeer && t.groupID() == nil
	t.class = tp.sched.Class(j.sched, spec)
	if !slices.Contains(t.routing.classes, t.class) {
		t.routing.classes = append(t.routing.classes, t.class)
	}
	j.workers.envs[spec.Env] = variables
	if !j.Ended() {
		tp.artifacts.Pin(j.id, o.GetRuntimeEnv())
	}
	t.env = tp.envs.get(j, spec.Env)
	if request.CPUs != unit || request.GPUs > 0 || request.Memory > 0 || len(request.Custom) > 0 {
		t.assigned = map[string]int64{"CPU": request.CPUs}
		if request.GPUs > 0 {
			t.assigned["GPU"] = request.GPUs
		}
		if request.Memory > 0 {
			t.assigned["memory"] = request.Memory
		}
		maps.Copy(t.assigned, request.Custom)
	}
	return nil
}

// lifecycleSpec returns what the lifecycle machine needs to know about a template. All other fields of the template
// must be set.
func lifecycleSpec(t *template, l *limits) lifecycle.Spec {
	o := t.options
	s := lifecycle.Spec{
		Name:         t.name,
		Kind:         lifecycle.Function,
		Job:          &t.job.Job,
		Queue:        t.class,
		Retries:      t.retries,
		Grace:        int64(l.cancel),
		Backpressure: o.GetGeneratorBackpressure() > 0,
	}
	s.RetryDelay, s.RetryDelayMax, s.RetryOverrun = firstRetryDelay(o), o.GetRetryDelayMaxNs(),
		t.retriable(timeLimitErrors)
	python := t.language == mobulav1.Language_LANGUAGE_PYTHON
	if python {
		s.Grace = int64(l.interrupt)
	}
	switch t.kind { //nolint:exhaustive // what is not known is refused
	case mobulav1.TemplateKind_TEMPLATE_KIND_METHOD:
		s.Kind, s.InheritRetries = lifecycle.Call, o.MaxTaskRetries == nil
		s.CooperativeCancel = python // A running method is cancelled only if it is async.
	case mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR:
		s.Kind = lifecycle.Creation
		s.Class = lifecycle.Class{
			Restarts:    o.GetMaxRestarts(),
			CallRetries: o.GetMaxTaskRetries(),
			OutOfOrder:  o.GetAllowOutOfOrderExecution(),
			Detached:    o.GetLifetime() == mobulav1.Lifetime_LIFETIME_DETACHED,
			Limited:     o.MaxPendingCalls != nil && o.GetMaxPendingCalls() >= 0,
			PendingMax:  o.GetMaxPendingCalls(),
			Capacity:    t.capacity(),
			Grouped:     python && len(o.GetConcurrencyGroups()) > 0,
		}
	}
	return s
}

// capacity returns how many calls an actor runs at the same time, in all of its concurrency groups.
func (t *template) capacity() int {
	most := max(1, int(t.options.GetMaxConcurrency()))
	for _, limit := range t.options.GetConcurrencyGroups() {
		most += int(limit)
	}
	return most
}

// A node with accelerators has a resource that is named after their type. A task that asks for the type takes so little
// of that resource that it never limits how many tasks run.
const (
	acceleratorPrefix = "accelerator_type:"
	acceleratorUnits  = unit / 1000
)

// refusedResources returns the error of a call that asks for an invalid amount of a resource.
func refusedResources(t *template, err error) *mobulav1.ErrorValue {
	e := &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT,
		Function:  t.name,
		Message:   fmt.Sprintf("%s asks for invalid resources: %v", t.name, err),
		Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
	}
	if r, ok := errors.AsType[*resource.Error](err); ok {
		e.Hint = "change the option for " + r.Resource
	}
	return e
}

// envKey returns the canonical form of an environment. Tasks share a worker only if their keys are equal.
func envKey(env map[string]string) string {
	if len(env) == 0 {
		return ""
	}
	pairs := make([]string, 0, len(env))
	for name, value := range env {
		pairs = append(pairs, name+"="+value)
	}
	slices.Sort(pairs)
	return strings.Join(pairs, "\x00")
}

// classifyAgain computes the class in which the later tasks of a template are queued. If they cannot run, it refuses
// the template and returns the error.
func (tp *templateTable) classifyAgain(t *template) *mobulav1.ErrorValue {
	t.routing.clearTargets()
	if e := tp.classify(t, t.job); e != nil {
		t.refuse(e)
		return e
	}
	t.lifecycle.Queue = t.class
	return nil
}
