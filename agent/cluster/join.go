package cluster

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/agent/authority"
	"github.com/mobula-dev/mobula/agent/internal/file"
	"github.com/mobula-dev/mobula/agent/transport"
	clusterv1 "github.com/mobula-dev/mobula/gen/mobula/cluster/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
)

// protocolVersion is the version of the protocol between nodes. Builds of mobula with the same protocol version can
// share a cluster. Version 0.2.0 and all earlier releases have protocol version 1, 0.3.0 has version 2, and 0.4.0 has
// version 4.
const protocolVersion = 5

// given returns the addresses at which the node was told to join.
func (c *cluster) given() (all []string) {
	for address := range strings.SplitSeq(c.cfg.Join.Address, ",") {
		all = append(all, withPort(strings.TrimSpace(address)))
	}
	return all
}

// join obtains a certificate from the first reachable server. It tries the given addresses first, then those saved
// before the restart.
func (c *cluster) join(ctx context.Context, given []string, with credential) error {
	var failures []error
	all := slices.Concat(given, c.known.Servers)
	for i, address := range all {
		if slices.Contains(all[:i], address) {
			continue
		}
		err := c.joinAt(ctx, address, with)
		if err == nil {
			return nil
		}
		failures = append(failures, fmt.Errorf("join the cluster at %s: %w", address, err))
		if isRefusal(err) {
			break
		}
	}
	return errors.Join(failures...)
}

// isRefusal reports whether a server has refused to admit the node. Every server would give the same answer.
func isRefusal(err error) bool {
	if all, ok := err.(interface{ Unwrap() []error }); ok {
		return slices.ContainsFunc(all.Unwrap(), isRefusal)
	}
	refusal, ok := errors.AsType[*agent.APIError](err)
	return ok && (refusal.Refused() || refusal.Code == codes.AlreadyExists)
}

// isDuplicate reports whether a server has answered that the node is already running.
func isDuplicate(err error) bool {
	refusal, ok := errors.AsType[*agent.APIError](err)
	return ok && refusal.Code == codes.AlreadyExists
}

// IsOtherCluster reports whether an attempt to join has found another cluster than the token's at every address.
func IsOtherCluster(err error) bool {
	if all, ok := err.(interface{ Unwrap() []error }); ok {
		return !slices.ContainsFunc(all.Unwrap(), func(e error) bool { return !transport.IsOtherCluster(e) })
	}
	return transport.IsOtherCluster(err)
}

// endsRetries is isFinal for a node that may be joining again.
func endsRetries(err error, rejoining bool) bool {
	if rejoining {
		return isFinal(err) && !isDuplicate(err) || IsOtherCluster(err)
	}
	return isFinal(err)
}

// isFinal reports whether another attempt to join would fail in the same way, until the user changes something.
func isFinal(err error) bool {
	final := []error{
		transport.ErrWrongSecret, transport.ErrSecretRequired, transport.ErrHeadIsOpen, transport.ErrFalseHead,
		transport.ErrTokensOnly, errOtherList,
	}
	return isRefusal(err) || slices.ContainsFunc(final, func(f error) bool { return errors.Is(err, f) })
}

// keepTrying repeats an attempt to join until it succeeds, its error is final, or the node's JoinTimeout has passed.
func (c *cluster) keepTrying(ctx context.Context, attempt func() error) error {
	deadline, retry := time.Now().Add(c.cfg.JoinTimeout), backoff.New(joinRetryFirst, joinRetryLimit)
	var logged time.Time
	for {
		err := attempt()
		switch {
		case err == nil || c.cfg.JoinTimeout == 0 || endsRetries(err, c.cfg.Rejoining):
			return err
		case time.Now().After(deadline):
			return fmt.Errorf("the node could not join within %v: %w", c.cfg.JoinTimeout, err)
		case time.Since(logged) >= joinLogInterval:
			logged = time.Now()
			c.log.Info("waiting for the servers", "reason", err, "timeout", DescribeTimeout(c.cfg.JoinTimeout))
		}
		if c.cfg.Waiting != nil {
			if err := c.cfg.Waiting(err); err != nil {
				return err
			}
		}
		if !retry.Wait(ctx) {
			return context.Cause(ctx)
		}
	}
}

