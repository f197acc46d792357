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

	clusterv1 "github.com/mobula-dev/mobula/gen/mobula/cluster/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/head"
	"github.com/mobula-dev/mobula/head/authority"
	"github.com/mobula-dev/mobula/head/internal/file"
	"github.com/mobula-dev/mobula/head/link"
)

// protocolVersion is that of what nodes say to each other. Versions of mobula that speak the same can be in one cluster.
const protocolVersion = 1

// given returns the addresses at which the node was told to join.
func (c *cluster) given() (all []string) {
	for address := range strings.SplitSeq(c.cfg.Join.Address, ",") {
		all = append(all, withPort(strings.TrimSpace(address)))
	}
	return all
}

// join gets the node a certificate from the first server that can be reached: of those that are given, then of those that an earlier life has known.
func (c *cluster) join(ctx context.Context, token authority.Token) error {
	var failures []error
	all := append(c.given(), c.known.Servers...)
	for i, address := range all {
		if slices.Contains(all[:i], address) {
			continue
		}
		err := c.joinAt(ctx, address, token)
		if err == nil {
			return nil
		}
		failures = append(failures, fmt.Errorf("join the cluster at %s: %w", address, err))
		if refusal, ok := errors.AsType[*head.APIError](err); ok && (refusal.Refused() || refusal.Code == codes.AlreadyExists) {
			break // all servers would say so
		}
	}
	return errors.Join(failures...)
}

func (c *cluster) joinAt(ctx context.Context, address string, token authority.Token) error {
	key, request, err := newRequest()
	if err != nil {
		return err
	}
	answer, via, err := askToJoin(ctx, address, token, &mobulav1.JoinRequest{
		Protocol: protocolVersion, Secret: token.Secret[:], SigningRequest: request, Ref: c.ref, Build: c.cfg.Build,
	})
	if err != nil {
		return err
	}
	root, err := x509.ParseCertificate(answer.GetAuthority())
	if err != nil {
		return fmt.Errorf("read the authority of the cluster: %w", err)
	}
	if authority.FingerprintOf(root) != token.Authority {
		return errors.New("the head names another authority than the token")
	}
	c.entrance, c.via = address, via
	c.identity, err = link.NewIdentity(c.id, key, answer.GetCertificate(), root)
	return err
}

// enlist makes the directory of a node that has joined that of a server. The authority is written last: it is what tells.
func (c *cluster) enlist(ctx context.Context, token authority.Token, control string) error {
	conn, err := c.connect(c.entrance)
	if err != nil {
		return err
	}
	defer conn.Close() //nolint:errcheck // its one call is answered
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	answer, err := clusterv1.NewAccessServiceClient(conn).Enlist(ctx, &clusterv1.EnlistRequest{Secret: token.Secret[:]})
	if status.Code(err) == codes.Unimplemented {
		return fmt.Errorf("the head at %s runs a version of mobula that has one server only: upgrade it first", c.entrance)
	} else if err != nil {
		return fmt.Errorf("become a server of the cluster at %s: %s", c.entrance, status.Convert(err).Message())
	}
	if exists(control) {
		if err := c.setAside(control, "the node was alone before"); err != nil {
			return err
		}
	}
	c.known = addresses{Listen: hostOf(c.via.String()), Servers: answer.GetServers()}
	if err := errors.Join(c.known.write(c.cfg.Dir), file.Replace(c.path(joinTokenName), []byte(answer.GetFirstToken()+"\n"), true)); err != nil {
		return err
	}
	return file.Replace(c.path(authorityName), answer.GetAuthority(), true)
}

// joinTimeout bounds the answer to a node that joins, which may have to wait for an election.
const joinTimeout = 10 * time.Second

// withPort adds the port on which a head listens if nothing else was said.
func withPort(address string) string {
	if _, _, err := net.SplitHostPort(address); err == nil {
		return address
	}
	return net.JoinHostPort(strings.Trim(address, "[]"), strconv.Itoa(link.DefaultPort))
}

// askToJoin asks the head at an address for a certificate.
func askToJoin(ctx context.Context, address string, token authority.Token, r *mobulav1.JoinRequest) (answer *mobulav1.JoinResponse, via net.Addr, err error) {
	nc, err := link.DialStranger(ctx, address, token.Authority) // here rather than within gRPC, for the sake of the error
	if err != nil {
		return nil, nil, err
	}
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
		grpc.WithTransportCredentials(link.Shaken{}),
	)
	if err != nil {
		return nil, nil, errors.Join(err, nc.Close())
	}
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	answer, err = mobulav1.NewClusterServiceClient(client).Join(ctx, r)
	if err != nil {
		err = &head.APIError{Code: status.Code(err), Message: status.Convert(err).Message()}
	}
	return answer, nc.LocalAddr(), errors.Join(err, client.Close())
}
