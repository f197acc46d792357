package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	serversv1 "github.com/mobula-dev/mobula/gen/mobula/servers/v1"
	"github.com/mobula-dev/mobula/head"
	"github.com/mobula-dev/mobula/head/cluster"
)

const controlPlaneHelp = `Look after the servers of the control plane, at any one of them. "mobula join --control" adds a server.

  mobula controlplane servers
  mobula controlplane remove 10.0.0.3:6380`

const removeHelp = `Take a server out of the control plane for good. SERVER is its address, or the first digits of its node's id.

A server that runs ends, with all work of its node: "mobula drain" it first. Delete its directory afterwards, which has the key of the cluster's authority.

  mobula controlplane remove 10.0.0.3:6380`

const recoverHelp = `Go on with one server when a majority of them is lost for good. Without --yes this changes nothing, and says what may be lost.

End the servers that are left, run this on each, and choose the one that knows most. Recover that one, start it, and let others join in empty
directories. Never start the old ones again: together they would be a second cluster.

  mobula controlplane recover --dir /var/lib/mobula
  mobula controlplane recover --dir /var/lib/mobula --yes`

// changeTimeout bounds requests that move or copy all that the control plane knows.
const changeTimeout = 10 * time.Minute

// newGroup makes a command that only has others below it.
func newGroup(name, short, long string, below ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: name, Short: short, Long: long, Args: cobra.NoArgs, RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() }}
	cmd.AddCommand(below...)
	return cmd
}

// atServer has a command run a function with a connection to a node, which must be a server.
func atServer(cmd *cobra.Command, timeout time.Duration, run func(ctx context.Context, c *head.Client, args []string) error) *cobra.Command {
	t := &target{timeout: timeout}
	t.flags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		err := t.ask(cmd, func(ctx context.Context, c *head.Client) error { return run(ctx, c, args) })
		if answer, ok := errors.AsType[*head.APIError](err); ok && answer.NotServed() {
			return errors.New(`this node is no server of a cluster, or is older than this command: ask one that "mobula status" lists as a head`)
		}
		return err
	}
	return cmd
}

func newControlPlane() *cobra.Command {
	return newGroup("controlplane", "List and remove servers, add shards, recover", controlPlaneHelp, newServers(), newRemove(), newShards(), newRecover())
}

func serversOf(c *head.Client) serversv1.ServersServiceClient {
	return serversv1.NewServersServiceClient(c.Conn())
}

func serverColumns() []column[*serversv1.ServerHealth] {
	type row = *serversv1.ServerHealth
	return []column[row]{
		{"NODE", "node_id", func(s row) any { return s.GetRecord().GetName() }},
		{"ADDRESS", "address", func(s row) any { return s.GetRecord().GetAddress() }},
		{"STATE", "state", func(s row) any {
			if !s.GetReachable() {
				return state("silent")
			}
			return short(s.GetRecord().GetStatus())
		}},
		{"LEADS", "", func(s row) any { return strings.Trim(fmt.Sprint(s.GetLeads()), "[]") }},
		{"", "leads", func(s row) any { return append([]uint32{}, s.GetLeads()...) }},
		{"BEHIND", "behind", func(s row) any { return s.GetBehind() }},
		{"TROUBLE", "trouble", func(s row) any { return s.GetTrouble() }},
	}
}

func newServers() *cobra.Command {
	cmd := &cobra.Command{
		Use: "servers", Short: "List the servers, and the shards that each leads", Args: cobra.NoArgs,
		Long: "List the servers and the shards that each leads. Any node tells it, without a majority too.\n\n  mobula controlplane servers --json | jq .majority",
	}
	asJSON := cmd.Flags().Bool("json", false, "print JSON")
	return atServer(cmd, callTimeout, func(ctx context.Context, c *head.Client, _ []string) error {
		got, err := serversOf(c).ListServers(ctx, new(serversv1.ListServersRequest))
		if err != nil {
			return err
		}
		w := cmd.OutOrStdout()
		if *asJSON {
			return writeJSON(w, object{{"shards", got.GetShards()}, {"majority", got.GetMajority()}, {"servers", rowsOf(serverColumns(), got.GetServers())}})
		}
		if err := writeTable(w, serverColumns(), got.GetServers()); err != nil || got.GetMajority() {
			return err
		}
		_, err = fmt.Fprintln(w, "\nNot every shard has a leader. If that lasts, start the silent servers again, or see \"mobula controlplane recover --help\".")
		return err
	})
}