func (c *cluster) joinAt(ctx context.Context, address string, with credential) error {
	key, request, err := newRequest()
	if err != nil {
		return err
	}
	answer, via, err := askToJoin(ctx, address, with, &mobulav1.JoinRequest{
		Protocol:       protocolVersion,
		Secret:         with.token.Secret[:],
		SigningRequest: request,
		Ref:            c.ref,
		Build:          c.cfg.Build,
	})
	if err != nil {
		return err
	}
	root, err := x509.ParseCertificate(answer.GetAuthority())
	if err != nil {
		return fmt.Errorf("read the authority of the cluster: %w", err)
	}
	if with.shared == nil && authority.FingerprintOf(root) != with.token.Authority {
		return errors.New("the head's certificate authority does not match the token")
	}
	c.firstServer, c.via = address, via
	if c.identity, err = transport.NewIdentity(c.id, key, answer.GetCertificate(), root); err != nil {
		return err
	}
	return c.learnLease(ctx)
}

// enlist turns the directory of a node that has joined into that of a server. It writes the authority last, because
// that file marks a server.
func (c *cluster) enlist(ctx context.Context, token authority.Token, control string) error {
	if err := listenAndCheck(ctx, c); err != nil {
		return err
	}
	conn, err := c.connect(c.firstServer)
	if err != nil {
		return err
	}
	defer conn.Close() //nolint:errcheck // its one call is answered
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	answer, err := clusterv1.NewAccessServiceClient(conn).Enlist(ctx, &clusterv1.EnlistRequest{Secret: token.Secret[:]})
	if err != nil {
		return fmt.Errorf("become a server of the cluster at %s: %s", c.firstServer, status.Convert(err).Message())
	}
	if exists(control) {
		if err := c.setAside(control, "the node was standalone before"); err != nil {
			return err
		}
	}
	c.known = addresses{Listen: hostOf(c.via.String()), Servers: answer.GetServers()}
	if err := errors.Join(c.known.write(c.cfg.Dir),
		file.Replace(c.path(joinTokenName), []byte(answer.GetFirstToken()+"\n"), true)); err != nil {
		return err
	}
	return file.Replace(c.path(authorityName), answer.GetAuthority(), true)
}

// joinTimeout limits a join request, which may have to wait for an election.
const joinTimeout = 10 * time.Second

// The first and the longest delay between two attempts to join, and the minimum time between two log lines about them.
const joinRetryFirst, joinRetryLimit, joinLogInterval = 50 * time.Millisecond, time.Second, 10 * time.Second

// withPort adds the default port to an address that has none.
func withPort(address string) string {
	if _, _, err := net.SplitHostPort(address); err == nil {
		return address
	}
	return net.JoinHostPort(strings.Trim(address, "[]"), strconv.Itoa(transport.DefaultPort))
}

// askToJoin asks the head at an address for a certificate.
func askToJoin(
	ctx context.Context, address string, with credential, r *mobulav1.JoinRequest,
) (answer *mobulav1.JoinResponse, via net.Addr, err error) {
	nc, err := with.dial(ctx, address) // Dialing outside gRPC gives a clearer error.
	if err != nil {
		return nil, nil, err
	}
	client, err := clientOver(nc)
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	answer, err = mobulav1.NewClusterServiceClient(client).Join(ctx, r)
	if err != nil {
		err = &agent.APIError{Code: status.Code(err), Message: withUpgradeSteps(status.Convert(err).Message())}
	}
	return answer, nc.LocalAddr(), errors.Join(err, client.Close())
}

// clientOver returns a gRPC client that owns one authenticated connection, and opens no other.
func clientOver(nc net.Conn) (*grpc.ClientConn, error) {
	ready := make(chan net.Conn, 1)
	ready <- nc
	client, err := grpc.NewClient("passthrough:///head",
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
			select {
			case nc := <-ready:
				return nc, nil
			default:
				return nil, errors.New("the head closed the connection")
			}
		}),
		grpc.WithTransportCredentials(transport.Credentials{}),
	)
	if err != nil {
		return nil, errors.Join(err, nc.Close())
	}
	return client, nil
}
