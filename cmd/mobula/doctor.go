package main

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"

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

  mobula doctor
  mobula doctor --dir /var/lib/mobula/node --port 6380 --port 8080 --strict --json`

// doctorOptions are the flags of doctor.
type doctorOptions struct {
	dir            string
	ports          []uint
	strict, asJSON bool
}

func newDoctor() *cobra.Command {
	var o doctorOptions
	cmd := &cobra.Command{
		Use: "doctor", Short: "Check whether this machine can run a node", Long: doctorHelp, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.run(cmd) },
	}
	f := cmd.Flags()
	f.StringVar(&o.dir, "dir", "", `directory that the node will have (default: that of "mobula up")`)
	f.UintSliceVar(&o.ports, "port", nil, "TCP `port` that must be free; may be repeated (default: warn of the default ports that are taken)")
	f.Lookup("port").DefValue = "" // no "default []"
	f.BoolVar(&o.strict, "strict", false, "exit with status 1 after a warning too")
	f.BoolVar(&o.asJSON, "json", false, "print JSON")
	return cmd
}

func (o *doctorOptions) run(cmd *cobra.Command) error {
	cfg, err := o.config()
	if err != nil {
		return &usageError{err: err, command: cmd.CommandPath()}
	}
	findings := doctor.Judge(doctor.Gather(cmd.Context(), cfg))
	passed := doctor.Passed(findings, o.strict)
	if o.asJSON {
		err = writeJSON(cmd.OutOrStdout(), object{{"passed", passed}, {"findings", findings}})
	} else {
		err = writeFindings(cmd.OutOrStdout(), findings)
	}
	if err == nil && !passed {
		return errors.New("this machine has not passed the checks")
	}
	return err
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
			{Number: httpapi.DefaultDriverPort, Use: `ray:// addresses under "ray start"`, Flag: "--ray-client-server-port"},
			{Number: httpapi.DefaultHealthPort, Use: `health probes under "ray start"`, Flag: "--dashboard-agent-listen-port"},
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
