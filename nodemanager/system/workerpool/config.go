package workerpool

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/mobula-dev/mobula/internal/cgroup"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/interpreter"
	"github.com/mobula-dev/mobula/internal/logdir"
	"github.com/mobula-dev/mobula/internal/takeover"
	"github.com/mobula-dev/mobula/internal/takeover/guard"
	"github.com/mobula-dev/mobula/internal/workdir"
)

// Config configures a Pool. Every field except Notify may be zero.
type Config struct {
	// Notify receives the events of all processes, one at a time, on a goroutine of the pool. A slow Notify delays
	// other events and eventually new starts, but nothing else. It may call any method of the pool except Close. It is
	// required.
	Notify func(Event)
	// Log receives worker output. If it is nil, the output goes only to the log files.
	Log LogSink
	// Logs is the directory for log files; nil means no files. The caller owns it and must keep it open until the pool
	// is closed.
	Logs *logdir.Dir
	// Dir is where the portable back end keeps copies of executables; empty means the temporary directory. No other
	// pool may use a directory other than the temporary one.
	Dir string
	// Logger receives the pool's own warnings and errors; nil means slog.Default().
	Logger *slog.Logger
	// ProcessesMax bounds the processes alive at a time; 0 means 512.
	ProcessesMax int
	// TakeoverTimeout is how long a worker may take to complete its takeover; 0 means takeover.DefaultTimeout.
	TakeoverTimeout time.Duration
	// CloseTimeout bounds Close; 0 means 20 s.
	CloseTimeout time.Duration
	// Backoff returns how long a job must wait to start another worker after the given number of consecutive crashes.
	// Nil means this package's Backoff with random jitter.
	Backoff func(crashes int) time.Duration
	// StartBackoffMax limits that wait after a zygote has crashed, or a worker that had not completed its takeover; 0
	// means no limit. It suits a caller that paces and limits its own attempts to start a worker.
	StartBackoffMax time.Duration
	// HealthyAfter is the age at which a worker resets its job's count of consecutive crashes; 0 means 10 s.
	HealthyAfter time.Duration
	// OwnProcess means that this process is a dedicated node, which starts children only through this pool. The pool
	// then adopts, kills and reaps the orphans of workers, and runs a guard process.
	//
	// It must be false if other code starts processes, as in a program's unit test. In that case only a worker's
	// process group is killed when the worker exits, and only the worker itself is killed when this process is killed.
	OwnProcess bool
	// Groups are the control groups of the workers, which the guard removes after it has killed the workers. It may be
	// nil.
	Groups cgroup.Groups
	// InheritEnv lists the environment variables that workers inherit, as names or as prefixes that end in "*". Nil
	// means DefaultInheritEnv(). Workers never inherit the variables in withheldEnv.
	InheritEnv []string
	// Output limits the output of each worker.
	Output OutputLimits
}

// OutputLimits bounds the cost of a worker's standard output and standard error. The limits apply to each stream
// separately. Zero means the default.
type OutputLimits struct {
	// LineBytesMax is the length at which a line is truncated; 0 means 16 KiB.
	LineBytesMax int
	// BytesPerSecond and BurstBytes limit the rate of output. Each line counts as its length plus 64 bytes. The excess
	// is dropped and counted. The defaults are 2 MiB and 8 MiB.
	BytesPerSecond, BurstBytes int64
}

// LogSink receives one line of a worker's output, without the newline. It must not block, and the line is valid only
// during the call. Two goroutines per worker call it.
type LogSink func(worker id.Worker, stream Stream, line []byte)

// Stream is a worker's standard output or standard error.
type Stream uint8

// The streams.
const (
	Stdout Stream = 1
	Stderr Stream = 2
)

// String returns the usual short name, which is also the extension of the log file.
func (s Stream) String() string {
	if s == Stderr {
		return "err"
	}
	return "out"
}

