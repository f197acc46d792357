package main

import (
	"cmp"
	"fmt"
	"runtime"

	"github.com/spf13/cobra"

	release "github.com/mobula-dev/mobula/internal/version"
)

// version is set by the linker (-X main.version=…) to the output of tools/version.sh. A plain `go build` leaves it
// empty.
var version string

// buildVersion returns the version of this binary.
func buildVersion() string { return cmp.Or(version, release.Build()) }

func newVersion() *cobra.Command {
	asJSON := false
	cmd := &cobra.Command{
		Use:   "version",
		Short: "Print the version of this binary",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			platform := runtime.GOOS + "/" + runtime.GOARCH
			if asJSON {
				return writeJSON(cmd.OutOrStdout(), object{
					{"version", buildVersion()}, {"go", runtime.Version()}, {"platform", platform},
				})
			}
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "mobula %s (%s, %s)\n", buildVersion(),
				runtime.Version(), platform)
			return err
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}
