// Package raycmd is the command group "mobula ray". It has Ray's commands, with the flags, output and exit statuses that scripts rely on.
// See docs/ray-commands.md.
//
// Like Ray, these commands print their messages to standard output. Errors go to standard error.
package raycmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/internal/rayversion"
)

const help = `Run Ray's commands on Mobula. They take the same flags, and scripts can rely on the same output and
exit statuses. The Python package mobula-ray provides them under the names "ray" and "serve".

  mobula ray start --head
  mobula ray status
  mobula ray stop`

// New returns the command group. build is the version of Mobula.
func New(build string) *cobra.Command {
	cmd := &cobra.Command{
		Use: "ray", Short: "Run Ray's commands", Long: help, Args: cobra.NoArgs, Version: rayversion.Version,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	// Scripts take the third word of the output, so Mobula's own version cannot be in it.
	cmd.SetVersionTemplate("ray, version {{.Version}}\n")
	cmd.Flags().Bool("version", false, "print the version of Ray whose commands these are")
	_ = build
	cmd.AddCommand(newGetAuthToken())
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
