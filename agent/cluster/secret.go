package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"

	"google.golang.org/grpc"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/agent/authority"
	"github.com/mobula-dev/mobula/agent/transport"
	clusterv1 "github.com/mobula-dev/mobula/gen/mobula/cluster/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/raytoken"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
)

// checkSecret rejects a shared secret that is easy to guess, and an empty one that was not asked for.
func checkSecret(s *agent.SharedSecret) error {
	switch {
	case s == nil:
		return nil
	case s.Disabled && s.Value != "":
		return errors.New("a shared secret was given, but authentication is disabled")
	case !s.Disabled && len(s.Value) < raytoken.MinLength:
		return fmt.Errorf("the shared secret has fewer than %d characters", raytoken.MinLength)
	}
	return nil
}

// acceptsSecret reports whether this node admits members by a shared secret.
func (c *cluster) acceptsSecret() bool { return c.server != nil && c.cfg.SharedSecret != nil }

// serveSecretHolders starts the gRPC server for the machines that have proved the shared secret. Package authz limits
// what they may call.
func (c *cluster) serveSecretHolders(state *stateapi.Server) {
	if c.acceptsSecret() {
		c.holders = c.serveRPC(func(r grpc.ServiceRegistrar) {
			mobulav1.RegisterClusterServiceServer(r, c.server)
			clusterv1.RegisterAutoscalerServiceServer(r, newAutoscalerKeys(c))
			state.Register(r)
		})
	}
}

// handleSecret serves a connection of transport.ProtocolSecret until it closes.
func (c *cluster) handleSecret(nc *transport.Conn) {
	switch err := nc.AcceptSecret(c.cfg.SharedSecret.Value); {
	case err == nil:
		c.holders.queue.Put(nc)
	case errors.Is(err, transport.ErrWrongSecret):
		// Other errors are normal, because a health check disconnects after the greeting.
		c.log.Warn("a machine with a wrong secret was refused", "from", nc.RemoteAddr())
	}
}

// credential is what a node joins with: a join token, or else the shared secret.
type credential struct {
	token  authority.Token
	shared *agent.SharedSecret
}

// memberCredential returns the credential of a member. A token takes precedence.
func memberCredential(cfg *agent.Config) (credential, error) {
	if cfg.Join.Token == "" && cfg.SharedSecret != nil {
		return credential{shared: cfg.SharedSecret}, nil
	}
	token, err := authority.ParseToken(cfg.Join.Token)
	return credential{token: token}, err
}

// dial connects to a server, and authenticates it.
func (k credential) dial(ctx context.Context, address string) (net.Conn, error) {
	if k.shared != nil {
		return transport.DialWithSecret(ctx, address, k.shared.Value)
	}
	return transport.DialBootstrap(ctx, address, k.token.Authority)
}

// DialHead connects to a head with the shared secret, without joining. For half a minute, the connection serves what
// package authz allows.
func DialHead(ctx context.Context, address string, secret *agent.SharedSecret) (*grpc.ClientConn, error) {
	if err := checkSecret(secret); err != nil {
		return nil, err
	}
	nc, err := credential{shared: secret}.dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return clientOver(nc)
}
