package main

import (
	"context"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/agent/cluster"
)

const backupHelp = `Back up the data of a running control plane to a file. Any server can write a backup.

The backup contains the keys and the records of nodes, jobs and actors, with every change that was
acknowledged before it started. It does not contain objects, actor state, or the cluster's private
key or tokens.

  mobula backup monday.backup`

const restoreHelp = `Create a node directory from a backup that this or an older version of mobula wrote.

Running "mobula up" in that directory starts a new cluster with the keys and the history of the old
one. Machines must join again, with the new cluster's token.

The new cluster starts none of the old one's work, so it can run beside the old one. If the old
cluster is gone, --restart-detached restarts its detached actors that have max_restarts, and
reserves its detached placement groups again.

  mobula restore monday.backup --dir /var/lib/mobula
  mobula up --dir /var/lib/mobula --listen 10.0.0.1`

func newBackup() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup FILE",
		Short: "Back up the control plane's data to a file",
		Long:  backupHelp,
		Args:  cobra.ExactArgs(1),
	}
	return atServer(cmd, changeTimeout, func(ctx context.Context, c *agent.Client, args []string) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer agent.OnSignal(func(os.Signal) { cancel() })() // so that no partial file is left
		info, err := cluster.Backup(ctx, c, args[0])
		if err != nil {
			return fmt.Errorf("back up to %s: %w", args[0], err)
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s: %s\n", args[0], info)
		return err
	})
}

func newRestore() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore FILE",
		Short: "Create a node directory from a backup",
		Long:  restoreHelp,
		Args:  cobra.ExactArgs(1),
	}
	restart := cmd.Flags().Bool("restart-detached", false,
		"restart the detached actors, placement groups and submissions of the old cluster")
	return inDirectory(cmd, func(dir string, args []string) error {
		f, err := os.Open(args[0])
		if err != nil {
			return err
		}
		defer f.Close() //nolint:errcheck // it is only read
		restore := cluster.Restore
		if *restart {
			restore = cluster.RestoreWithDetached
		}
		info, err := restore(dir, f)
		if err != nil {
			return fmt.Errorf("restore %s: %w", args[0], err)
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s: %s\nStart it: mobula up --dir %s\n", args[0], info, quote(dir))
		return err
	})
}