func newRemove() *cobra.Command {
	cmd := &cobra.Command{Use: "remove SERVER", Short: "Take a server out for good", Long: removeHelp, Args: cobra.ExactArgs(1)}
	return atServer(cmd, changeTimeout, func(ctx context.Context, c *head.Client, args []string) error {
		got, err := serversOf(c).ListServers(ctx, new(serversv1.ListServersRequest))
		if err != nil {
			return err
		}
		found := slices.DeleteFunc(got.GetServers(), func(s *serversv1.ServerHealth) bool {
			return s.GetRecord().GetAddress() != args[0] && !strings.HasPrefix(s.GetRecord().GetName(), args[0])
		})
		switch {
		case len(found) != 1:
			return fmt.Errorf(`%q names %d servers: "mobula controlplane servers" lists them`, args[0], len(found))
		case found[0].GetSelf():
			return errors.New("a server cannot remove itself: ask one that stays")
		}
		server := found[0].GetRecord()
		if _, err := serversOf(c).RemoveServer(ctx, &serversv1.RemoveServerRequest{Server: server.GetId()}); err != nil {
			return err
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "server %s at %s is removed\n", clean(server.GetName()), clean(server.GetAddress()))
		return err
	})
}

func newShards() *cobra.Command {
	shards := 0
	cmd := &cobra.Command{
		Use: "shards NUMBER", Short: "Raise the number of shards",
		Long: "Raise the number of shards while the cluster runs. It cannot be lowered.\n\n  mobula controlplane shards 4",
		Args: cobra.MatchAll(cobra.ExactArgs(1), func(_ *cobra.Command, args []string) error {
			shards, _ = strconv.Atoi(args[0]) // what is no number is none of shards
			return checkShards(shards)
		}),
	}
	return atServer(cmd, changeTimeout, func(ctx context.Context, c *head.Client, _ []string) error {
		if _, err := serversOf(c).SetShards(ctx, &serversv1.SetShardsRequest{Shards: uint32(shards)}); err != nil {
			return err
		}
		_, err := fmt.Fprintf(cmd.OutOrStdout(), "the number of shards is %d\n", shards)
		return err
	})
}

func checkShards(n int) error {
	if n < 1 || n > cluster.MaxShards {
		return fmt.Errorf("want a number of shards from 1 to %d", cluster.MaxShards)
	}
	return nil
}

func newRecover() *cobra.Command {
	cmd := &cobra.Command{Use: "recover", Short: "Go on with one server when a majority is lost", Long: recoverHelp, Args: cobra.NoArgs}
	yes, asJSON := cmd.Flags().Bool("yes", false, "do it"), cmd.Flags().Bool("json", false, "print JSON")
	return inDirectory(cmd, func(dir string, _ []string) error {
		report, err := cluster.Recover(dir, !*yes)
		if err != nil {
			return err
		}
		if *asJSON {
			return writeJSON(cmd.OutOrStdout(), report)
		}
		next := "To go on with this server alone, run this again with --yes."
		if *yes {
			next = "This is the only server now. Start it as before, and let others join with --control in empty directories."
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s\n\n%s\n", cleanLines(strings.TrimSpace(report.String())), next)
		return err
	})
}

// inDirectory has a command run a function on the directory of a node that does not run.
func inDirectory(cmd *cobra.Command, run func(dir string, args []string) error) *cobra.Command {
	dir := cmd.Flags().String("dir", "", "directory of the node (default: that of a plain mobula up)")
	cmd.RunE = func(_ *cobra.Command, args []string) (err error) {
		if *dir == "" {
			if *dir, err = defaultDir(); err != nil {
				return err
			}
		}
		err = run(*dir, args)
		if _, runs := errors.AsType[*head.LockedError](err); runs {
			return fmt.Errorf("%w\nEnd it first: mobula down --address %s", err, quote(*dir))
		}
		return err
	}
	return cmd
}
