package mobula

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/busypoll"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/relay"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/session"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/usermetrics"
	"github.com/mobula-dev/mobula/internal/cause"
	"github.com/mobula-dev/mobula/internal/dashboardconfig"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/registry"
	"github.com/mobula-dev/mobula/internal/snapshot"
	"github.com/mobula-dev/mobula/internal/takeover"
	"github.com/mobula-dev/mobula/internal/telemetry"
	"github.com/mobula-dev/mobula/internal/version"
)

// InitOption changes how Init connects or starts a node.
type InitOption func(*initConfig)

// initConfig is what the options of Init say.
type initConfig struct {
	address    string
	hasAddress bool
	reconnect  *bool // nil without WithReconnect
	namespace  string
	priority   string // empty without WithPriority
	cpus       float64
	gpus       *int
	memory     int64
	resources  map[string]float64
	storeBytes uint64
	spillDir   string
	spillBytes *uint64
	workerEnv  map[string]string
	workingDir string
	output     io.Writer
	quiet      bool
	dashboard  dashboardconfig.Settings
	// returns how to log in to the dashboard; nil without an option of package dashboard
	announce func(nodeDir string) string

	refused          error // why an option cannot be honoured
	workerExecutable string
	relay            *relay.Process // nil unless the address is that of a remote cluster
}

// ChangeDashboard is how the options of package dashboard change the configuration.
func (c *initConfig) ChangeDashboard(change func(*dashboardconfig.Settings), announce func(nodeDir string) string) {
	change(&c.dashboard)
	c.announce = announce
}

// Refuse makes Init fail with an error. It is for the options of package stub.
func (c *initConfig) Refuse(err error) { c.refused = err }

// ofNode names the options that only a node can honour that Init starts.
func (c *initConfig) ofNode() []string {
	var names []string
	for _, o := range []struct {
		name  string
		given bool
	}{
		{"WithCPUs", c.cpus != 0}, {"WithGPUs", c.gpus != nil}, {"WithMemory", c.memory != 0},
		{"WithResource", len(c.resources) > 0},
		{"WithStoreBytes", c.storeBytes != 0}, {"WithSpillDir", c.spillDir != ""},
		{"WithSpillBytes", c.spillBytes != nil}, {"dashboard.Serve", c.dashboard.Serve},
		{"dashboard.Record", c.dashboard.HistoryDir != ""},
	} {
		if o.given {
			names = append(names, o.name)
		}
	}
	return names
}

// WithAddress connects to a running node instead of starting one. "local" starts a node. The default is MOBULA_ADDRESS,
// or else RAY_ADDRESS.
//
// For a node on this machine, the address is what mobula up prints, the node's directory, the HOST:PORT of a server of
// its cluster, or "auto" for the only cluster on this machine. If there is no long-running node, "auto" means the node
// that another program has started for itself.
//
// "mobula://HOST", "mobulas://HOST" (with TLS) and "ray://HOST:10001" make the program a remote driver of a cluster on
// other machines. That needs the mobula program on PATH or in MOBULA_BINARY, and a token in RAY_AUTH_TOKEN or
// ~/.ray/auth_token. The workers get none of this machine's variables and files, except those of WithWorkerEnv and
// WithWorkingDir. See also WithWorkerExecutable.
//
// Several addresses of one cluster are separated by commas. The program uses the first that answers, and moves on when
// that node is lost or drained.
func WithAddress(address string) InitOption {
	return func(c *initConfig) { c.address, c.hasAddress = address, true }
}

// WithNamespace sets the namespace of actor names and keys. By default the job gets its own namespace.
func WithNamespace(namespace string) InitOption {
	return func(c *initConfig) { c.namespace = namespace }
}

// WithCPUs sets the number of CPUs that tasks may use on the node that Init starts. The default is all CPUs of the
// machine.
func WithCPUs(n float64) InitOption { return func(c *initConfig) { c.cpus = n } }

// WithGPUs sets the number of GPUs of the node that Init starts. By default the node detects them.
func WithGPUs(n int) InitOption { return func(c *initConfig) { c.gpus = &n } }

// WithMemory sets the memory, in bytes, that tasks may request on the node that Init starts. The default is 70 % of the
// machine's memory.
func WithMemory(bytes int64) InitOption { return func(c *initConfig) { c.memory = bytes } }

// WithResource adds n units of a custom resource to the node that Init starts.
func WithResource(name string, n float64) InitOption {
	return func(c *initConfig) {
		if c.resources == nil {
			c.resources = make(map[string]float64)
		}
		c.resources[name] = n
	}
}

// WithStoreBytes sets the capacity of the object store on the node that Init starts. The default is 30 % of the
// machine's memory.
func WithStoreBytes(n uint64) InitOption { return func(c *initConfig) { c.storeBytes = n } }

// WithSpillDir sets the directory to which the node that Init starts spills objects when its store is full. The default
// is a directory for temporary files.
func WithSpillDir(dir string) InitOption { return func(c *initConfig) { c.spillDir = dir } }

