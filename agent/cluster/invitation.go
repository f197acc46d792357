package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/agent/authority"
	"github.com/mobula-dev/mobula/agent/transport"
	clusterv1 "github.com/mobula-dev/mobula/gen/mobula/cluster/v1"
	"github.com/mobula-dev/mobula/internal/raytoken"
)

// A new server that has the server secret needs no join token in advance. It proves the secret on
// transport.ProtocolServerSecret, and the other side sends one invitation as JSON. With the token in that invitation,
// it joins like any other server.

const (
	// invitationLifetime is how long the token of an invitation is valid. The new server uses it at once.
	invitationLifetime = time.Minute
	// invitationMax limits the size of an invitation, in bytes.
	invitationMax = 16 << 10
)

// invitation is the answer to a machine that has proved the server secret. Exactly one field is set.
type invitation struct {
	// Token is a join token for servers.
	Token string `json:"token,omitempty"`
	// Problem says why a node that has a cluster, or is joining one, cannot admit a server now.
	Problem string `json:"problem,omitempty"`
	// NoCluster is the answer of an initial server whose directory is empty.
	NoCluster *initialServer `json:"no_cluster,omitempty"`
}

// answer is the result of asking one address for an invitation.
type answer struct {
	invitation
	address string
	err     error
}

// checkServerSecret rejects a server secret that is easy to guess, that members know, or that is missing.
func checkServerSecret(cfg *agent.Config) error {
	switch {
	case cfg.ServerSecret == "" && len(cfg.Servers) > 0:
		return errors.New("the initial servers need a server secret")
	case cfg.ServerSecret == "":
		return nil
	case len(cfg.ServerSecret) < raytoken.MinLength:
		return fmt.Errorf("the server secret has fewer than %d characters", raytoken.MinLength)
	case cfg.SharedSecret != nil && cfg.SharedSecret.Value == cfg.ServerSecret:
		return errors.New("the server secret must differ from the secret of the members, " +
			"or any member could get the key of the certificate authority")
	}
	return nil
}

// invite returns an invitation with a new token. That needs a majority.
func (s *server) invite(ctx context.Context) invitation {
	created, err := s.CreateToken(ctx,
		&clusterv1.CreateTokenRequest{LifetimeNs: int64(invitationLifetime), Control: true})
	if err != nil {
		return invitation{Problem: status.Convert(err).Message()}
	}
	return invitation{Token: created.GetToken()}
}

// answerServer serves a connection of transport.ProtocolServerSecret.
func (c *cluster) answerServer(nc *transport.Conn, invite func(context.Context) invitation) {
	if err := nc.AcceptSecret(c.cfg.ServerSecret); err != nil {
		if errors.Is(err, transport.ErrWrongSecret) {
			c.log.Warn("a machine with a wrong server secret was refused", "from", nc.RemoteAddr())
		}
		return
	}
	ctx, cancel := context.WithTimeout(c.ctx, joinTimeout)
	defer cancel()
	_ = json.NewEncoder(nc).Encode(invite(ctx)) // The other side asks again.
}

// askServers asks all addresses for an invitation at the same time.
func (c *cluster) askServers(ctx context.Context, addresses []string) []answer {
	answers := make([]answer, len(addresses))
	var asking sync.WaitGroup
	for i, address := range addresses {
		asking.Go(func() {
			answers[i].address = address
			answers[i].invitation, answers[i].err = askServer(ctx, address, c.cfg.ServerSecret)
		})
	}
	asking.Wait()
	return answers
}

func askServer(ctx context.Context, address, secret string) (got invitation, err error) {
	nc, err := transport.DialWithServerSecret(ctx, address, secret)
	if err != nil {
		return got, err
	}
	defer nc.Close() //nolint:errcheck // it was only read
	// The server says within joinTimeout that it has no majority.
	ctx, cancel := context.WithTimeout(ctx, 2*joinTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = nc.Close() })() // That makes the pending read fail.
	if err := json.NewDecoder(io.LimitReader(nc, invitationMax)).Decode(&got); err != nil {
		return invitation{}, fmt.Errorf("read its answer: %w", err)
	}
	return got, nil
}

// acceptInvitation makes the node a server of the cluster of the first answer that has a token. Otherwise it says what
// each address answered.
func (c *cluster) acceptInvitation(ctx context.Context, answers []answer, control string) error {
	var failures []error
	for _, a := range answers {
		switch {
		case a.err != nil:
		case a.Token != "":
			return c.enlistAt(ctx, a.address, a.Token, control)
		case a.NoCluster != nil:
			a.err = errors.New("it has no cluster yet")
		default:
			a.err = fmt.Errorf("it cannot admit a server now: %s", a.Problem)
		}
		failures = append(failures, fmt.Errorf("ask the server at %s: %w", a.address, a.err))
	}
	return errors.Join(failures...)
}

func (c *cluster) enlistAt(ctx context.Context, address, text, control string) error {
	token, err := authority.ParseToken(text)
	if err == nil {
		err = c.joinAt(ctx, address, credential{token: token})
	}
	if err != nil {
		return fmt.Errorf("join the cluster at %s: %w", address, err)
	}
	return c.enlist(ctx, token, control)
}
