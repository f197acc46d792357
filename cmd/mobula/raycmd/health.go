package raycmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent/raynode"
)

func newHealthCheck() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "health-check",
		Short: "Exit with status 0 if a head answers",
		Long: `Ask a head of "ray start" once whether it is serving, and print nothing if it is. The command needs
neither a token nor a node on this machine.

  until mobula ray health-check --address 10.0.0.1:6379; do sleep 1; done`,
		Args: cobra.NoArgs,
	}
	address := cmd.Flags().String("address", "", "`host:port` of the head"+addressDefault)
	cmd.Flags().Bool("skip-version-check", false, "accepted for Ray's scripts; versions are compared when a node joins")
	cmd.Flags().String("redis-password", "", "")
	_ = cmd.Flags().MarkHidden("redis-password") // The flag exists.
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		ctx, cancel := context.WithTimeout(cmd.Context(), callTimeout)
		defer cancel()
		head, err := raynode.FindHead(ctx, *address)
		if err != nil {
			return err
		}
		return raynode.CheckHead(ctx, head.String())
	}
	return cmd
}
