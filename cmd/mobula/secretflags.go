package main

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/internal/raytoken"
)

// serversTimeout is the default of --join-timeout for an initial server, which always has to wait for the others.
const serversTimeout = time.Minute

// secretOptions are the flags of up and join with which all nodes of a cluster can start at the same time, before a
// join token exists.
type secretOptions struct {
	file, serverFile string
	servers          []string
	timeout          time.Duration
}

func (o *secretOptions) flags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&o.file, "secret-file", "",
		"`file` with a secret that admits members instead of a join token, and is a token of the HTTP API")
	f.StringVar(&o.serverFile, "server-secret-file", "",
		"`file` with another secret, which admits servers instead of a join token")
	f.DurationVar(&o.timeout, "join-timeout", 0,
		"how long to wait for servers that cannot admit the node yet (default: 1m with --servers, "+
			"--rejoin-timeout for a member that has joined before, and otherwise no wait)")
}

// serversFlag adds the flag that only up has.
func (o *secretOptions) serversFlag(cmd *cobra.Command) {
	cmd.Flags().StringSliceVar(&o.servers, "servers", nil,
		"comma-separated `addresses` of all initial servers, including this one, in the same order on each")
}

// apply adds the flags to a configuration that has its role in the cluster.
func (o *secretOptions) apply(cmd *cobra.Command, cfg *agent.Config) (err error) {
	if err := o.check(cmd, cfg); err != nil {
		return err
	}
	cfg.Servers, cfg.JoinTimeout = o.servers, o.timeout
	if len(o.servers) > 0 && !given(cmd, "join-timeout") {
		cfg.JoinTimeout = serversTimeout
	}
	if given(cmd, "secret-file") {
		cfg.SharedSecret = new(agent.SharedSecret)
		if cfg.SharedSecret.Value, err = readSecret(o.file); err != nil {
			return fmt.Errorf("--secret-file: %w", err)
		}
	}
	if given(cmd, "server-secret-file") {
		if cfg.ServerSecret, err = readSecret(o.serverFile); err != nil {
			return fmt.Errorf("--server-secret-file: %w", err)
		}
	}
	return nil
}

func (o *secretOptions) check(cmd *cobra.Command, cfg *agent.Config) error {
	detached, _ := cmd.Flags().GetBool("detach") // The flag exists.
	switch {
	case given(cmd, "servers") && (len(o.servers) == 0 || cfg.Listen == "" || o.serverFile == ""):
		return errors.New("--servers needs at least one address, --listen and --server-secret-file")
	case given(cmd, "server-secret-file") && (!cfg.Serves() || cfg.Listen == "" && cfg.Join == nil):
		return errors.New("--server-secret-file is for servers of a cluster: up --listen, or join --control")
	case given(cmd, "join-timeout") && cfg.Join == nil && len(o.servers) == 0:
		return errors.New("--join-timeout is for nodes that join a cluster: up --servers, or join")
	case o.timeout < 0:
		return fmt.Errorf("--join-timeout %v is negative", o.timeout)
	case detached && o.timeout > detachTimeout:
		return fmt.Errorf("--join-timeout %v: with --detach, a node must be ready within %v", o.timeout, detachTimeout)
	}
	return nil
}

// readSecret returns the one word in a file.
func readSecret(path string) (string, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	secret := strings.TrimSpace(string(b))
	if len(secret) < raytoken.MinLength ||
		strings.ContainsFunc(secret, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return "", fmt.Errorf(
			`%s must have one word of at least %d ASCII characters: "openssl rand -hex 32" prints a good one`,
			path, raytoken.MinLength,
		)
	}
	return secret, nil
}
