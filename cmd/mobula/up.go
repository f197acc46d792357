package main

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/cmd/mobula/isolationflags"
	"github.com/mobula-dev/mobula/cmd/mobula/termination"
	"github.com/mobula-dev/mobula/services/dashboard"
	"github.com/mobula-dev/mobula/services/metrics"
)

const upHelp = `Start a node: a control plane and a node manager in one process.

In the foreground, the node runs until Ctrl-C, SIGTERM or "mobula down". A second signal stops it at
once. With --drain-timeout, SIGTERM first drains the node. With --detach the node runs in the
background, with its log in DIR/log and its process id in DIR/pid.

Only one node can use a directory at a time. A node that restarts in its directory keeps its names,
keys and job history, and logs the work that was lost.

The node serves a dashboard on this machine, which "mobula dashboard" opens. With --history-dir,
each job leaves a record that outlasts the cluster.

With --listen, other machines can join. The node prints the join command, which contains a secret
token. With --servers, several servers run this command at the same time, and form one cluster.

  mobula up
  mobula up --detach --dir ~/.local/share/mobula --cpus 8 --memory 16GiB --resource disk=2
  mobula up --detach --listen 10.0.0.1`

// upOptions are the flags that up and join share.
type upOptions struct {
	isolation isolationflags.Flags
	dir       string
	listen    string
	advertise string
	join      *agent.Join // set by join
	cluster   clusterOptions
	secrets   secretOptions
	dashboard dashboardOptions
	cpus      float64
	gpus      int
	memory    size
	store     size
	spillDir  string
	spill     size
	limits    agent.Limits
	resources []string
	labels    map[string]string
	metrics   int    // port
	metricsAt string // host
	logLevel  string
	logFormat string
	detach    bool
	bareEnv   bool // --minimal-worker-env
}

func newUp() *cobra.Command { return newUpFlags(new(upOptions)) }

// newUpFlags returns the up command, which stores its flags in o.
func newUpFlags(o *upOptions) *cobra.Command {
	cmd := &cobra.Command{
		Use: "up", Short: "Start a node", Long: upHelp, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.run(cmd) },
	}
	cmd.Flags().StringVar(&o.listen, "listen", "",
		"address to listen on for other nodes, `host[:port]` or host:first-last (default: no node can join)")
	cmd.Flags().IntVar(&o.cluster.shards, "shards", 0,
		"minimum number of Raft groups in the control plane; can be increased later (default: the current number; "+
			"1 for a new cluster)")
	cmd.Flags().BoolVar(&o.dashboard.off, "no-dashboard", false, "do not serve the dashboard")
	o.secrets.serversFlag(cmd)
	o.flags(cmd)
	return cmd
}

// run starts the node, in the foreground or in the background.
func (o *upOptions) run(cmd *cobra.Command) error {
	cfg, err := o.config(cmd)
	if err != nil {
		return &usageError{err: err, command: cmd.CommandPath()}
	}
	if cmd.Flags().Changed("metrics-port") {
		cfg.MetricsPort, cfg.Metrics = &o.metrics, metrics.ServeAt(o.metricsAt)
	} else if cmd.Flags().Changed("metrics-host") {
		return &usageError{err: errors.New("--metrics-host needs --metrics-port"), command: cmd.CommandPath()}
	}
	if cmd.Flags().Changed("spill-bytes") {
		cfg.SpillBytes = (*uint64)(&o.spill)
	}
	drain, err := termination.DrainTimeout(cmd)
	if err != nil {
		return &usageError{err: err, command: cmd.CommandPath()}
	}
	node := standingNode{cfg: cfg, drain: drain, rejoin: o.cluster.rejoin, hasJoinTimeout: given(cmd, "join-timeout")}
	if ready := takeReadyPipe(); ready != nil {
		return serveDetached(cmd, node, ready)
	}
	if o.detach {
		return detach(cmd, cfg.Dir)
	}
	return node.serve(cmd.Context(), func(banner string) error {
		_, err := io.WriteString(cmd.OutOrStdout(), banner)
		return err
	})
}

