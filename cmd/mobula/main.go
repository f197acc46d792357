// Mobula runs nodes and shows their state. See docs/reference/cli.md.
//
// This package converts flags to configurations and requests, and prints the responses. The packages that it calls do
// everything else.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/agent/cluster"
	"github.com/mobula-dev/mobula/cmd/mobula/jobcmd"
	"github.com/mobula-dev/mobula/cmd/mobula/raycmd"
	"github.com/mobula-dev/mobula/cmd/mobula/termination"
	"github.com/mobula-dev/mobula/internal/printable"
	"github.com/mobula-dev/mobula/internal/takeover"
	"github.com/mobula-dev/mobula/services/dashboard"
	"github.com/mobula-dev/mobula/services/jobs"
	"github.com/mobula-dev/mobula/services/metrics"
)

// Exit statuses other than success.
const (
	exitFailed = 1
	exitUsage  = 2
)

func main() {
	jobs.Takeover() // The only worker that runs in this program is the supervisor of a submission.
	// A node starts its own program as the guard of its workers. Take serves that role and does not return.
	child, ok, err := takeover.Take()
	switch {
	case err != nil:
		takeover.Exit(err)
	case ok:
		os.Exit(embedded(child))
	case os.Getpid() == 1:
		os.Exit(runInit())
	}
	os.Exit(run())
}

// runInit runs the command below this process, which is process 1 of a container.
func runInit() int {
	status, err := termination.RunInit()
	if err != nil {
		fmt.Fprintln(os.Stderr, "mobula:", err)
		return exitFailed
	}
	return status
}

// embedded runs this process as the node of a Python or TypeScript driver, which cannot embed a node itself.
func embedded(child *takeover.Child) int {
	if child.Kind != takeover.KindNode {
		takeover.Exit(errors.Join(fmt.Errorf("the mobula binary cannot be a %s", child.Kind),
			child.Refuse("the mobula binary cannot be a "+string(child.Kind))))
	}
	cfg := agent.Config{
		Build: buildVersion(), Metrics: metrics.Serve, Cluster: cluster.Open, OpenDashboard: dashboard.Open,
	}
	if err := agent.ServeEmbedded(child, cfg); err != nil {
		fmt.Fprintln(os.Stderr, "mobula:", err)
		return exitFailed
	}
	return 0
}

// run runs the command that the arguments name and returns the exit status.
func run() int {
	err := newRoot().ExecuteContext(context.Background())
	if err == nil {
		return 0
	}
	if exit, silent := errors.AsType[*raycmd.ExitError](err); silent {
		return exit.Status
	}
	fmt.Fprintln(os.Stderr, "mobula:", printable.Text(err.Error())) // It may quote another user's text.
	if _, usage := errors.AsType[*usageError](err); usage {
		return exitUsage
	}
	return exitFailed
}

// usageError is a mistake in the command line.
type usageError struct {
	err     error
	command string
}

// Error describes the mistake and points to the help.
func (e *usageError) Error() string {
	return fmt.Sprintf("%v\nSee %q.", e.err, e.command+" --help")
}

// Unwrap returns the underlying error.
func (e *usageError) Unwrap() error { return e.err }

const rootHelp = `Mobula runs your program's functions and actors on one machine or on a cluster.

A program starts its own node and does not need these commands. Start a node yourself to share it
between programs, to keep its state across runs, or to form a cluster:

  mobula up --detach                 start a node in the background
  export MOBULA_ADDRESS=…            use the printed address in your programs
  mobula status                      show its resources and work
  mobula dashboard                   open its dashboard in a browser
  mobula list tasks --state running  list the running tasks
  mobula explain ID                  explain why something is not ready
  mobula logs                        show worker output
  mobula down                        stop the node

The Python package adds "mobula compare", which runs a program on an installed Ray and then on
Mobula.`

// newRoot returns the root command with all subcommands.
func newRoot() *cobra.Command {
	root := &cobra.Command{
		Use:           "mobula",
		Short:         "Distributed tasks, actors and objects",
		Long:          rootHelp,
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          cobra.NoArgs,
		RunE:          func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
		Version:       buildVersion(),
	}
	root.SetVersionTemplate("mobula {{.Version}}\n")
	root.SetOut(os.Stdout)
	root.SetErr(os.Stderr)
	root.AddGroup(&cobra.Group{ID: "node", Title: "Run a node:"},
		&cobra.Group{ID: "state", Title: "Inspect nodes and their work:"},
		&cobra.Group{ID: "call", Title: "Call functions:"})
	root.AddGroup(&cobra.Group{ID: "submit", Title: "Run commands on a cluster:"})
	root.AddGroup(&cobra.Group{ID: "stop", Title: "Stop work:"}, &cobra.Group{ID: "care", Title: "Manage a cluster:"})
	add := func(group string, commands ...*cobra.Command) {
		for _, c := range commands {
			c.GroupID = group
		}
		root.AddCommand(commands...)
	}
	add("node", newUp(), newJoin(), newDrain(), newDown(), newAddress(), newDoctor())
	add("state", newStatus(), newSummary(), newList(), newTask(), newLogs(), newExplain(), newMemory(),
		newStack(), newDebug())
	add("state", newUsage(), newTaskStream(), newTimeline(), newDashboard(), newReport())
	add("call", newDescribe(), newCall(), newServe())
	add("stop", newStop(), newCancel(), newKill())
	add("care", newAutoscale(), newControlPlane(), newToken(), newAPIToken(), newBackup(), newRestore())
	add("submit", jobcmd.NewSubmit(), jobcmd.NewSubmission())
	ray := raycmd.New(raycmd.Program{Version: buildVersion(), Detach: detach, Detached: takeReporter})
	ray.AddCommand(jobcmd.NewRayJob(), newRayDebug())
	root.AddCommand(ray, newTune(), newVersion(), newRelay(), newCertificate())
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return &usageError{err: err, command: cmd.CommandPath()}
	})
	markUsage(root)
	return root
}

// markUsage makes argument errors usage errors, for a command and all its subcommands.
func markUsage(cmd *cobra.Command) {
	if check := cmd.Args; check != nil {
		cmd.Args = func(cmd *cobra.Command, args []string) error {
			if err := check(cmd, args); err != nil {
				return &usageError{err: err, command: cmd.CommandPath()}
			}
			return nil
		}
	}
	for _, c := range cmd.Commands() {
		markUsage(c)
	}
}
