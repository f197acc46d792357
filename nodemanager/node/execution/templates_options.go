package execution

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/option"
	"github.com/mobula-dev/mobula/internal/spelling"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/durability"
	"github.com/mobula-dev/mobula/nodemanager/system/runtimeenv"
)

// validate says why a template's options cannot be honoured. It returns "" if they can.
func (tp *TemplateTable) validate(t *kernel.Template, j *kernel.Job) string {
	o := t.Options
	if reason := option.OutOfRange(o); reason != "" {
		return reason
	}
	switch {
	case t.Name == "" || len(t.Name) > tp.Limits.Name:
		return fmt.Sprintf("function name has %d bytes; it needs 1 to %d", len(t.Name), tp.Limits.Name)
	case len(o.GetName()) > tp.Limits.Name || len(o.GetNamespace()) > tp.Limits.Name:
		return fmt.Sprintf("name or namespace is longer than %d bytes", tp.Limits.Name)
	case o.GetNumReturns() < 0 || t.Returns > tp.Limits.Returns:
		return fmt.Sprintf("num_returns is %d; it can be 0 to %d: return more as a list or as a stream",
			cmp.Or(o.GetNumReturns(), int32(t.Returns)), tp.Limits.Returns)
	case o.GetGeneratorBackpressure() > 0 && !o.GetStreaming():
		return "generator_backpressure needs streaming"
	case t.Kind < mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION || t.Kind > mobulav1.TemplateKind_TEMPLATE_KIND_METHOD:
		return fmt.Sprintf("template kind %v is not known", t.Kind)
	case o.GetIsolation() == mobulav1.Isolation_ISOLATION_SHARED && o.GetNumGpus() > 0:
		return "work that uses a GPU needs its own process, so its isolation cannot be shared"
	case o.GetRetryDelayMaxNs() != 0 && o.GetRetryDelayMaxNs() < kernel.FirstRetryDelay(o):
		return "retry_delay_max must be from retry_delay, which is one second by default, to 365 days"
	case o.GetRetryDelayMaxNs() != 0 && kernel.FirstRetryDelay(o) == 0:
		return "retry_delay_max needs a retry_delay above zero, because each pause doubles the one before"
	case o.GetIsolation() == mobulav1.Isolation_ISOLATION_SHARED && o.GetTimeLimitNs() > 0:
		return "a task with a time_limit needs its own process, so its isolation cannot be shared"
	case o.GetGetIfExists() && o.GetName() == "":
		return "get_if_exists needs a name"
	case len(o.GetLabels()) > tp.Limits.Labels:
		return fmt.Sprintf("more than %d labels", tp.Limits.Labels)
	case o.GetNamespace() != "" && o.GetName() == "":
		return "namespace needs a name"
	case o.GetIsolation() > mobulav1.Isolation_ISOLATION_PROCESS || o.GetIsolation() < 0:
		return fmt.Sprintf("isolation %d is not known", o.GetIsolation())
	case o.GetLifetime() > mobulav1.Lifetime_LIFETIME_DETACHED || o.GetLifetime() < 0:
		return fmt.Sprintf("lifetime %d is not known", o.GetLifetime())
	}
	for name, value := range o.GetLabels() {
		if len(name) > tp.Limits.Name || len(value) > tp.Limits.Name {
			return fmt.Sprintf("a label is longer than %d bytes", tp.Limits.Name)
		}
	}
	for name, limit := range o.GetConcurrencyGroups() {
		if name == "" || len(name) > tp.Limits.Name || limit < 1 {
			return fmt.Sprintf(
				"concurrency group %q runs %d calls; it needs a name of 1 to %d bytes and at least one call", name,
				limit, tp.Limits.Name,
			)
		}
	}
	for name := range o.GetResources() {
		if name == "" || len(name) > tp.Limits.Name {
			return fmt.Sprintf("the name of a resource has %d bytes; it needs 1 to %d", len(name), tp.Limits.Name)
		}
	}
	if reason := unenforceableLimit(o, tp.Config.Processes != nil); reason != "" {
		return reason
	}
	if reason := runtimeenv.InvalidVariables(o.GetEnv()); reason != "" {
		return reason
	}
	if reason := notServed(j, t); reason != "" {
		return reason
	}
	if later := notHonoured(t.Language, o); len(later) > 0 {
		return "this version of Mobula does not honour the options " + strings.Join(later, ", ") +
			": it refuses them instead of ignoring them"
	}
	if wrong := misplaced(t.Kind, o); len(wrong) > 0 {
		return fmt.Sprintf("the options %s do not apply to %s", strings.Join(wrong, ", "), kindName(t.Kind))
	}
	return cmp.Or(durability.WhyNotDurable(o, t.Capacity() > 1, !t.Job.Transient()), durability.WhyNotReplace(o),
		whyNotSpeculative(t))
}