// flags adds the flags that up and join have in common.
func (o *upOptions) flags(cmd *cobra.Command) {
	o.cluster.flags(cmd)
	o.secrets.flags(cmd)
	o.dashboard.nodeFlags(cmd)
	o.isolation.Add(cmd)
	termination.AddDrainFlag(cmd)
	f := cmd.Flags()
	f.StringVar(&o.dir, "dir", "",
		"directory of the node (default: $XDG_RUNTIME_DIR/mobula, "+
			"or else mobula/host-NAME in the user's cache directory)")
	f.StringVar(&o.advertise, "advertise", "",
		"address that other nodes dial, `host[:port]`, if it differs from the listening address")
	f.Float64Var(&o.cpus, "cpus", 0,
		"CPUs that tasks may use; with 0, tasks that need a CPU run on other nodes (default: all CPUs of the "+
			"machine or container)")
	f.IntVar(&o.gpus, "gpus", 0,
		"GPUs that tasks may use (default: the detected GPUs that CUDA_VISIBLE_DEVICES allows)")
	f.Var(&o.memory, "memory",
		"memory that tasks may request, such as 16GiB (default: 70 % of the memory of the machine or container)")
	f.Var(&o.store, "store-bytes",
		"capacity of the object store, such as 4GiB (default: 30 % of the memory of the machine or container)")
	f.StringVar(&o.spillDir, "spill-dir", "",
		"directory to spill objects to when the object store is full (default: beside the node's logs, "+
			"or the temporary directory)")
	f.Var(&o.spill, "spill-bytes",
		"limit on spilled objects, such as 100GiB; 0 turns spilling off (default: until 1 GiB or 5 % of the disk is "+
			"free, whichever is less)")
	f.Var((*size)(&o.limits.JobBytes), "job-bytes",
		"memory for each job's unfinished tasks and small values; "+
			"further values move to the object store (default: $MOBULA_JOB_BYTES, or 512MiB)")
	f.IntVar(&o.limits.JobTasks, "job-tasks", 0,
		"limit on each job's unfinished tasks; a driver may exceed it by as many again, "+
			"from 128 to 131072 (default: $MOBULA_JOB_TASKS, or 4194304)")
	f.IntVar(&o.limits.MaxWorkers, "max-workers", 0,
		"limit on worker processes that are not blocked in a get (default: $MOBULA_MAX_WORKERS, or at least 1024, "+
			"and more on a large machine)")
	f.StringArrayVar(&o.resources, "resource", nil, "custom resource, `name=quantity`; may be repeated")
	f.StringToStringVar(&o.labels, "labels", nil,
		"node labels that tasks and actors can select, as comma-separated `name=value` pairs")
	f.Lookup("labels").DefValue = "" // no "default []"
	f.IntVar(&o.metrics, "metrics-port", 0, "port for Prometheus metrics; 0 picks a free port (default: no metrics)")
	f.BoolVar(&o.bareEnv, "minimal-worker-env", false,
		"workers inherit only paths, locale, proxies and device settings, not the node's whole environment")
	f.StringVar(&o.metricsAt, "metrics-host", "127.0.0.1",
		"`address` to serve metrics on; 0.0.0.0 lets other machines read them, without authentication")
	f.StringVar(&o.logLevel, "log-level", "info", "minimum log level: debug, info, warn or error")
	f.StringVar(&o.logFormat, "log-format", "text", "log format: text or json")
	f.BoolVarP(&o.detach, "detach", "d", false, "run the node in the background, and return when it is ready")
	f.Float64Var(&o.cpus, "num-cpus", 0, "same as --cpus, for compatibility with ray start")
	f.IntVar(&o.gpus, "num-gpus", 0, "same as --gpus, for compatibility with ray start")
	f.StringVar(&o.spillDir, "object-spilling-directory", "", "same as --spill-dir, for compatibility with ray start")
	for _, name := range []string{"num-cpus", "num-gpus", "object-spilling-directory"} {
		_ = f.MarkHidden(name) // The flag exists.
	}
}

// given reports whether any of the named flags was given.
func given(cmd *cobra.Command, names ...string) bool {
	return slices.ContainsFunc(names, cmd.Flags().Changed)
}

