package main

import (
	"context"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/head"
	"github.com/mobula-dev/mobula/head/cluster"
)

const backupHelp = `Write what the control plane knows to a file, while it runs: keys, and the records of nodes, jobs and actors. Any server can be asked.

The file has all that was acknowledged before. It has no objects, no state of actors, and no key or token of the cluster.

  mobula backup monday.backup`

const restoreHelp = `Make a node's directory from a backup, of this version of mobula or an older one. "mobula up" there begins a new cluster that has the
keys and the history of the old one. Its machines join anew, with its own token.

  mobula restore monday.backup --dir /var/lib/mobula
  mobula up --dir /var/lib/mobula --listen 10.0.0.1`

func newBackup() *cobra.Command {
	cmd := &cobra.Command{Use: "backup FILE", Short: "Write what the control plane knows to a file", Long: backupHelp, Args: cobra.ExactArgs(1)}
	return atServer(cmd, changeTimeout, func(ctx context.Context, c *head.Client, args []string) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer head.OnSignal(func(os.Signal) { cancel() })() // so that no half of a file is left
		info, err := cluster.Backup(ctx, c, args[0])
		if err != nil {
			return fmt.Errorf("back up to %s: %w", args[0], err)
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s: %s\n", args[0], info)
		return err
	})
}

func newRestore() *cobra.Command {
	cmd := &cobra.Command{Use: "restore FILE", Short: "Make a node's directory from a backup", Long: restoreHelp, Args: cobra.ExactArgs(1)}
	return inDirectory(cmd, func(dir string, args []string) error {
		f, err := os.Open(args[0])
		if err != nil {
			return err
		}
		defer f.Close() //nolint:errcheck // it is only read
		info, err := cluster.Restore(dir, f)
		if err != nil {
			return fmt.Errorf("restore %s: %w", args[0], err)
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s: %s\nStart it: mobula up --dir %s\n", args[0], info, quote(dir))
		return err
	})
}