// unenforceableLimit says why the option memory_limit cannot be honoured. It returns "" if it can, or is not set.
func unenforceableLimit(o *mobulav1.Options, measures bool) string {
	switch limit := o.GetMemoryLimit(); {
	case limit == 0:
		return ""
	case o.GetIsolation() == mobulav1.Isolation_ISOLATION_SHARED:
		return "work with a memory_limit needs its own process, so its isolation cannot be shared"
	case limit < o.GetMemory():
		return "memory_limit must not be below memory, which is the amount that is reserved"
	case !measures:
		return "this node cannot enforce a memory_limit, because its system does not report the memory of a process"
	default:
		return ""
	}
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

// setting is the name of an option, and whether it is set.
type setting struct {
	name string
	set  bool
}

// names returns the sorted names of the options that are set, together with those that set has already.
func names(options []setting, set ...string) []string {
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
	return names([]setting{
		{"max_calls", golang && o.GetMaxCalls() != 0},
		{"runtime_env", golang && o.GetRuntimeEnv() != ""},
		{"tensor_transport", o.GetTensorTransport()},
		{"object_store_memory", o.GetObjectStoreMemory() != 0},
	})
}

// misplaced lists the options that are set, but that do not apply to the kind of template.
func misplaced(kind mobulav1.TemplateKind, o *mobulav1.Options) []string {
	resources := []setting{
		{"resources", len(o.GetResources()) > 0}, {"env", len(o.GetEnv()) > 0},
		{"isolation", o.GetIsolation() != mobulav1.Isolation_ISOLATION_UNSPECIFIED},
		{"accelerator_type", o.GetAcceleratorType() != ""}, {"runtime_env", o.GetRuntimeEnv() != ""},
		{"label_selector", len(o.GetLabelSelector()) > 0}, {"fallback_strategy", len(o.GetFallbackStrategy()) > 0},
		{"scheduling_strategy", o.GetSchedulingStrategy() != nil},
	}
	actors := []setting{
		{"namespace", o.GetNamespace() != ""},
		{"get_if_exists", o.GetGetIfExists()}, {"allow_out_of_order_execution", o.GetAllowOutOfOrderExecution()},
		{"durable", o.GetDurable()}, {"replace", o.GetReplace()},
		{"concurrency_groups", len(o.GetConcurrencyGroups()) > 0},
		{"lifetime=detached", o.GetLifetime() == mobulav1.Lifetime_LIFETIME_DETACHED},
	}
	calls := []setting{
		{"streaming", o.GetStreaming()}, {"num_returns", o.NumReturns != nil},
		{"retry_exceptions", o.GetRetryExceptions() || len(o.GetRetryExceptionNames()) > 0},
	}
	group := setting{"concurrency_group", o.GetConcurrencyGroup() != ""}
	switch kind {
	case mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION:
		return names(append(actors, group), option.Misplaced(o, option.OnTask)...)
	case mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR:
		return names(append(calls, group), option.Misplaced(o, option.OnActor)...)
	default:
		return names(append(resources, actors...), option.Misplaced(o, option.OnMethod)...)
	}
}

// notServed says why the job's workers cannot run a template's function. It returns "" if they can.
func notServed(j *kernel.Job, t *kernel.Template) string {
	if t.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD && t.Frame.GetFingerprint() == 0 {
		return "" // The caller knows only the name of the class. The actor's process checks whether it has the method.
	}
	if t.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD && t.Frame.GetContract() != "" {
		return "" // The actor's process compares the signatures, and its error can show both.
	}
	if t.Language != j.Language {
		return unsupportedLanguage(j, t)
	}
	if t.Frame.GetExecutable() != "" { // The function is in another program than the driver's.
		return unsupportedLanguage(j, t)
	}
	if t.Language != mobulav1.Language_LANGUAGE_GO {
		return "" // The template carries the code, or the worker imports the function by name.
	}
	fingerprint, ok := j.Code.Functions[t.Name]
	switch {
	case !ok:
		why := fmt.Sprintf("function %s is not known: no generated code registers it in this program; "+
			"run go generate and import its package", t.Name)
		if near := spelling.NearestFunction(t.Name, slices.Sorted(maps.Keys(j.Code.Functions))); near != "" {
			why += ", or did you mean " + near + "?"
		}
		return why
	case t.Frame.GetFingerprint() != 0 && fingerprint != t.Frame.GetFingerprint():
		return fmt.Sprintf(
			"the stub of %s does not match the function that is served: run go generate and build again", t.Name,
		)
	default:
		return ""
	}
}

// unsupportedLanguage says why a job cannot start workers for a template of another language or program. It returns ""
// if the job can.
func unsupportedLanguage(j *kernel.Job, t *kernel.Template) string {
	program := t.Frame.GetExecutable()
	switch t.Language {
	case mobulav1.Language_LANGUAGE_PYTHON, mobulav1.Language_LANGUAGE_TYPESCRIPT:
		return ""
	case mobulav1.Language_LANGUAGE_GO:
		s, err := os.Stat(program)
		switch {
		case program == "":
			return t.Name + " is a Go function, and the call does not name the program that serves it"
		case j.DriverLink != nil && filepath.IsAbs(program): // The program is copied from the driver's node.
		case err != nil || !filepath.IsAbs(program) || !s.Mode().IsRegular() || s.Mode()&0o111 == 0:
			return fmt.Sprintf("%s is a Go function, and %q is not the absolute path of a program on this machine",
				t.Name, program)
		}
		return ""
	default:
		return fmt.Sprintf("%s is a %v function, and this job has no %v workers", t.Name, t.Language, t.Language)
	}
}

// refusedRuntimeEnv returns the error for calls whose runtime environment is invalid.
func refusedRuntimeEnv(t *kernel.Template, err error) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_RUNTIME_ENV,
		Message:   err.Error(),
		Function:  t.Name,
		Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
	}
}
