package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	clusterv1 "github.com/mobula-dev/mobula/gen/mobula/cluster/v1"
)

const tokenHelp = `Create, list and revoke the tokens with which machines join. Run these commands on any server.

The token that "mobula up --listen" prints has the id "first". It never expires, and it also admits
servers. A token is needed only for joining: nodes stay in the cluster when it expires or is
revoked.

  mobula token create --lifetime 1h
  mobula token revoke first`

func newToken() *cobra.Command {
	return newGroup("token", "Create, list and revoke join tokens", tokenHelp, newTokenCreate(),
		newTokenList(), newTokenRevoke())
}

func tokenColumns() []column[*clusterv1.TokenInfo] {
	type row = *clusterv1.TokenInfo
	return []column[row]{
		{"ID", "id", func(t row) any { return t.GetId() }},
		{"SERVERS", "control", func(t row) any { return t.GetControl() }},
		{"EXPIRES", "", func(t row) any { return expiry(t) }},
		{"", "expires", func(t row) any { return stamp(t.GetExpiresUnixNs()) }},
	}
}

func expiry(t *clusterv1.TokenInfo) string {
	if t.GetExpiresUnixNs() == 0 {
		return "never"
	}
	return time.Unix(0, t.GetExpiresUnixNs()).UTC().Format(time.RFC3339)
}

func newTokenCreate() *cobra.Command {
	cmd := &cobra.Command{
		Use: "create", Short: "Create an expiring token and print the join command", Args: cobra.NoArgs,
	}
	lifetime := cmd.Flags().Duration("lifetime", 24*time.Hour, "how long the token is valid")
	control := cmd.Flags().Bool("control", false,
		"also admit servers, which receive the key of the cluster's certificate authority")
	asJSON := cmd.Flags().Bool("json", false, "print JSON")
	return atServer(cmd, callTimeout, func(ctx context.Context, c *agent.Client, _ []string) error {
		got, err := clusterv1.NewAccessServiceClient(c.Conn()).CreateToken(ctx,
			&clusterv1.CreateTokenRequest{LifetimeNs: int64(*lifetime), Control: *control})
		if err != nil {
			return err
		}
		if *asJSON {
			info := rowsOf(tokenColumns(), []*clusterv1.TokenInfo{got.GetInfo()})[0]
			return writeJSON(cmd.OutOrStdout(),
				append(info, field{"token", got.GetToken()}, field{"servers", got.GetServers()}))
		}
		if _, err := fmt.Fprintf(cmd.ErrOrStderr(), "token %s is valid until %s\n", got.GetInfo().GetId(),
			expiry(got.GetInfo())); err != nil {
			return err
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "mobula join %s --token %s\n",
			strings.Join(got.GetServers(), ","), got.GetToken())
		return err
	})
}

func newTokenList() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List the valid tokens, without their secrets", Args: cobra.NoArgs}
	asJSON := cmd.Flags().Bool("json", false, "print JSON")
	return atServer(cmd, callTimeout, func(ctx context.Context, c *agent.Client, _ []string) error {
		got, err := clusterv1.NewAccessServiceClient(c.Conn()).ListTokens(ctx, new(clusterv1.ListTokensRequest))
		if err != nil {
			return err
		}
		if *asJSON {
			return writeJSON(cmd.OutOrStdout(), object{{"tokens", rowsOf(tokenColumns(), got.GetTokens())}})
		}
		return writeTable(cmd.OutOrStdout(), tokenColumns(), got.GetTokens())
	})
}

func newTokenRevoke() *cobra.Command {
	cmd := &cobra.Command{Use: "revoke ID", Short: "Revoke a token", Args: cobra.ExactArgs(1)}
	return atServer(cmd, callTimeout, func(ctx context.Context, c *agent.Client, args []string) error {
		if _, err := clusterv1.NewAccessServiceClient(c.Conn()).RevokeToken(ctx,
			&clusterv1.RevokeTokenRequest{Id: args[0]}); err != nil {
			return err
		}
		_, err := fmt.Fprintf(cmd.OutOrStdout(), "token %s is revoked\n", args[0])
		return err
	})
}