// config converts the flags to a configuration, with defaults for those that were not given.
func (o *upOptions) config(cmd *cobra.Command) (agent.Config, error) {
	cfg := agent.Config{
		Dir:              o.dir,
		Persistent:       true,
		Discoverable:     true,
		CPUs:             o.cpus,
		Labels:           o.labels,
		Memory:           int64(o.memory),
		StoreBytes:       uint64(o.store),
		SpillDir:         o.spillDir,
		Build:            buildVersion(),
		Resources:        make(map[string]float64),
		Listen:           o.listen,
		Advertise:        o.advertise,
		Join:             o.join,
		MinimalWorkerEnv: o.bareEnv,
		Limits:           o.limits,
	}
	for _, text := range o.resources {
		name, quantity, _ := strings.Cut(text, "=")
		n, err := strconv.ParseFloat(quantity, 64)
		if err != nil || name == "" {
			return cfg, fmt.Errorf("--resource %q: want name=quantity, such as disk=2", text)
		}
		if _, twice := cfg.Resources[name]; twice {
			return cfg, fmt.Errorf("--resource %q: the name was given twice", text)
		}
		cfg.Resources[name] = n
	}
	if given(cmd, "gpus", "num-gpus") {
		cfg.GPUs = &o.gpus
	}
	cfg.NoCPUs = cfg.CPUs == 0 && given(cmd, "cpus", "num-cpus")
	if cfg.CPUs < 0 || o.gpus < 0 {
		return cfg, errors.New("a number of CPUs or GPUs is negative")
	}
	var err error
	if cfg.Logger, err = o.logger(os.Stderr); err != nil {
		return cfg, err
	}
	if cfg.Isolation, err = o.isolation.Isolation(cmd); err != nil {
		return cfg, err
	}
	if err := o.cluster.apply(cmd, &cfg); err != nil {
		return cfg, err
	}
	if err := o.secrets.apply(cmd, &cfg); err != nil {
		return cfg, err
	}
	if err := o.dashboard.apply(cmd, &cfg); err != nil {
		return cfg, err
	}
	if cfg.Dir == "" {
		if cfg.Dir, err = defaultDir(); err != nil {
			return cfg, err
		}
		cfg.DataDir = defaultDataDir()
	}
	if cfg.SpillDir != "" {
		if cfg.SpillDir, err = filepath.Abs(cfg.SpillDir); err != nil {
			return cfg, err
		}
	}
	cfg.Dir, err = filepath.Abs(cfg.Dir)
	return cfg, err
}

// logger returns the logger that the flags describe.
func (o *upOptions) logger(w io.Writer) (*slog.Logger, error) {
	var level slog.Level
	if err := level.UnmarshalText([]byte(o.logLevel)); err != nil {
		return nil, fmt.Errorf("--log-level %q: want debug, info, warn or error", o.logLevel)
	}
	options := &slog.HandlerOptions{Level: level}
	switch o.logFormat {
	case "text":
		return slog.New(slog.NewTextHandler(w, options)), nil
	case "json":
		return slog.New(slog.NewJSONHandler(w, options)), nil
	default:
		return nil, fmt.Errorf("--log-format %q: want text or json", o.logFormat)
	}
}

// banner tells the user how to use the node.
func banner(cfg agent.Config, node *agent.Agent) string {
	address := ""
	if dir, err := defaultDir(); err != nil || dir != cfg.Dir {
		address = " --address " + quote(cfg.Dir)
	}
	extra := ""
	for _, name := range slices.Sorted(maps.Keys(cfg.Resources)) {
		extra += fmt.Sprintf(" %s=%v", name, cfg.Resources[name])
	}
	if extra != "" {
		extra = " with" + extra
	}
	text := fmt.Sprintf("Mobula is ready%s, in process %d.\n\nUse it from a program:  export %s=%s\n"+
		"Show its status:        mobula status\nStop it:                %s\n",
		extra, os.Getpid(), addressVariable, quote(node.Address()), "mobula down"+address)
	if access, err := dashboard.ReadAccess(cfg.Dir); err == nil {
		lines := []string{"Dashboard:              " + access.URL, "Log in to it:           mobula dashboard" + address}
		text += "\n" + strings.Join(append(lines, access.Notes...), "\n") + "\n"
	}
	switch join := node.JoinInfo(); {
	case join == nil:
	case cfg.SharedSecret != nil: // A token that is not needed stays out of the logs of a container.
		text += "\nTo add a machine, copy the file with the secret to it, and run this command there.\n\nmobula join " + join.Address + " --secret-file FILE\n"
	default:
		text += "\nTo add a machine, run this command on it. Keep the token secret: anyone who has it can join.\n\n" +
			node.JoinCommand() + "\n"
	}
	return sharedHomeNote(cfg.Dir) + node.Warnings() + text
}

// quote quotes a word for a shell, if necessary.
func quote(word string) string {
	plain := func(r rune) bool {
		return r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' ||
			strings.ContainsRune("/:._-+@%,=", r)
	}
	if word != "" && strings.IndexFunc(word, func(r rune) bool { return !plain(r) }) < 0 {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
