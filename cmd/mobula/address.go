package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/internal/registry"
)

// addressVariable is the environment variable that selects the node, for programs and for these commands.
const addressVariable = "MOBULA_ADDRESS"

// callTimeout bounds a request to a node.
const callTimeout = 30 * time.Second

// defaultDir returns the directory of a node that is started without --dir. It is the same for all commands of one user
// on one machine.
func defaultDir() (string, error) {
	dir, err := registry.DefaultDir()
	if err != nil {
		return "", fmt.Errorf("find a directory for the node: %w; name one with --dir", err)
	}
	return dir, nil
}

// sharedHomeNote returns a paragraph for a node in its host's default directory, if the default directory of earlier
// versions has data too.
func sharedHomeNote(dir string) string {
	old := filepath.Dir(dir)
	if own, err := defaultDir(); err != nil || own != dir || !registry.HasNode(old) {
		return ""
	}
	return fmt.Sprintf("This node uses %s. The data in %s was last used on %s.\n\n", dir, old,
		cmp.Or(registry.HostOf(old), "an unknown host"))
}

// defaultDataDir returns where the node in the default directory stores large files, because a runtime directory is
// often small and in memory. Each machine has its own, because machines may share a home directory. It is empty if no
// separate directory is needed or available.
func defaultDataDir() string {
	if os.Getenv("XDG_RUNTIME_DIR") == "" {
		return ""
	}
	return registry.StateDir()
}

const addressHelp = `Print the directory of this machine's node in a cluster.

The address is the HOST:PORT of a server of the cluster, or of the node itself. With no address, or
with "auto", the command finds the node in the default directory, or else the node of the only
cluster that this user runs on this machine. If there is no such long-running node, it finds the
node that a running program has started for itself. Programs find their node in the same way.

  mobula address 10.0.0.1:6380`

func newAddress() *cobra.Command {
	var longRunning bool
	command := &cobra.Command{
		Use:   "address [HOST:PORT]",
		Short: "Print the directory of this machine's node in a cluster",
		Long:  addressHelp,
		Args:  cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			address := cmp.Or(append(args, registry.Auto)...)
			if address != registry.Auto && !registry.NeedsLookup(address) {
				return &usageError{
					err:     fmt.Errorf("%q is neither HOST:PORT nor %q", address, registry.Auto),
					command: cmd.CommandPath(),
				}
			}
			node, err := findLocalNode(cmd.Context(), address, longRunning)
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), node.Dir)
			return err
		},
	}
	command.Flags().BoolVar(&longRunning, "long-running", false,
		"ignore the nodes that programs have started for themselves")
	return command
}

// findLocalNode returns this machine's node for HOST:PORT or "auto".
func findLocalNode(ctx context.Context, address string, longRunning bool) (registry.Node, error) {
	if longRunning {
		return registry.Find(ctx, address)
	}
	return registry.FindAny(ctx, address)
}

// target is the node that a command connects to.
type target struct {
	address string
	timeout time.Duration // for ask; 0 means callTimeout
	exact   bool          // mean only the node at the address, or the default node if there is no address
}

// flags adds the --address flag.
func (t *target) flags(cmd *cobra.Command) {
	implicit := "the default node or that of ray start"
	if t.exact {
		implicit = "the node in the default directory"
	}
	cmd.Flags().StringVar(&t.address, "address", "",
		"node to connect to: its directory, its cluster's host:port, or auto (default: $"+addressVariable+
			", or else "+implicit+")")
}

// resolve returns the address of the node as a path.
func (t *target) resolve(ctx context.Context) (string, error) {
	address := cmp.Or(t.address, os.Getenv(addressVariable))
	if address == "" {
		return t.implicit(ctx)
	}
	if err := registry.RefuseList(address); err != nil {
		return "", err
	}
	if !registry.NeedsLookup(address) {
		return address, nil
	}
	node, err := findLocalNode(ctx, address, t.exact)
	if err == nil && node.Indirect && t.exact {
		return "", fmt.Errorf("%s is another node's address: run this command on that node's machine, "+
			"or name this machine's node with --address %s",
			address, quote(node.Dir))
	}
	return "unix:" + node.Dir, err
}

// implicit returns the address of the node that is meant without an address: the default node if it runs, or else a
// node of "ray start".
func (t *target) implicit(ctx context.Context) (string, error) {
	if !t.exact {
		if node, found, err := registry.FindImplicit(ctx); found || err != nil {
			return "unix:" + node.Dir, err
		}
	}
	dir, err := defaultDir()
	return "unix:" + dir, err
}

// dial connects to the node.
func (t *target) dial(ctx context.Context) (*agent.Client, error) {
	address, err := t.resolve(ctx)
	if err != nil {
		return nil, err
	}
	c, err := agent.Dial(ctx, address)
	if _, missing := errors.AsType[*agent.NotRunningError](err); missing {
		if pid, held, _ := agent.Holder(agent.DirOf(address)); held { // Without an answer, the usual advice applies.
			return nil, fmt.Errorf("%w\nProcess %d has that directory. It may be waiting to join its cluster: see "+
				"its log, or stop it with %q",
				err, pid, "mobula down")
		}
		return nil, fmt.Errorf("%w\nStart one with %q, or name one with --address or in %s. "+
			"The address \"auto\" finds your node in any directory",
			err, "mobula up", addressVariable)
	}
	return c, err
}

// ask calls a function with a connection to the node.
func (t *target) ask(cmd *cobra.Command, call func(context.Context, *agent.Client) error) error {
	ctx, cancel := context.WithTimeout(cmd.Context(), cmp.Or(t.timeout, callTimeout))
	defer cancel()
	c, err := t.dial(ctx)
	if err != nil {
		return err
	}
	return errors.Join(call(ctx, c), c.Close())
}
