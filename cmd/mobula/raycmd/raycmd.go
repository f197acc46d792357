// Package raycmd is the command group "mobula ray". It has Ray's commands, with the flags, output and exit statuses
// that scripts rely on. See docs/reference/ray-commands.md.
//
// Like Ray, these commands print their messages to standard output. Errors go to standard error.
package raycmd

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/internal/rayversion"
)

const help = `Run Ray's commands on Mobula. They take the same flags, and scripts can rely on the same output and
exit statuses. The Python package mobula-ray provides them under the names "ray" and "serve".

  mobula ray start --head
  mobula ray status
  mobula ray stop`

// callTimeout bounds a request to a node.
const callTimeout = 30 * time.Second

// addressDefault ends the help of a flag that names a cluster.
const addressDefault = " (default: $MOBULA_ADDRESS, or else $RAY_ADDRESS, or else the cluster of this machine's node)"

// addressLabel is the label that has a node's IP address.
const addressLabel = "mobula.dev/address"

// Program is what the commands need from the program that has them.
type Program struct {
	// Version is the version of Mobula.
	Version string
	// Detach runs the program again in the background, with the same arguments and with its log in dir. When that
	// process has reported that it is ready, Detach prints its banner and returns.
	Detach func(cmd *cobra.Command, dir string) error
	// Detached returns the function with which a process that Detach has started reports that it is ready. In other
	// processes it returns nil.
	Detached func() (report func(banner string) error)
}

// New returns the command group.
func New(program Program) *cobra.Command {
	cmd := &cobra.Command{
		Use: "ray", Short: "Run Ray's commands", Long: help, Args: cobra.NoArgs, Version: rayversion.Version,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	// Scripts take the third word of the output, so Mobula's own version cannot be in it.
	cmd.SetVersionTemplate("ray, version {{.Version}}\n")
	cmd.Flags().Bool("version", false, "print the version of Ray whose commands these are")
	cmd.AddCommand(newStart(program), newStop(), newStatus(), newHealthCheck(), newSymmetricRun(program),
		newGetAuthToken(), newKubeRayAutoscaler())
	cmd.AddCommand(newList(), newGet(), newSummary(), newLogs(), newServe())
	cmd.AddCommand(refusals()...)
	return cmd
}

// ExitError makes the program exit with a status, and print nothing more.
type ExitError struct {
	// Status is the exit status.
	Status int
}

// Error names the status.
func (e *ExitError) Error() string { return fmt.Sprintf("exit status %d", e.Status) }

// usage marks an error as a mistake in the command line, for which the program exits with status 2.
func usage(cmd *cobra.Command, err error) error { return cmd.FlagErrorFunc()(cmd, err) }
