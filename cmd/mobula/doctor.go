package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent/cluster"
	"github.com/mobula-dev/mobula/agent/doctor"
	"github.com/mobula-dev/mobula/agent/raynode"
	"github.com/mobula-dev/mobula/internal/dashboardconfig"
	"github.com/mobula-dev/mobula/services/httpapi"
)

const doctorHelp = `Check whether this machine can run a node, and say how to fix each problem. The checks cover the
kernel, shared memory, limits, memory, directories, ports, the clock, Python and GPUs.

Run it as the node's user and in the node's environment, before you start the node. It changes
nothing, and contacts no other machine.

An error means that a node cannot work, and gives the exit status 1. A warning means that some
programs or setups fail or are slow.

With --gpus, it tests the GPUs of a cluster instead. It starts an actor on each free GPU, checks
that their devices differ, and runs an all-reduce with NCCL. The nodes need torch. If no node is
running, it starts one for the test.

  mobula doctor
  mobula doctor --gpus --address auto
  mobula doctor --dir /var/lib/mobula/node --port 6380 --port 8080 --strict --json`

// doctorOptions are the flags of doctor.
type doctorOptions struct {
	dir            string
	ports          []uint
	strict, asJSON bool
	gpus           bool
	gpuCheck       doctor.GPUCheck
}

func newDoctor() *cobra.Command {
	var o doctorOptions
	cmd := &cobra.Command{
		Use: "doctor", Short: "Check whether this machine can run a node", Long: doctorHelp, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.run(cmd) },
	}
	f := cmd.Flags()
	f.StringVar(&o.dir, "dir", "", `directory that the node will have (default: that of "mobula up")`)
	f.UintSliceVar(&o.ports, "port", nil,
		"TCP `port` that must be free; may be repeated (default: warn of the default ports that are taken)")
	f.Lookup("port").DefValue = "" // no "default []"
	f.BoolVar(&o.strict, "strict", false, "exit with status 1 after a warning too")
	f.BoolVar(&o.asJSON, "json", false, "print JSON")
	f.BoolVar(&o.gpus, "gpus", false, "test the GPUs of a cluster with torch and NCCL")
	f.StringVar(&o.gpuCheck.Address, "address", "",
		"with --gpus: the cluster to test (default: the one that a Python program would use)")
	f.DurationVar(&o.gpuCheck.Timeout, "timeout", 2*time.Minute, "with --gpus: time limit of each step")
	return cmd
}

func (o *doctorOptions) run(cmd *cobra.Command) error {
	findings, err := o.check(cmd)
	if err != nil {
		return &usageError{err: err, command: cmd.CommandPath()}
	}
	passed := doctor.Passed(findings, o.strict)
	if o.asJSON {
		err = writeJSON(cmd.OutOrStdout(), object{{"passed", passed}, {"findings", findings}})
	} else {
		err = writeFindings(cmd.OutOrStdout(), findings)
	}
	switch {
	case err != nil || passed:
		return err
	case o.gpus:
		return errors.New("the GPUs have not passed the checks")
	default:
		return errors.New("this machine has not passed the checks")
	}
}

// check runs the checks that the flags select. An error means that the flags are wrong.
func (o *doctorOptions) check(cmd *cobra.Command) ([]doctor.Finding, error) {
	given := cmd.Flags().Changed
	switch {
	case o.gpus && (given("dir") || given("port")):
		return nil, errors.New("--dir and --port cannot be used with --gpus: name a running node with --address")
	case !o.gpus && (given("address") || given("timeout")):
		return nil, errors.New("--address and --timeout need --gpus")
	case o.gpuCheck.Timeout <= 0 || o.gpuCheck.Timeout > 24*time.Hour:
		return nil, errors.New("--timeout must be above 0, and at most 24h")
	case o.gpus:
		o.gpuCheck.Python = os.Getenv("MOBULA_PYTHON")
		return o.gpuCheck.Run(cmd.Context()), nil
	}
	cfg, err := o.config()
	if err != nil {
		return nil, err
	}
	return doctor.Judge(doctor.Gather(cmd.Context(), cfg)), nil
}

func (o *doctorOptions) config() (cfg doctor.Config, err error) {
	for _, port := range o.ports {
		if port == 0 || port > 65535 {
			return cfg, fmt.Errorf("--port %d: want a port from 1 to 65535", port)
		}
		cfg.Ports = append(cfg.Ports, doctor.Port{Number: uint16(port)})
	}
	if len(cfg.Ports) == 0 {
		cfg.Ports = []doctor.Port{
			{Number: raynode.DefaultPort, Use: `the head of "ray start"`, Flag: "--port"},
			{Number: cluster.DefaultPort, Use: `"mobula up" and "mobula join"`, Flag: "--listen"},
			{Number: dashboardconfig.DefaultPort, Use: "the dashboard", Flag: "--dashboard-port"},
			{
				Number: httpapi.DefaultDriverPort,
				Use:    `ray:// addresses under "ray start"`,
				Flag:   "--ray-client-server-port",
			},
			{
				Number: httpapi.DefaultHealthPort,
				Use:    `health probes under "ray start"`,
				Flag:   "--dashboard-agent-listen-port",
			},
		}
	}
	if o.dir != "" {
		cfg.Dir, err = filepath.Abs(o.dir)
		return cfg, err
	}
	cfg.DataDir = defaultDataDir()
	cfg.Dir, err = defaultDir()
	return cfg, err
}

// writeFindings writes one row for each finding, and one below it for its fix.
func writeFindings(w io.Writer, findings []doctor.Finding) error {
	t := newTable(w)
	for _, f := range findings {
		t.add(state(f.Status), f.Check, f.Detail)
		if f.Fix != "" {
			t.add(" ", " ", "Fix: "+f.Fix)
		}
	}
	return t.writeTo(w)
}
