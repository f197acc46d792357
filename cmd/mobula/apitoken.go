package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/cmd/mobula/httpport"
	"github.com/mobula-dev/mobula/internal/httproute"
	"github.com/mobula-dev/mobula/services/httpapi"
)

const apiTokenHelp = `Manage the tokens of the cluster's HTTP API. A client sends such a token as RAY_AUTH_TOKEN, in place of the
cluster's secret. The token expires, and admits no node to the cluster.

A token with the role "read" sees state and logs. A token with the role "submit" also starts and
stops jobs, so its holder can run any code as the node's user.

  mobula api-token create --role submit --ttl 720h --note airflow
  mobula api-token list
  mobula api-token revoke ID`

// apiTokenCommand holds the flag that the subcommands of "mobula api-token" share.
type apiTokenCommand struct{ address string }

func newAPIToken() *cobra.Command {
	var c apiTokenCommand
	cmd := &cobra.Command{
		Use: "api-token", Short: "Manage the tokens of the HTTP API", Long: apiTokenHelp, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.PersistentFlags().StringVar(&c.address, "address", "", httpport.AddressHelp)
	cmd.AddCommand(c.newCreate(), c.newList(), c.newRevoke())
	return cmd
}

func (c *apiTokenCommand) ask(cmd *cobra.Command, call func(context.Context, httpapi.TokenClient) error) error {
	ctx, cancel := context.WithTimeout(cmd.Context(), callTimeout)
	defer cancel()
	access, dir, err := httpport.Find(ctx, c.address)
	if errors.Is(err, httproute.ErrNotServed) {
		return fmt.Errorf("no node with a dashboard runs in %s: run this command on the head, "+
			"or give the dashboard's URL as --address", dir)
	}
	if err != nil {
		return err
	}
	return call(ctx, httpapi.TokenClient(access))
}

func (c *apiTokenCommand) newCreate() *cobra.Command {
	var role, note string
	var ttl time.Duration
	cmd := &cobra.Command{
		Use: "create", Short: "Create a token, and print it", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			request := httpapi.TokenRequest{LifetimeSeconds: ttl.Seconds(), Note: note}
			_ = request.Role.UnmarshalText([]byte(role)) // Check names the roles that can be created.
			if err := request.Check(); err != nil {
				return &usageError{err: err, command: cmd.CommandPath()}
			}
			return c.ask(cmd, func(ctx context.Context, tokens httpapi.TokenClient) error {
				created, err := tokens.Create(ctx, request)
				if err != nil {
					return err
				}
				cmd.PrintErrf("The token %s has the role %s until %s. It is shown only once.\n", created.ID,
					created.Role, created.Expires.Format(time.RFC3339))
				_, err = fmt.Fprintln(cmd.OutOrStdout(), created.Secret)
				return err
			})
		},
	}
	cmd.Flags().StringVar(&role, "role", "read", "what the token may do: read or submit")
	cmd.Flags().DurationVar(&ttl, "ttl", 24*time.Hour, "how long the token is valid, at most 366 days")
	cmd.Flags().StringVar(&note, "note", "", "what the token is for")
	return cmd
}

func (c *apiTokenCommand) newList() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the valid tokens, without their secrets", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.ask(cmd, func(ctx context.Context, client httpapi.TokenClient) error {
				tokens, err := client.List(ctx)
				if err != nil {
					return err
				}
				lines := []string{"ID\tROLE\tEXPIRES\tNOTE"}
				for _, t := range tokens {
					expires := "-"
					if !t.Expires.IsZero() {
						expires = t.Expires.Format(time.RFC3339)
					}
					lines = append(lines, fmt.Sprintf("%s\t%s\t%s\t%s", t.ID, t.Role, expires, t.Note))
				}
				table := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
				_, err = fmt.Fprintln(table, strings.Join(lines, "\n"))
				return errors.Join(err, table.Flush())
			})
		},
	}
}

func (c *apiTokenCommand) newRevoke() *cobra.Command {
	return &cobra.Command{
		Use: "revoke ID", Short: "Revoke a token, and close the connections that use it", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.ask(cmd, func(ctx context.Context, tokens httpapi.TokenClient) error {
				return tokens.Revoke(ctx, args[0])
			})
		},
	}
}
