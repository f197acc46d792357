package mobula

import (
	"fmt"
	"math"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
	"github.com/mobula-dev/mobula/internal/option"
)

// Option changes how a call runs or how an actor is created. If the runtime cannot honour an option, the call fails. No
// option is ignored.
type Option = core.Option

// unitsPerOne is the fixed-point scale of resources: 0.0001 is the smallest fraction.
const unitsPerOne = option.UnitsPerOne

// maxUnits bounds a quantity, so that sums cannot overflow.
const maxUnits = math.MaxInt64 / 1_000_000

// units converts a quantity of a resource.
func units(name string, q float64) (int64, error) {
	u := math.Round(q * unitsPerOne)
	switch {
	case math.IsNaN(q) || q < 0 || u > maxUnits:
		return 0, fmt.Errorf("option %s: quantity %v must be a non-negative number", name, q)
	case q > 0 && u == 0:
		return 0, fmt.Errorf("option %s: quantity %v is below 0.0001", name, q)
	}
	return int64(u), nil
}

// number returns the numeric option with that name in the table of options. v is in the protocol's unit.
func number[T int | int64 | time.Duration](name string, v T) Option {
	return Option{Apply: func(o *mobulav1.Options) error {
		k := option.Find(name)
		if !k.Allows(int64(v)) {
			return fmt.Errorf("option %s: %v must be %s", k.Go, v, k.Range())
		}
		k.Set(o, int64(v))
		return nil
	}}
}

// quantity is like number, for an amount of a resource.
func quantity(name string, q float64) Option {
	u, err := units(option.Find(name).Go, q)
	if err != nil {
		return Option{Apply: func(*mobulav1.Options) error { return err }}
	}
	return number(name, u)
}

// plain returns an option that needs no validation.
func plain(set func(*mobulav1.Options)) Option {
	return Option{Apply: func(o *mobulav1.Options) error { set(o); return nil }}
}

// CPU requests that many CPUs, in fractions down to 0.0001. The default for a task is 1. By default an actor needs 1 to
// be placed and 0 while it lives.
func CPU(n float64) Option { return quantity("cpu", n) }

// GPU requests that many GPUs; only an amount below one may be a fraction. The default is 0. A task or actor with a GPU
// gets its own process.
func GPU(n float64) Option { return quantity("gpu", n) }

// Memory requests that many bytes of memory. The amount is used for scheduling. MemoryLimit sets a limit.
func Memory(bytes int64) Option { return number("memory", bytes) }

// MemoryLimit limits the private memory of a task or an actor, with its subprocesses, to that many bytes. Values in the
// object store do not count. The work gets a new process, which is killed above the limit. A task then fails with the
// kind OutOfMemory and is not retried, and an actor restarts if MaxRestarts allows it. The limit reserves nothing.
func MemoryLimit(bytes int64) Option { return number("memory_limit", bytes) }

// Resource requests units of a custom resource.
func Resource(name string, n float64) Option {
	return Option{Apply: func(o *mobulav1.Options) error {
		if name == "" || name == "CPU" || name == "GPU" || name == "memory" {
			return fmt.Errorf("option Resource: %q is not the name of a custom resource", name)
		}
		u, err := units("Resource "+name, n)
		if err != nil {
			return err
		}
		if o.Resources == nil {
			o.Resources = make(map[string]int64)
		}
		o.Resources[name] = u
		return nil
	}}
}

// MaxRetries is how often a task is retried after system failures. The default is 3, and -1 means no limit. With 0 the
// task runs at most once.
func MaxRetries(n int) Option { return number("max_retries", n) }

// RetryErrors also retries a task when the function itself returns an error: any error, or only those registered under
// the given names.
func RetryErrors(names ...string) Option {
	return plain(func(o *mobulav1.Options) { o.RetryExceptions, o.RetryExceptionNames = true, names })
}

// RetryDelay is the pause before each retry that RetryErrors allows. The default is one second.
func RetryDelay(d time.Duration) Option { return number("retry_delay", d) }

// RetryDelayMax makes the pauses of RetryDelay back off exponentially, with jitter. The first pause is between
// RetryDelay and twice that. The range doubles with each attempt, until its upper end is d. With 0, which is the
// default, the pause is constant.
func RetryDelayMax(d time.Duration) Option { return number("retry_delay_max", d) }

// TimeLimit limits the running time of each attempt of a task. Time in a queue does not count. The task gets a process
// of its own, which is killed at the limit. The error has the kind TimeLimitExceeded, and its name for RetryErrors is
// "mobula.TimeLimitExceeded". Actors and their methods cannot have a time limit.
func TimeLimit(d time.Duration) Option { return number("time_limit", d) }

