package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	serving "github.com/mobula-dev/mobula/serve"
)

// newServe makes the commands for applications of mobula.serve.
func newServe() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Serve Python applications over HTTP",
		Long: `Runs applications of mobula.serve or ray.serve, with the Python that MOBULA_PYTHON names, or else python3.

  mobula serve run module:app --port 8000`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(
		servedByPython("run", "Serve an application, or those of a YAML file, until interrupted"),
		servedByPython("deploy", "Do the same on a node that stays, and return"),
		servedByPython("status", "Show the applications of a node"),
		servedByPython("shutdown", "Delete all applications of a node, and close its port"),
		newServeProxy(),
	)
	return cmd
}

// servedByPython makes a command that turns this process into the Python that carries it out.
func servedByPython(name, short string) *cobra.Command {
	return &cobra.Command{
		Use:                name,
		Short:              short,
		DisableFlagParsing: true,
		RunE: func(_ *cobra.Command, args []string) error {
			python, err := exec.LookPath(cmp.Or(os.Getenv("MOBULA_PYTHON"), "python3"))
			if err != nil {
				return fmt.Errorf("%w: name a Python that has the package mobula in MOBULA_PYTHON", err)
			}
			err = syscall.Exec(python, append([]string{python, "-m", "mobula.ray", "-m", "mobula.serve", name}, args...), os.Environ())
			return fmt.Errorf("run %s: %w", python, err)
		},
	}
}

// newServeProxy makes the command by which mobula.serve starts its proxy.
func newServeProxy() *cobra.Command {
	return &cobra.Command{
		Use:    "proxy CONFIG",
		Hidden: true,
		Args:   cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			var config serving.Config
			if err := json.Unmarshal([]byte(args[0]), &config); err != nil {
				return fmt.Errorf("read the proxy's configuration: %w", err)
			}
			ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGTERM)
			defer stop()
			return serving.Run(ctx, config)
		},
	}
}
