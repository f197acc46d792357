package raycmd

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent/raynode"
)

const (
	// gracePeriod is how long a node may take to stop before it is killed, as in Ray.
	gracePeriod = 16 * time.Second
	// forcedGracePeriod is that time with --force. It lets a healthy node leave its cluster and remove its spilled
	// objects.
	forcedGracePeriod = time.Second
)

func newStop() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "stop",
		Short: "Stop the nodes that ray start runs on this machine",
		Long: `Stop your nodes of "ray start" on this machine, and wait until they have exited. In a Slurm job, stop
only the nodes of that job. Nodes of "mobula up" and of Ray itself keep running. The exit status is 0
also if no node runs.

  mobula ray stop --force`,
		Args: cobra.NoArgs,
	}
	force := cmd.Flags().BoolP("force", "f", false, "kill a node that has not stopped after one second")
	seconds := cmd.Flags().Uint16P("grace-period", "g", uint16(gracePeriod/time.Second),
		"`seconds` after which a node that has not stopped is killed")
	acceptLogFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		grace := time.Duration(*seconds) * time.Second
		if *force {
			grace = min(grace, forcedGracePeriod)
		}
		stopped, err := raynode.Stop(cmd.Context(), grace)
		if err != nil {
			return err
		}
		text := fmt.Sprintf("Stopped %d nodes.", stopped)
		switch stopped {
		case 0:
			text = "Did not find any active Ray processes."
		case 1:
			text = "Stopped 1 node."
		}
		_, err = fmt.Fprintln(cmd.OutOrStdout(), text)
		return err
	}
	return cmd
}