// Spec describes a worker to start.
type Spec struct {
	Job    id.Job
	Worker id.Worker
	Node   id.Node
	// Executable is the program as an open file, because a path may name another program, or none, by the time it is
	// used. The caller owns the file and may close it once Start has returned.
	Executable *os.File
	// Path is the program's path. It is used if Executable is nil, as for an installed interpreter.
	Path string
	// Args holds the program's name, which is required, and its arguments.
	Args []string
	// Env is added to the inherited variables and overrides them.
	Env map[string]string
	// Dir is the working directory; empty means this process's.
	Dir string
	// Scratch replaces Dir if that is not workdir.Usable, and from then on. If it is nil, Dir is used as it is.
	Scratch *workdir.Scratch
	// Python chooses the interpreter that replaces Path. It may be nil.
	Python *interpreter.Choice
	// Group is the worker's control group, or nil. The worker is in it from before its Ready event until it has exited.
	Group cgroup.Group
	// LogName is the prefix of the log files, NAME-WORKER-PID.out and .err. If it is empty, no files are written.
	LogName string
	// Socket and Settings are passed in the worker's role; see takeover.Role.
	Socket   string
	Settings map[string]string
	// Isolated is passed in the worker's role.
	Isolated bool
	// TakeoverTimeout overrides Config.TakeoverTimeout unless it is 0.
	TakeoverTimeout time.Duration
	// Fork means that the program can act as a zygote, from which the worker is forked. Workers of a job with the same
	// program, arguments, directory and environment share one zygote. If forking is not possible, the worker is started
	// by exec.
	Fork bool
	// Preload holds the variables that are added to Env for a second, preloaded zygote. If it is empty, there is no
	// such zygote. The preloaded zygote imports more, so it may take long to become ready. It is started with the
	// second worker. Once it is ready, new workers are forked from it, and the first zygote exits after its last
	// worker.
	Preload map[string]string
	// Imports lists slow packages. The worker waits for a zygote that has imported them in this order. It has no effect
	// without Fork.
	Imports []string
	// OnlyImports means that the worker is never forked from the preloaded zygote, or from a descendant of that zygote.
	OnlyImports bool
}

// withheldEnv lists the variables that workers never inherit from their node. A job may still set them.
var withheldEnv = []string{
	// Anyone with such a token can join its cluster. Users run Ray beside Mobula.
	"MOBULA_JOIN_TOKEN", "RAY_AUTH_TOKEN", "RAY_AUTH_TOKEN_PATH",
	// These choose the files of the interpreter that started the node. A job may use another interpreter.
	"PYTHONHOME", "PYTHONPATH", "VIRTUAL_ENV", "NODE_OPTIONS",
	// Node.js sets these for one child process. With NODE_CHANNEL_FD, a TypeScript worker would take its role
	// descriptor for a channel to its parent.
	"NODE_CHANNEL_FD", "NODE_TEST_CONTEXT", "NODE_UNIQUE_ID",
	// Mobula sets these for one process or one job. A node has them if a task or a Ray program started it.
	"MOBULA_CHURN", "MOBULA_DRIVER_PATH", "MOBULA_LOGGING", "MOBULA_OWN_THREADS", "MOBULA_PRELOAD",
	"MOBULA_RAY", "MOBULA_READY_FD",
	"MOBULA_REMOTE_DRIVER", "MOBULA_RUNTIME_DIR", "MOBULA_RUNTIME_ENV", "MOBULA_RUNTIME_ENV_ONLY",
	"MOBULA_RUNTIME_PATH", "MOBULA_RUNTIME_USES", "MOBULA_DRIVER_INSTALLED", "MOBULA_RUNTIME_AWAY",
	"MOBULA_RUNTIME_COPIES", "MOBULA_RUNTIME_PYTHON", "MOBULA_TRACING_HOOK", "MOBULA_WARM", "MOBULA_WORKER_DEVICES",
	"MOBULA_WORKER_EXECUTABLE", "MOBULA_WORKER_LANGUAGE", "MOBULA_DRIVER_PRELOAD",
}

// DefaultInheritEnv returns the pattern for the node's whole environment. Cloud SDKs, NCCL and batch systems are
// configured by the variables of each machine.
func DefaultInheritEnv() []string { return []string{"*"} }

// MinimalInheritEnv returns the variables that a worker needs at a minimum: paths, the locale, proxies, and the
// settings of runtimes and devices.
func MinimalInheritEnv() []string {
	return []string{
		"PATH", "HOME", "USER", "LOGNAME", "SHELL", "TMPDIR", "TZ", "LANG", "LANGUAGE", "LC_*",
		"LD_LIBRARY_PATH", "XDG_*",
		"SSL_CERT_FILE", "SSL_CERT_DIR", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "http_proxy",
		"https_proxy", "no_proxy",
		"GOGC", "GOMEMLIMIT", "GODEBUG", "GOTRACEBACK", "GOCOVERDIR", "OTEL_*", "CUDA_*", "NVIDIA_*",
		"HIP_*", "ROCR_*", "OMP_*",
	}
}

