package main

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/head"
)

const joinHelp = `Start a node that joins the cluster of another one, which was started with "mobula up --listen". That one prints this command with its address
and token.

The node is used as any other: programs connect to its directory. It ends with "mobula down", and when it has lost its cluster for five seconds.
On the machine of another node it needs a directory of its own. ADDRESS may be several, with commas between: any server lets it join.

With --control the node is one more server of the control plane. A cluster with three servers outlives the loss of any one, and one with five of any two.
Give a server a directory on a disk. The same command starts it again, whichever of the others run.

  mobula join 10.0.0.1:6380 --token … --detach
  mobula join 127.0.0.1:6380 --token … --dir /var/lib/mobula --cpus 2
  mobula join 10.0.0.1:6380 --token … --dir /var/lib/mobula --control`

// tokenVariable names the token for those who do not want it in the list of processes.
const tokenVariable = "MOBULA_JOIN_TOKEN"

func newJoin() *cobra.Command {
	var o upOptions
	token, control := "", false
	cmd := &cobra.Command{
		Use: "join ADDRESS", Short: "Start a node that joins a cluster", Long: joinHelp, Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if token == "" {
				token = os.Getenv(tokenVariable)
			}
			o.join = &head.Join{Address: args[0], Token: token, Control: control}
			return o.run(cmd)
		},
	}
	cmd.Flags().StringVar(&token, "token", "", "the token that the head has printed (default: $"+tokenVariable+")")
	cmd.Flags().StringVar(&o.listen, "listen", "", "where other nodes reach this one, `host[:port]` or host:first-last (default: the address from which it reaches the head)")
	cmd.Flags().BoolVar(&control, "control", false, "be one more server of the control plane")
	o.flags(cmd)
	return cmd
}
