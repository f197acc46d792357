package service

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/takeover"
	"github.com/mobula-dev/mobula/internal/takeover/guard"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// validate says why a template's options cannot be honoured. It returns "" if they can.
func (tp *templateTable) validate(t *template, j *job) string {
	o := t.options
	switch {
	case t.name == "" || len(t.name) > tp.limits.name:
		return fmt.Sprintf("function name has %d bytes; it needs 1 to %d", len(t.name), tp.limits.name)
	case len(o.GetName()) > tp.limits.name || len(o.GetNamespace()) > tp.limits.name:
		return fmt.Sprintf("name or namespace is longer than %d bytes", tp.limits.name)
	case t.retries < -1 || o.GetMaxRestarts() < -1 || o.GetMaxTaskRetries() < -1 || o.GetMaxPendingCalls() < -1:
		return "a number of retries, restarts or pending calls is below -1; use -1 for no limit"
	case o.GetMaxConcurrency() < 0 || o.GetMaxCalls() < 0 || o.GetGeneratorBackpressure() < 0:
		return "max_concurrency, max_calls or generator_backpressure is negative"
	case o.GetNumReturns() < 0 || t.returns > tp.limits.returns:
		return fmt.Sprintf("num_returns is %d; it can be 0 to %d: return more as a list or as a stream",
			cmp.Or(o.GetNumReturns(), int32(t.returns)), tp.limits.returns)
	case o.GetGeneratorBackpressure() > 0 && !o.GetStreaming():
		return "generator_backpressure needs streaming"
	case t.kind < mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION || t.kind > mobulav1.TemplateKind_TEMPLATE_KIND_METHOD:
		return fmt.Sprintf("template kind %v is not known", t.kind)
	case o.GetIsolation() == mobulav1.Isolation_ISOLATION_SHARED && o.GetNumGpus() > 0:
		return "work that uses a GPU needs its own process, so its isolation cannot be shared"
	case min(o.GetTimeLimitNs(), o.GetRetryDelayNs()) < 0 || max(o.GetTimeLimitNs(), o.GetRetryDelayNs()) > durationMax:
		return "time_limit or retry_delay is negative, or longer than 365 days"
	case o.GetRetryDelayMaxNs() != 0 &&
		(o.GetRetryDelayMaxNs() < firstRetryDelay(o) || o.GetRetryDelayMaxNs() > durationMax):
		return "retry_delay_max must be from retry_delay, which is one second by default, to 365 days"
	case o.GetRetryDelayMaxNs() != 0 && firstRetryDelay(o) == 0:
		return "retry_delay_max needs a retry_delay above zero, because each pause doubles the one before"
	case o.GetIsolation() == mobulav1.Isolation_ISOLATION_SHARED && o.GetTimeLimitNs() > 0:
		return "a task with a time_limit needs its own process, so its isolation cannot be shared"
	case o.GetGetIfExists() && o.GetName() == "":
		return "get_if_exists needs a name"
	case len(o.GetLabels()) > tp.limits.labels:
		return fmt.Sprintf("more than %d labels", tp.limits.labels)
	case o.GetNamespace() != "" && o.GetName() == "":
		return "namespace needs a name"
	case o.GetIsolation() > mobulav1.Isolation_ISOLATION_PROCESS || o.GetIsolation() < 0:
		return fmt.Sprintf("isolation %d is not known", o.GetIsolation())
	case o.GetLifetime() > mobulav1.Lifetime_LIFETIME_DETACHED || o.GetLifetime() < 0:
		return fmt.Sprintf("lifetime %d is not known", o.GetLifetime())
	}
	for name, value := range o.GetLabels() {
		if len(name) > tp.limits.name || len(value) > tp.limits.name {
			return fmt.Sprintf("a label is longer than %d bytes", tp.limits.name)
		}
	}
	for name, limit := range o.GetConcurrencyGroups() {
		if name == "" || len(name) > tp.limits.name || limit < 1 {
			return fmt.Sprintf(
				"concurrency group %q runs %d calls; it needs a name of 1 to %d bytes and at least one call", name,
				limit, tp.limits.name,
			)
		}
	}
	for name := range o.GetResources() {
		if name == "" || len(name) > tp.limits.name {
			return fmt.Sprintf("the name of a resource has %d bytes; it needs 1 to %d", len(name), tp.limits.name)
		}
	}
	if reason := cmp.Or(invalidEnv(o.GetEnv()), invalidPriority(o.GetPriority())); reason != "" {
		return reason
	}
	if reason := j.notServed(t); reason != "" {
		return reason
	}
	if later := notHonoured(t.language, o); len(later) > 0 {
		return "this version of Mobula does not honour the options " + strings.Join(later, ", ") +
			": it refuses them instead of ignoring them"
	}
	if wrong := misplaced(t.kind, o); len(wrong) > 0 {
		return fmt.Sprintf("the options %s do not apply to %s", strings.Join(wrong, ", "), kindName(t.kind))
	}
	return ""
}

