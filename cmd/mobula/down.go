package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/lockholder"
	"github.com/mobula-dev/mobula/internal/registry"
)

const (
	// shutdownTimeout is how long a node may take to acknowledge a shutdown request. After that it is sent a signal.
	shutdownTimeout = 3 * time.Second
	// pollInterval is how often the command checks whether the node has stopped.
	pollInterval = 10 * time.Millisecond
)

func newDown() *cobra.Command {
	t := target{exact: true} // Someone who names the head must not stop a member instead.
	timeout, force := 30*time.Second, false
	cmd := &cobra.Command{
		Use:   "down",
		Short: "Stop a node and wait until it has exited",
		Long: `Stop a node gracefully, and wait until it has exited. Its jobs stop with it. If no node is running,
the command does nothing.

  mobula down
  mobula down --address /srv/mobula --timeout 10s --force`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
			defer cancel()
			return t.down(ctx, cmd, force)
		},
	}
	t.flags(cmd)
	cmd.Flags().DurationVar(&timeout, "timeout", timeout, "how long to wait for the node to stop")
	cmd.Flags().BoolVar(&force, "force", false, "kill the node if it has not stopped after --timeout")
	return cmd
}

// down stops the node. The lock on its directory shows reliably when it has exited, whatever else fails.
func (t *target) down(ctx context.Context, cmd *cobra.Command, force bool) error {
	address, err := t.resolve(ctx)
	if err != nil {
		return err
	}
	dir := agent.DirOf(address)
	pid, held, err := agent.Holder(dir)
	if err != nil {
		return err
	}
	if !held {
		_, err := fmt.Fprintf(cmd.ErrOrStderr(), "no node runs in %s\n", dir)
		return err
	}
	if err := shutdown(ctx, address); err != nil {
		if answer, ok := errors.AsType[*agent.APIError](err); ok && answer.Refused() {
			return err
		}
		if pid == 0 {
			return fmt.Errorf("the node does not answer, and its process is not known: %w", err)
		}
		if err := signalNode(cmd.Context(), dir, pid, syscall.SIGINT); err != nil { // SIGTERM may start a drain.
			return err
		}
	}
	err = awaitEnd(ctx, dir)
	if errors.Is(err, context.DeadlineExceeded) {
		if !force || pid == 0 {
			return fmt.Errorf("process %d did not stop in time; %q kills it", pid, "mobula down --force")
		}
		if err := signalNode(cmd.Context(), dir, pid, syscall.SIGKILL); err != nil {
			return err
		}
		killed, cancel := context.WithTimeout(cmd.Context(), shutdownTimeout)
		defer cancel()
		err = awaitEnd(killed, dir)
	}
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "the node in %s has stopped\n", dir)
	return err
}

// signalNode sends a signal to the node in a directory, unless that node runs elsewhere.
func signalNode(ctx context.Context, dir string, pid int, signal syscall.Signal) error {
	err := lockholder.Signal(agent.LockPath(dir), pid, signal)
	if !errors.Is(err, lockholder.ErrElsewhere) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, shutdownTimeout)
	defer cancel()
	if awaitEnd(ctx, dir) == nil { // The node was exiting.
		return nil
	}
	return fmt.Errorf("stop the node in %s: %w: run this command on %s", dir, err,
		cmp.Or(registry.HostOf(dir), "that machine"))
}

// shutdown asks the node to stop.
func shutdown(ctx context.Context, address string) error {
	ctx, cancel := context.WithTimeout(ctx, shutdownTimeout)
	defer cancel()
	c, err := agent.Dial(ctx, address)
	if err != nil {
		return err
	}
	_, err = c.Shutdown(ctx, &mobulav1.ShutdownRequest{Reason: fmt.Sprintf("mobula down, process %d", os.Getpid())})
	return errors.Join(err, c.Close())
}

// awaitEnd waits until no process holds the directory's lock.
func awaitEnd(ctx context.Context, dir string) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		_, held, err := agent.Holder(dir)
		if err != nil || !held {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