// SpeculativeAttempts allows up to n extra attempts of a task while an earlier one may still run. One starts on an idle
// CPU of another node when the task's node is silent, or when the task runs much longer than others of its function.
// The first result wins, and the other attempt is cancelled. The default is MOBULA_SPECULATIVE_ATTEMPTS in the driver's
// environment, or else 0.
//
// The task must be safe to run twice at the same time. Streams, tasks without retries, and tasks with a placement group
// or a node affinity refuse the option.
func SpeculativeAttempts(n int) Option { return number("speculative_attempts", n) }

// MaxRestarts is how often an actor is restarted after its process dies. The default is 0, and -1 means no limit. The
// actor's state is kept only if it has the methods Checkpoint and Restore.
func MaxRestarts(n int) Option { return number("max_restarts", n) }

// MaxTaskRetries is how often a method call is retried after its actor's process dies. The default is 0, so the call
// runs at most once. -1 means no limit.
func MaxTaskRetries(n int) Option { return number("max_task_retries", n) }

// MaxPendingCalls limits the calls that are queued for an actor or running on it. A call beyond the limit fails. The
// default is -1, which means no limit.
func MaxPendingCalls(n int) Option { return number("max_pending_calls", n) }

// MaxConcurrency is how many calls an actor runs at the same time. The default is 1. Above one, calls may run out of
// order.
func MaxConcurrency(n int) Option { return number("max_concurrency", n) }

// Backpressure limits how many items a streaming function may be ahead of its reader before it waits. By default, the
// only limit is the job's budget for unread items.
func Backpressure(items int) Option { return number("backpressure", items) }

// Priority orders a task or an actor among the waiting work of its own job. It is from -9 to 9, the default is 0, and
// higher starts first. It does not apply to method calls, and nested tasks do not inherit it.
func Priority(n int) Option { return number("priority", n) }

// Name names an actor, so that other code can find it. The name is unique in its namespace while the actor lives. For a
// task, the name is only a label.
func Name(name string) Option {
	return Option{Apply: func(o *mobulav1.Options) error {
		if name == "" {
			return fmt.Errorf("option Name: the name is empty")
		}
		o.Name = name
		return nil
	}}
}

// Namespace is the namespace of an actor's name. The default is the job's namespace.
func Namespace(namespace string) Option {
	return plain(func(o *mobulav1.Options) { o.Namespace = namespace })
}

// GetIfExists makes a constructor return the live actor of that Name if there is one.
func GetIfExists() Option { return plain(func(o *mobulav1.Options) { o.GetIfExists = true }) }

// Replace makes a constructor restart the live actor of that Name, if there is one, with this program's code and with
// these arguments and options. The new code restores the actor's checkpoint. Waiting calls are kept, and handles keep
// working. If the new code does not start, the earlier code continues, and WaitReady of the returned handle fails. The
// actor must be Detached and have MaxRestarts.
func Replace() Option { return plain(func(o *mobulav1.Options) { o.Replace = true }) }

// Detached lets an actor outlive its job and all its handles.
func Detached() Option {
	return plain(func(o *mobulav1.Options) { o.Lifetime = mobulav1.Lifetime_LIFETIME_DETACHED })
}

// Durable makes an actor answer a call only after the checkpoint of that call is committed on a majority of the
// servers. No answered call is then lost, and a retried call takes effect once. The actor needs the methods Checkpoint
// and Restore and MaxRestarts(-1), and must run one call at a time.
func Durable() Option { return plain(func(o *mobulav1.Options) { o.Durable = true }) }

// IsolateProcess runs a task or an actor in a process that runs nothing else at the same time.
func IsolateProcess() Option {
	return plain(func(o *mobulav1.Options) { o.Isolation = mobulav1.Isolation_ISOLATION_PROCESS })
}

// Env sets a variable in the environment of the process. Tasks with different environments do not share a process.
func Env(name, value string) Option {
	return plain(func(o *mobulav1.Options) {
		if o.Env == nil {
			o.Env = make(map[string]string)
		}
		o.Env[name] = value
	})
}

// Label attaches a label to a task or an actor, for listings and queries.
func Label(name, value string) Option {
	return plain(func(o *mobulav1.Options) {
		if o.Labels == nil {
			o.Labels = make(map[string]string)
		}
		o.Labels[name] = value
	})
}
