package main

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/cmd/mobula/leaseflags"
)

const joinHelp = `Start a node that joins an existing cluster. The cluster's first node, started with
"mobula up --listen", prints this command with its address and token. ADDRESS may be a
comma-separated list, and any server can admit the node.

Programs connect to the node's directory, as they do with any node. Each node on a machine needs its
own directory. The node stops on "mobula down". If it is cut off from its cluster for longer than
the cluster's lease, it stops its work, and joins again when a server answers. A member that has
joined at ADDRESS before also waits for the servers when it starts.

With --control, the node becomes an additional server of the control plane. A cluster with three
servers survives the loss of one, and a cluster with five survives the loss of two. Put a server's
directory on a disk. The same command restarts the server, whichever other servers are running.

If the servers have --secret-file, a member can use that flag instead of a token. With --control,
--server-secret-file replaces the token.

The dashboard of "mobula up" shows the whole cluster. This node serves one too only if it is given a
--dashboard flag.

On macOS, a node serves one machine, so ADDRESS must be on this machine.

  mobula join 10.0.0.1:6380 --token … --detach
  mobula join 127.0.0.1:6380 --token … --dir /var/lib/mobula --cpus 2
  mobula join 10.0.0.1:6380 --token … --dir /var/lib/mobula --control`

// tokenVariable is the environment variable for the token. It keeps the token out of the process list.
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
			o.join = &agent.Join{Address: args[0], Token: token, Control: control}
			return o.run(cmd)
		},
	}
	cmd.Flags().StringVar(&token, "token", "", "join token that the head printed (default: $"+tokenVariable+")")
	cmd.Flags().StringVar(&o.listen, "listen", "",
		"address to listen on for other nodes, `host[:port]` or host:first-last (default: the local address that "+
			"reaches the head)")
	cmd.Flags().BoolVar(&control, "control", false, "join as an additional server of the control plane")
	leaseflags.AddRejoinTimeout(cmd)
	o.flags(cmd)
	return cmd
}