// WithSpillBytes limits the bytes that are spilled to disk. With 0, all values stay in memory, and puts fail when the
// store is full. By default, spilling leaves 1 GiB or 5 % of the disk free, whichever is less.
func WithSpillBytes(n uint64) InitOption { return func(c *initConfig) { c.spillBytes = &n } }

// WithWorkerEnv sets a variable in the environment of the job's workers.
func WithWorkerEnv(name, value string) InitOption {
	return func(c *initConfig) {
		if c.workerEnv == nil {
			c.workerEnv = make(map[string]string)
		}
		c.workerEnv[name] = value
	}
}

// WithWorkingDir copies a directory when the session opens, and makes the copy the working directory of the job's
// workers on every node. Entries named .git are left out, and the rest may have up to 512 MiB. Jobs with equal
// directories share the copy, so tasks should not write to it. Without this option, workers start in the driver's
// working directory if their machine has it. Those of a remote driver start where its node was started.
func WithWorkingDir(dir string) InitOption { return func(c *initConfig) { c.workingDir = dir } }

// sendWorkingDir copies the job's working directory, if it has one, into the directory of its node, and names the copy
// in h.
func (c *initConfig) sendWorkingDir(h *mobulav1.Hello, nodeDir string) error {
	if c.workingDir == "" {
		return nil
	}
	path, err := snapshot.Take(c.workingDir, nodeDir)
	if err != nil {
		return &Error{
			Kind:    RuntimeEnvFailed,
			Message: fmt.Sprintf("copy the working directory %s: %v", c.workingDir, err),
			cause:   err,
		}
	}
	text, err := json.Marshal(map[string]string{"working_dir": "file://" + path})
	h.WorkerEnv["MOBULA_RUNTIME_ENV"] = string(text)
	return err
}

// WithOutput sends worker output and the runtime's warnings to w. The default is standard error, and nil discards them.
func WithOutput(w io.Writer) InitOption {
	return func(c *initConfig) {
		c.output, c.quiet = w, w == nil
		if _, isFile := w.(*os.File); !isFile && w != nil {
			c.output = &serialWriter{w: w}
		}
	}
}

// closeTimeout bounds the end of a session when Init's stop is called.
const closeTimeout = 10 * time.Second

// Init opens a session. It returns a context that carries the session, and a function that closes it. If neither an
// option nor the environment gives an address, Init starts a node as a child process, which stops when this process
// exits.
//
// A program may have several sessions, for example in parallel tests. Each has its own node, options and refs. The
// first session is also the default for contexts that carry none.
//
// stop waits up to ten seconds for the node to exit, and is safe to call more than once. Afterwards, the session's refs
// resolve to an error of kind SessionClosed. If a deferred stop runs because of a panic, the job is listed as failed.
//
// If the program links Python or TypeScript stubs, Init compares them with their modules, for at most ten seconds. A
// mismatch is an error of kind StaleStubs.
func Init(ctx context.Context, options ...InitOption) (_ context.Context, stop func(), err error) {
	if os.Getenv(takeover.EnvRole) != "" { // generated code would have taken over before main
		core.Warn("this program lacks the generated file zz_mobula_main_gen.go, " +
			"so its main runs up to Init in every node and worker: run go generate or, if " +
			"the program has no remote functions, call mobula.Takeover at the start of main")
		Takeover()
	}
	c := initConfig{output: os.Stderr, workerEnv: make(map[string]string)}
	for _, o := range options {
		o(&c)
	}
	if c.refused != nil {
		return ctx, func() {}, public(c.refused)
	}
	if rt := core.Default(); rt != nil && rt.Worker != nil {
		return ctx, func() {}, public(
			errors.New("this process is a worker, which already has a session: do not call Init, " +
				"and use the task's context or any other context"),
		)
	}
	if err := cause.Of(ctx); err != nil {
		return ctx, func() {}, public(fmt.Errorf("start a session: %w", err))
	}
	c.inheritSubmission()
	var background sync.WaitGroup
	if !c.quiet {
		background.Go(lateInits)
		defer background.Wait()
	}
	cn := &connector{config: c}
	rt, err := cn.start(ctx)
	if err != nil {
		cn.release()
		return ctx, func() {}, public(err)
	}
	core.Enter(rt)
	var once sync.Once
	stop = func() {
		once.Do(func() {
			core.Leave(rt)
			defer cn.release()
			cn.driver.Close(core.DescribePanic())
		})
	}
	if err := rt.Connect(ctx); err != nil {
		stop()
		return ctx, func() {}, public(err)
	}
	return core.WithRuntime(ctx, rt), stop, nil
}

