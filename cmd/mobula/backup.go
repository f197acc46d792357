package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/agent/cluster"
)

const backupHelp = `Back up the data of a running control plane to a file. Any server can write a backup.

The backup contains the keys, the records of nodes, jobs and actors, and the states and Go programs
of detached actors, with every change that was acknowledged before it started. It does not contain
objects, or the cluster's private key or tokens.

If no node can supply a state or a program, the command lists what is missing. If a durable actor
needs it, the command writes the rest to FILE.incomplete, does not replace FILE, and fails.

  mobula backup monday.backup`

const restoreHelp = `Create a node directory from a backup that this or an older version of mobula wrote.

Running "mobula up" in that directory starts a new cluster with the keys and the history of the old
one. Machines must join again, with the new cluster's token.

The new cluster always restarts the detached actors with the option durable, because their states
would be lost otherwise. It starts none of the old one's other work, so it can run beside the old
one. If the old cluster is gone, --restart-detached restarts all its detached actors that have
max_restarts, and reserves its detached placement groups again.

  mobula restore monday.backup --dir /var/lib/mobula
  mobula up --dir /var/lib/mobula --listen 10.0.0.1`

// backupTimeout is how long a backup may take with all its files.
const backupTimeout = time.Hour // limits.md: backupHoldListed

func newBackup() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup FILE",
		Short: "Back up the control plane's data to a file",
		Long:  backupHelp,
		Args:  cobra.ExactArgs(1),
	}
	return atServer(cmd, backupTimeout, func(ctx context.Context, c *agent.Client, args []string) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer agent.OnSignal(func(os.Signal) { cancel() })() // so that no partial file is left
		info, err := cluster.Backup(ctx, c, args[0])
		if err != nil {
			return fmt.Errorf("back up to %s: %w", args[0], err)
		}
		return reportBackup(cmd.OutOrStdout(), args[0], info)
	})
}

// reportBackup describes a backup that was written for a path, and returns an error if it is incomplete.
func reportBackup(w io.Writer, path string, info *cluster.BackupInfo) error {
	if info.IsIncomplete() {
		return fmt.Errorf("the backup is incomplete, so it was written to %s instead of %s\n%s",
			quote(path+cluster.IncompleteSuffix), quote(path), strings.TrimSuffix(listFiles(info.Files,
				"It has everything but these files, without which their actors cannot restart:"), "\n"))
	}
	included := ""
	if info.Included > 0 {
		included = fmt.Sprintf("Programs and large states of actors in the backup: %d\n", info.Included)
	}
	_, err := fmt.Fprintf(w, "%s: %s\n%s%s", path, info, included, listFiles(info.Files,
		"The backup does not contain these files. Copy them from the directories of the nodes that have them:"))
	return err
}

func newRestore() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore FILE",
		Short: "Create a node directory from a backup",
		Long:  restoreHelp,
		Args:  cobra.ExactArgs(1),
	}
	restart := cmd.Flags().Bool("restart-detached", false,
		"restart all detached actors, placement groups and submissions, not only the durable actors")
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
		kept := ""
		if !*restart {
			kept = describeDurable(info.Durable)
		}
		missing := listFiles(cluster.MissingFiles(dir, info.Files), "Some actors cannot restart until you have "+
			"copied these files from the directory of an old node to "+quote(dir)+":")
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s: %s\n%s%sStart it: mobula up --dir %s\n", args[0], info, kept,
			missing, quote(dir))
		return err
	})
}

// describeDurable says that a restore has kept the durable actors with some names, unless there are none.
func describeDurable(names []string) string {
	const namesMax = 5
	if len(names) == 0 {
		return ""
	}
	var shown []string
	for _, name := range slices.Sorted(slices.Values(names))[:min(len(names), namesMax)] {
		shown = append(shown, strconv.Quote(name))
	}
	list := strings.Join(shown, ", ")
	if len(names) > namesMax {
		list += fmt.Sprintf(" and %d more", len(names)-namesMax)
	}
	return "The new cluster keeps the durable actors, and restarts them with their states: " + list + "\n" +
		"It restarts other detached actors only with --restart-detached.\n"
}

// listFiles returns a heading and a line for each file, or nothing if there is no file.
func listFiles(files []cluster.ActorFile, heading string) string {
	if len(files) == 0 {
		return ""
	}
	var text strings.Builder
	text.WriteString(heading + "\n")
	for _, file := range files {
		fmt.Fprintf(&text, "  %s (actor %q)", file.Path, file.Actor)
		if file.Problem != "" {
			text.WriteString(": " + file.Problem)
		}
		text.WriteString("\n")
	}
	return text.String()
}
