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

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/agent/cluster"
	serversv1 "github.com/mobula-dev/mobula/gen/mobula/servers/v1"
)

const controlPlaneHelp = `Manage the servers of the control plane. Run these commands on any server. To add a server, use
"mobula join --control".

  mobula controlplane servers
  mobula controlplane remove 10.0.0.3:6380`

const removeHelp = `Remove a server from the control plane permanently. SERVER is its address, or a prefix of its node
id.

If the server is running, it stops and its node's work is lost, so run "mobula drain" first. Delete
its directory afterwards, because it contains the key of the cluster's certificate authority.

  mobula controlplane remove 10.0.0.3:6380`

const recoverHelp = `Continue with one server after a majority of the servers is permanently lost. Without --yes, the
command changes nothing and reports what may be lost.

  1. Stop the remaining servers.
  2. Run this command on each of them, and choose the server with the most recent data.
  3. Run it with --yes on that server, and start the server.
  4. Let other servers join in empty directories.

Never restart the other old servers: together they would form a second cluster.

  mobula controlplane recover --dir /var/lib/mobula
  mobula controlplane recover --dir /var/lib/mobula --yes`

// changeTimeout limits requests that move or copy all of the control plane's data.
const changeTimeout = 10 * time.Minute

// newGroup returns a command that only groups subcommands.
func newGroup(name, short, long string, below ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use:   name,
		Short: short,
		Long:  long,
		Args:  cobra.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(below...)
	return cmd
}

// atServer makes a command call run with a connection to a node, which must be a server.
func atServer(
	cmd *cobra.Command, timeout time.Duration, run func(ctx context.Context, c *agent.Client, args []string) error,
) *cobra.Command {
	t := &target{timeout: timeout}
	t.flags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		err := t.ask(cmd, func(ctx context.Context, c *agent.Client) error { return run(ctx, c, args) })
		if answer, ok := errors.AsType[*agent.APIError](err); ok && answer.NotServed() {
			return errors.New(
				`this node is not a server of a cluster, or is too old for this command: use a node that "mobula status" lists as a head`,
			)
		}
		return err
	}
	return cmd
}

func newControlPlane() *cobra.Command {
	return newGroup("controlplane", "List and remove servers, add shards, and recover from quorum loss",
		controlPlaneHelp, newServers(), newRemove(), newShards(), newRecover())
}

func serversOf(c *agent.Client) serversv1.ServersServiceClient {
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
		Use: "servers", Short: "List the servers and the shards that each one leads", Args: cobra.NoArgs,
		Long: "List the servers and the shards that each one leads. Any node can answer, even without a quorum.\n\n" +
			"  mobula controlplane servers --json | jq .majority",
	}
	asJSON := cmd.Flags().Bool("json", false, "print JSON")
	return atServer(cmd, callTimeout, func(ctx context.Context, c *agent.Client, _ []string) error {
		got, err := serversOf(c).ListServers(ctx, new(serversv1.ListServersRequest))
		if err != nil {
			return err
		}
		w := cmd.OutOrStdout()
		if *asJSON {
			return writeJSON(w, object{
				{"shards", got.GetShards()}, {"majority", got.GetMajority()},
				{"servers", rowsOf(serverColumns(), got.GetServers())},
			})
		}
		if err := writeTable(w, serverColumns(), got.GetServers()); err != nil || got.GetMajority() {
			return err
		}
		_, err = fmt.Fprintln(w,
			"\nNot every shard has a leader. If this persists, restart the silent servers, "+
				"or see \"mobula controlplane recover --help\".")
		return err
	})
}

func newRemove() *cobra.Command {
	cmd := &cobra.Command{
		Use: "remove SERVER", Short: "Remove a server permanently", Long: removeHelp, Args: cobra.ExactArgs(1),
	}
	return atServer(cmd, changeTimeout, func(ctx context.Context, c *agent.Client, args []string) error {
		got, err := serversOf(c).ListServers(ctx, new(serversv1.ListServersRequest))
		if err != nil {
			return err
		}
		found := slices.DeleteFunc(got.GetServers(), func(s *serversv1.ServerHealth) bool {
			return s.GetRecord().GetAddress() != args[0] && !strings.HasPrefix(s.GetRecord().GetName(), args[0])
		})
		switch {
		case len(found) != 1:
			return fmt.Errorf(`%q matches %d servers: "mobula controlplane servers" lists them`, args[0], len(found))
		case found[0].GetSelf():
			return errors.New("a server cannot remove itself: run this command on a server that stays")
		}
		server := found[0].GetRecord()
		if _, err := serversOf(c).RemoveServer(ctx,
			&serversv1.RemoveServerRequest{Server: server.GetId()}); err != nil {
			return err
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "server %s at %s is removed\n", clean(server.GetName()),
			clean(server.GetAddress()))
		return err
	})
}

func newShards() *cobra.Command {
	shards := 0
	cmd := &cobra.Command{
		Use: "shards NUMBER", Short: "Increase the number of shards",
		Long: "Increase the number of shards while the cluster is running. The number cannot be decreased.\n\n" +
			"  mobula controlplane shards 4",
		Args: cobra.MatchAll(cobra.ExactArgs(1), func(_ *cobra.Command, args []string) error {
			shards, _ = strconv.Atoi(args[0]) // Invalid text gives 0, which checkShards rejects.
			return checkShards(shards)
		}),
	}
	return atServer(cmd, changeTimeout, func(ctx context.Context, c *agent.Client, _ []string) error {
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
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Continue with one server after a majority is lost",
		Long:  recoverHelp,
		Args:  cobra.NoArgs,
	}
	yes, asJSON := cmd.Flags().Bool("yes", false, "perform the recovery instead of only reporting"),
		cmd.Flags().Bool("json", false, "print JSON")
	return inDirectory(cmd, func(dir string, _ []string) error {
		report, err := cluster.Recover(dir, !*yes)
		if err != nil {
			return err
		}
		if *asJSON {
			return writeJSON(cmd.OutOrStdout(), report)
		}
		next := "To continue with only this server, run this command again with --yes."
		if *yes {
			next = "This is the only server now. Start it as before, " +
				"and let other servers join with --control in empty directories."
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s\n\n%s\n", cleanLines(strings.TrimSpace(report.String())), next)
		return err
	})
}

// inDirectory makes a command call run with the directory of a stopped node.
func inDirectory(cmd *cobra.Command, run func(dir string, args []string) error) *cobra.Command {
	dir := cmd.Flags().String("dir", "", "directory of the node (default: the default directory of mobula up)")
	cmd.RunE = func(_ *cobra.Command, args []string) (err error) {
		if *dir == "" {
			if *dir, err = defaultDir(); err != nil {
				return err
			}
		}
		err = run(*dir, args)
		if _, runs := errors.AsType[*agent.LockedError](err); runs {
			return fmt.Errorf("%w\nStop it first: mobula down --address %s", err, quote(*dir))
		}
		return err
	}
	return cmd
}
