package execution

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// classify gives a template the scheduler's class for its options. It returns an error if the options can never be met.
func (tp *TemplateTable) classify(t *kernel.Template, j *kernel.Job) *mobulav1.ErrorValue {
	if t.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		return nil // The calls of an actor do not pass through the scheduler's queues.
	}
	o := t.Options
	actor := t.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR
	request := resource.Request{
		CPUs:   kernel.Unit,
		GPUs:   o.GetNumGpus(),
		Memory: o.GetMemory(),
		Custom: o.GetResources(),
	}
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
	shape, err := tp.Resources.Shape(request)
	if err != nil {
		return refusedResources(t, err)
	}
	variables := workers.VariablesOf(t)
	spec := scheduler.Spec{
		Function: uint64(t.Number), Shape: shape, Kind: scheduler.Shared, Env: envKey(variables), Actor: actor,
	}
	spec.Imports, spec.Priority = workers.ImportsKey(t), o.GetPriority()
	ownDevices := shape.HasDevices() && o.GetIsolation() != mobulav1.Isolation_ISOLATION_SHARED
	if o.GetIsolation() == mobulav1.Isolation_ISOLATION_PROCESS || ownDevices ||
		t.Language != mobulav1.Language_LANGUAGE_GO {
		spec.Kind = scheduler.Isolated
		spec.NeedsPermits = t.Retries == 0     // If the process dies, the node must know which tasks had started.
		spec.NoPipeline = o.GetMaxCalls() == 1 // The worker exits before it reaches a second task.
	}
	if o.GetTimeLimitNs() > 0 { // The limit is enforced by killing the worker, which must have no other task.
		spec.Kind, spec.NoPipeline = scheduler.Isolated, true
	}
	if o.GetMemoryLimit() > 0 {
		spec.Kind, spec.MemoryLimit = scheduler.Isolated, uint64(o.GetMemoryLimit())
	}
	if actor && o.NumCpus == nil {
		running := request
		running.CPUs = 0
		if spec.Running, err = tp.Resources.Shape(running); err != nil {
			return refusedResources(t, err)
		}
	}
	if e := tp.locate(t, &spec); e != nil {
		return e
	}
	if t.Routing.StartError != nil && spec.UnmetConstraint == "" {
		spec.UnmetConstraint = "this node cannot start a worker for it"
	}
	spec.LocalOnly = t.Routing.LocalOnly || t.Group != nil && len(t.Routing.Targets) == 0
	spec.Forwarded = spec.Forwarded || t.Routing.FromPeer && t.GroupID() == nil
	t.Class = tp.Sched.Class(j.Sched, spec)
	if !slices.Contains(t.Routing.Classes, t.Class) {
		t.Routing.Classes = append(t.Routing.Classes, t.Class)
	}
	j.Workers.Envs[spec.Env] = variables
	if !j.Ended() {
		tp.artifacts.Pin(j.ID, o.GetRuntimeEnv())
	}
	tp.envs.Assign(t, spec.Env)
	if request.CPUs != kernel.Unit || request.GPUs > 0 || request.Memory > 0 || len(request.Custom) > 0 {
		t.Assigned = map[string]int64{"CPU": request.CPUs}
		if request.GPUs > 0 {
			t.Assigned["GPU"] = request.GPUs
		}
		if request.Memory > 0 {
			t.Assigned["memory"] = request.Memory
		}
		maps.Copy(t.Assigned, request.Custom)
	}
	return nil
}

// ClassifyAgain computes the class in which the later tasks of a template are queued. If they cannot run, it refuses
// the template and returns the error.
func (tp *TemplateTable) ClassifyAgain(t *kernel.Template) *mobulav1.ErrorValue {
	t.ClearTargets()
	if e := tp.classify(t, t.Job); e != nil {
		refuseClass(t, e)
		return e
	}
	t.Lifecycle.Queue = t.Class
	return nil
}

// refuseClass refuses a template with the error of classify. In a placement group, that error may depend on where the
// bundles are, and on whether the group's record has arrived.
func refuseClass(t *kernel.Template, e *mobulav1.ErrorValue) {
	if t.GroupID() != nil {
		t.RefuseUntil(kernel.GroupChanges, e)
	} else {
		t.Refuse(e)
	}
}

// lifecycleSpec returns what the lifecycle machine needs to know about a template. All other fields of the template
// must be set.
func lifecycleSpec(t *kernel.Template, l *kernel.Limits) lifecycle.Spec {
	o := t.Options
	s := lifecycle.Spec{
		Name:         t.Name,
		Kind:         lifecycle.Function,
		Job:          &t.Job.Job,
		Queue:        t.Class,
		Retries:      t.Retries,
		Grace:        int64(l.Cancel),
		Backpressure: o.GetGeneratorBackpressure() > 0,
	}
	s.RetryDelay, s.RetryDelayMax, s.RetryOverrun = kernel.FirstRetryDelay(o), o.GetRetryDelayMaxNs(),
		t.Retriable(timeLimitErrors)
	python := t.Language == mobulav1.Language_LANGUAGE_PYTHON
	if python {
		s.Grace = int64(l.Interrupt)
	}
	switch t.Kind { //nolint:exhaustive // what is not known is refused
	case mobulav1.TemplateKind_TEMPLATE_KIND_METHOD:
		s.Kind, s.InheritRetries = lifecycle.Call, o.MaxTaskRetries == nil
		s.RetriesErrors = o.GetRetryExceptions() || len(o.GetRetryExceptionNames()) > 0
		s.CooperativeCancel = python // A running method is cancelled only if it is async.
	case mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR:
		s.Kind = lifecycle.Creation
		s.Class = lifecycle.Class{
			Restarts:    o.GetMaxRestarts(),
			CallRetries: o.GetMaxTaskRetries(),
			OutOfOrder:  o.GetAllowOutOfOrderExecution(),
			Durable:     o.GetDurable(),
			Detached:    o.GetLifetime() == mobulav1.Lifetime_LIFETIME_DETACHED,
			Limited:     o.MaxPendingCalls != nil && o.GetMaxPendingCalls() >= 0,
			PendingMax:  o.GetMaxPendingCalls(),
			Capacity:    t.Capacity(),
			Grouped:     python && len(o.GetConcurrencyGroups()) > 0,
		}
	}
	return s
}

// A node with accelerators has a resource that is named after their type. A task that asks for the type takes so little
// of that resource that it never limits how many tasks run.
const (
	acceleratorPrefix = "accelerator_type:"
	acceleratorUnits  = kernel.Unit / 1000
)

// refusedResources returns the error of a call that asks for an invalid amount of a resource.
func refusedResources(t *kernel.Template, err error) *mobulav1.ErrorValue {
	e := &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT,
		Function:  t.Name,
		Message:   fmt.Sprintf("%s asks for invalid resources: %v", t.Name, err),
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