// connect opens the session, starting a node for it if there is no address.
func connect(
	ctx context.Context, c *initConfig, cfg session.Config,
) (*core.Runtime, func(context.Context) error, error) {
	priority, err := c.jobPriority()
	if err != nil {
		return nil, nil, err
	}
	cfg.Hello.Priority = priority
	if cfg.Hello.SpeculativeAttempts, err = jobSpeculativeAttempts(); err != nil {
		return nil, nil, err
	}
	var p *printer
	if !c.quiet {
		p = newPrinter(c.output)
		cfg.Notice, cfg.Unhandled = p.notice, p.warn
	}
	var s *session.Session
	closeNode := func(context.Context) error { return nil }
	switch {
	case c.relay != nil:
		s, err = dialRelay(ctx, c, cfg)
	case c.address != "":
		s, err = dial(ctx, c, cfg)
	default:
		s, closeNode, err = embed(ctx, c, cfg)
	}
	if err != nil {
		return nil, nil, err
	}
	if err := session.CheckJobOptions(cfg.Hello, s.Welcome()); err != nil {
		return nil, nil, errors.Join(err, s.Close(ctx, ""), closeNode(ctx))
	}
	node, _ := id.FromBytes[id.Node](s.Welcome().GetNodeId()) // zero when it does not say
	tracer, err := telemetry.Open(ctx, telemetry.Config{Role: "driver", UseGlobal: true, NodeID: node, JobID: s.Job()})
	if err != nil && !c.quiet {
		core.Warn("tracing is off: " + err.Error())
	}
	rt := &core.Runtime{Session: s, Metrics: usermetrics.Open(s.Welcome().GetAddress(), ""), AnyRef: anyRef}
	rt.Tracer.Store(tracer)
	s.SetOwner(rt)
	if p == nil {
		return rt, closeNode, nil
	}
	written := func(uint64) {}
	if c.address == "" { // An embedded node writes the output that is not acknowledged when the program exits.
		written = session.NewOutputAcker(s).Ack
	}
	go p.run(s.Done(), written)
	rt.CatchUp = p.catchUp
	return rt, func(ctx context.Context) error { p.finish(); return closeNode(ctx) }, nil
}

// hello is the first frame of a driver.
func hello(c *initConfig) *mobulav1.Hello {
	wd, err := os.Getwd()
	if err != nil {
		wd = "" // workers start in the node's directory
	}
	h := &mobulav1.Hello{
		Build:           Version(),
		Role:            mobulav1.Role_ROLE_DRIVER,
		Language:        mobulav1.Language_LANGUAGE_GO,
		LanguageVersion: runtime.Version(),
		Program:         os.Args[0],
		Namespace:       c.namespace,
		Functions:       core.Signed(),
		WorkingDir:      wd,
		WantsLogs:       !c.quiet,
		WorkerEnv:       maps.Clone(c.workerEnv),
	}
	passSaveDirectory(h.WorkerEnv, c.relay == nil)
	busypoll.PassSetting(h.WorkerEnv)
	if c.relay != nil {
		return h // A collector that this machine can reach may be unknown to the nodes, and its credentials stay here.
	}
	for _, kv := range os.Environ() {
		name, value, _ := strings.Cut(kv, "=")
		if !strings.HasPrefix(name, "OTEL_") {
			continue
		}
		if _, given := h.WorkerEnv[name]; !given {
			h.WorkerEnv[name] = value
		}
	}
	return h
}

// dial opens a session with the node at an address.
func dial(ctx context.Context, c *initConfig, cfg session.Config) (*session.Session, error) {
	address := c.address
	socket := strings.TrimPrefix(address, "unix:")
	if registry.NeedsLookup(address) {
		node, err := registry.FindAny(ctx, address)
		if err != nil {
			return nil, err
		}
		socket = node.Dir
	}
	info, err := os.Stat(socket)
	if err != nil {
		return nil, noNode(address, err)
	}
	if info.IsDir() {
		socket = filepath.Join(socket, "node.sock")
	}
	if cfg.Hello.Secret, err = readSecret(filepath.Dir(socket)); err != nil {
		return nil, fmt.Errorf("connect to the node at %s: read its token: %w", address, err)
	}
	if err := c.sendWorkingDir(cfg.Hello, filepath.Dir(socket)); err != nil {
		return nil, err
	}
	s, err := session.Dial(ctx, socket, cfg)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED) {
		return nil, noNode(address, err)
	}
	return s, err
}

// readSecret returns the secret in the directory of a node or a relay.
func readSecret(dir string) ([]byte, error) {
	text, err := os.ReadFile(filepath.Join(dir, "token"))
	if err != nil {
		return nil, err
	}
	return hex.DecodeString(strings.TrimSpace(string(text)))
}

// noNode says that nothing answers at an address, and what to do.
func noNode(address string, err error) error {
	return fmt.Errorf(
		"no node runs at %s: start one with \"mobula up\", or name another by WithAddress or in MOBULA_ADDRESS: %w",
		address, err,
	)
}

// Version returns the version of this library in the program: a tag such as v0.2.0, or else the release and its commit,
// such as v0.2.0+0123456789ab. If a replace directive names a directory, the commit is "unknown".
func Version() string { return version.Build() }

// hexID writes an id.
func hexID(b []byte) string { return hex.EncodeToString(b) }

// sessionOn opens a session on a connection to a node of this program's own.
func sessionOn(ctx context.Context, nc net.Conn, cfg session.Config) (*session.Session, error) {
	return session.Open(ctx, nc, cfg)
}