// Backoff returns the wait after a number of consecutive crashes. There is no wait after the first crash. The wait then
// doubles from 100 ms up to 30 s. jitter, in [0, 1), scales the second half of the wait.
func Backoff(crashes int, jitter float64) time.Duration {
	const first, last = 100 * time.Millisecond, 30 * time.Second
	if crashes < 2 {
		return 0
	}
	wait := last
	if shift := crashes - 2; shift < 9 { // 100 ms << 9 exceeds 30 s.
		wait = min(first<<shift, last)
	}
	return wait/2 + time.Duration(jitter*float64(wait/2))
}

// complete validates the configuration and fills in the defaults.
func (c Config) complete() (Config, error) {
	if c.Notify == nil {
		return c, errors.New("configure worker pool: Notify is nil")
	}
	numbers := []int64{
		int64(c.ProcessesMax), int64(c.TakeoverTimeout), int64(c.CloseTimeout), int64(c.HealthyAfter),
		int64(c.Output.LineBytesMax), c.Output.BytesPerSecond, c.Output.BurstBytes,
	}
	if slices.Min(numbers) < 0 {
		return c, errors.New("configure worker pool: a limit is negative")
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	if c.Backoff == nil {
		c.Backoff = func(crashes int) time.Duration {
			return Backoff(crashes, rand.Float64()) //nolint:gosec // Jitter need not be secret.
		}
	}
	if c.InheritEnv == nil {
		c.InheritEnv = DefaultInheritEnv()
	}
	orDefault(&c.ProcessesMax, 512)
	orDefault(&c.TakeoverTimeout, takeover.DefaultTimeout)
	orDefault(&c.CloseTimeout, 20*time.Second)
	orDefault(&c.HealthyAfter, 10*time.Second)
	c.Output = c.Output.complete()
	return c, nil
}

const (
	defaultLineBytesMax   = 16 << 10 // limits.md: outputLine
	defaultBytesPerSecond = 2 << 20  // limits.md: outputRate
	defaultBurstBytes     = 8 << 20  // limits.md: outputBurst
)

func (l OutputLimits) complete() OutputLimits {
	orDefault(&l.LineBytesMax, defaultLineBytesMax)
	orDefault(&l.BytesPerSecond, defaultBytesPerSecond)
	orDefault(&l.BurstBytes, defaultBurstBytes)
	return l
}

func orDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

// validate rejects a spec that the kernel would accept, or would reject with a less helpful message.
func (s *Spec) validate() error {
	if s.Worker == (id.Worker{}) {
		return errors.New("the worker has no id")
	}
	if s.Executable == nil && s.Path == "" {
		return errors.New("neither executable nor path is given")
	}
	if len(s.Args) == 0 {
		return errors.New("the arguments lack the program's name")
	}
	for name, value := range s.Env {
		switch {
		case name == "" || strings.ContainsAny(name, "=\x00") || strings.ContainsRune(value, 0):
			return fmt.Errorf("environment variable %q is malformed", name)
		case takeover.Reserved(name) || name == guard.EnvMark:
			return fmt.Errorf("environment variable %s is reserved", name)
		}
	}
	return nil
}

// environment returns the sorted environment of a worker. The caller adds the role variables.
func environment(own []string, inherit []string, spec Spec, mark string) []string {
	vars := make(map[string]string, len(spec.Env)+len(inherit))
	for _, kv := range own {
		name, value, _ := strings.Cut(kv, "=")
		if !slices.Contains(withheldEnv, name) &&
			slices.ContainsFunc(inherit, func(pattern string) bool { return matches(pattern, name) }) {
			vars[name] = value
		}
	}
	maps.Copy(vars, spec.Env)
	vars[guard.EnvMark] = mark
	env := make([]string, 0, len(vars)+3)
	for name, value := range vars {
		if !takeover.Reserved(name) {
			env = append(env, name+"="+value)
		}
	}
	slices.Sort(env)
	return env
}

func matches(pattern, name string) bool {
	if prefix, ok := strings.CutSuffix(pattern, "*"); ok {
		return strings.HasPrefix(name, prefix)
	}
	return pattern == name
}
