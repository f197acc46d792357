package raycmd

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/internal/raytoken"
)

func newGetAuthToken() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "get-auth-token",
		Short: "Print the authentication token",
		Long: `Print the token from RAY_AUTH_TOKEN, or else from the file that RAY_AUTH_TOKEN_PATH names, or else
from ~/.ray/auth_token. Anyone who has the token can run code on the cluster.

  export RAY_AUTH_TOKEN=$(mobula ray get-auth-token --generate)`,
		Args: cobra.NoArgs,
	}
	generate := cmd.Flags().Bool("generate", false, "if there is no token, create one in ~/.ray/auth_token")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		token, err := raytoken.Find()
		if errors.Is(err, raytoken.ErrNotFound) {
			if !*generate {
				return fmt.Errorf("%w: %q creates one", err, "ray get-auth-token --generate")
			}
			if token, _, err = raytoken.FindOrCreate(); err == nil {
				cmd.PrintErrf("Created a token in %s.\n", token.Source)
			}
		}
		if err != nil {
			return err
		}
		_, err = fmt.Fprintln(cmd.OutOrStdout(), token.Value)
		return err
	}
	return cmd
}