// invalidPriority says what is wrong with the priority of a job or a task. It returns "" if the priority is valid.
func invalidPriority(priority int32) string {
	if priority < scheduler.MinPriority || priority > scheduler.MaxPriority {
		return fmt.Sprintf("priority is %d; it can be %d to %d", priority, scheduler.MinPriority, scheduler.MaxPriority)
	}
	return ""
}

// envVarMax is the largest size of a variable's name and value that Linux passes to a process: MAX_ARG_STRLEN, less "="
// and the final zero.
const envVarMax = 128<<10 - 2 // limits.md: environmentVariable

// invalidEnv says what is wrong with the environment variables for workers. It returns "" if they are valid.
func invalidEnv(env map[string]string) string {
	for name, value := range env {
		switch {
		case len(name)+len(value) > envVarMax && name != envRuntime: // See splitRuntimeEnv.
			return fmt.Sprintf("environment variable %s has %d bytes; the system's limit is %d, including the name",
				name, len(value), envVarMax)
		case name == "" || strings.ContainsAny(name, "=\x00") || strings.ContainsRune(value, 0):
			return fmt.Sprintf("environment variable %q is malformed", name)
		case takeover.Reserved(name), name == guard.EnvMark, name == envLanguage,
			name == envExecutable, name == envSource:
			return fmt.Sprintf("environment variable %s is reserved", name)
		}
	}
	return ""
}

// kindName names the kind of a template in a message.
func kindName(k mobulav1.TemplateKind) string {
	switch k {
	case mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION:
		return "a task"
	case mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR:
		return "an actor"
	case mobulav1.TemplateKind_TEMPLATE_KIND_METHOD:
		return "a method"
	default:
		return k.String()
	}
}

// option is the name of an option, and whether it is set.
type option struct {
	name string
	set  bool
}

// names returns the sorted names of the options that are set.
func names(options []option) []string {
	var set []string
	for _, o := range options {
		if o.set {
			set = append(set, o.name)
		}
	}
	slices.Sort(set)
	return set
}

// notHonoured lists the options that are set, but that the node cannot honour for the language.
func notHonoured(language mobulav1.Language, o *mobulav1.Options) []string {
	golang := language == mobulav1.Language_LANGUAGE_GO
	return names([]option{
		{"max_calls", golang && o.GetMaxCalls() != 0},
		{"runtime_env", golang && o.GetRuntimeEnv() != ""},
		{"tensor_transport", o.GetTensorTransport()},
		{"object_store_memory", o.GetObjectStoreMemory() != 0},
	})
}

// misplaced lists the options that are set, but that do not apply to the kind of template.
func misplaced(kind mobulav1.TemplateKind, o *mobulav1.Options) []string {
	resources := []option{
		{"num_cpus", o.NumCpus != nil}, {"num_gpus", o.NumGpus != nil}, {"memory", o.Memory != nil},
		{"resources", len(o.GetResources()) > 0}, {"env", len(o.GetEnv()) > 0},
		{"isolation", o.GetIsolation() != mobulav1.Isolation_ISOLATION_UNSPECIFIED},
		{"accelerator_type", o.GetAcceleratorType() != ""}, {"runtime_env", o.GetRuntimeEnv() != ""},
		{"label_selector", len(o.GetLabelSelector()) > 0}, {"fallback_strategy", len(o.GetFallbackStrategy()) > 0},
		{"scheduling_strategy", o.GetSchedulingStrategy() != nil}, {"priority", o.Priority != nil},
	}
	actors := []option{
		{"max_restarts", o.MaxRestarts != nil}, {"max_pending_calls", o.MaxPendingCalls != nil},
		{"max_concurrency", o.GetMaxConcurrency() != 0}, {"namespace", o.GetNamespace() != ""},
		{"get_if_exists", o.GetGetIfExists()}, {"allow_out_of_order_execution", o.GetAllowOutOfOrderExecution()},
		{"concurrency_groups", len(o.GetConcurrencyGroups()) > 0}, {
			"lifetime=detached", o.GetLifetime() == mobulav1.Lifetime_LIFETIME_DETACHED,
		},
	}
	streams := []option{{"streaming", o.GetStreaming()}, {"generator_backpressure", o.GetGeneratorBackpressure() != 0}}
	returns := option{"num_returns", o.NumReturns != nil}
	maxCalls, group := option{"max_calls", o.GetMaxCalls() != 0},
		option{"concurrency_group", o.GetConcurrencyGroup() != ""}
	tasks := []option{{"max_retries", o.MaxRetries != nil}, {"time_limit", o.GetTimeLimitNs() != 0}}
	retryDelay := option{"retry_delay", o.RetryDelayNs != nil}
	backoff := option{"retry_delay_max", o.GetRetryDelayMaxNs() != 0}
	retryErrors := option{"retry_exceptions", o.GetRetryExceptions() || len(o.GetRetryExceptionNames()) > 0}
	methods := option{"max_task_retries", o.MaxTaskRetries != nil}
	switch kind {
	case mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION:
		return names(append(actors, methods, group))
	case mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR:
		return names(append(append(tasks, retryErrors, retryDelay, backoff, returns, maxCalls, group), streams...))
	default:
		return names(append(append(append(resources, tasks...), actors...), maxCalls))
	}
}
