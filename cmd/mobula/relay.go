package main

import (
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/services/gateway/relay"
)

// newRelay returns the command that the clients start for an address such as mobula://host.
// docs/internals/protocol/remote-drivers.md describes it.
func newRelay() *cobra.Command {
	return &cobra.Command{
		Use:    "relay ADDRESS",
		Short:  "Connect a driver on this machine to a remote cluster",
		Hidden: true,
		Args:   cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			// Ctrl-C is for the driver, which needs the relay to cancel its tasks and close its session.
			_, _ = syscall.Setsid() // It fails only if this process already leads a group of its own.
			signal.Ignore(syscall.SIGPIPE)
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
			defer stop()
			return relay.Main(ctx, args[0], cmd.InOrStdin(), cmd.OutOrStdout())
		},
	}
}
