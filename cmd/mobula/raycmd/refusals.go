package raycmd

import (
	"fmt"

	"github.com/spf13/cobra"
)

// refusals returns the commands of Ray that Mobula does not have. Each fails with a sentence that says what to do
// instead.
func refusals() []*cobra.Command {
	const launcher = `Mobula has no cluster launcher. Create the machines with your own tools, and run "ray start" on each. "mobula autoscale" can run those tools when work waits`
	var commands []*cobra.Command
	for _, r := range []struct {
		names  []string
		advice string
	}{
		{
			[]string{
				"up", "down", "attach", "exec", "submit", "rsync-up", "rsync-down", "get-head-ip", "get-worker-ips",
				"monitor", "dashboard",
			}, launcher,
		},
		{[]string{"drain-node"}, `Use "mobula drain --address auto"`},
		{[]string{"memory"}, `Use "mobula memory --address auto"`},
		{[]string{"stack"}, `Use "mobula stack --address auto"`},
		{[]string{"timeline"}, `Use "mobula timeline --address auto"`},
	} {
		for _, name := range r.names {
			commands = append(commands, &cobra.Command{
				Use: name, Hidden: true, DisableFlagParsing: true,
				RunE: func(*cobra.Command, []string) error {
					return fmt.Errorf("%q is not supported. %s", "ray "+name, r.advice)
				},
			})
		}
	}
	return commands
}
