package main

import (
	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent/cluster"
)

// newCertificate returns the command that Python's collectives run, because Python's standard library cannot create a
// certificate. docs/adr/0075-collectives.md describes its use.
func newCertificate() *cobra.Command {
	return &cobra.Command{
		Use:    "certificate",
		Short:  "Print a new self-signed certificate and its private key",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			text, err := cluster.GroupCredentials()
			if err != nil {
				return err
			}
			_, err = cmd.OutOrStdout().Write(text)
			return err
		},
	}
}
