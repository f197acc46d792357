package head

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/head/authority"
	"github.com/mobula-dev/mobula/head/link"
)

// join makes the node a member of its cluster. via is this machine's end of the connection to the head.
func (h *Head) join(ctx context.Context) (who *link.Identity, via net.Addr, err error) {
	token, err := authority.ParseToken(h.cfg.Join.Token)
	if err != nil {
		return nil, nil, err
	}
	h.cfg.Join = &Join{Address: withPort(h.cfg.Join.Address), Token: h.cfg.Join.Token}
	key, err := authority.NewKey()
	if err != nil {
		return nil, nil, err
	}
	request, err := authority.Request(key)
	if err != nil {
		return nil, nil, err
	}
	answer, via, err := askToJoin(ctx, h.cfg.Join.Address, token, &mobulav1.JoinRequest{
		Protocol: protocolVersion, Secret: token.Secret[:], SigningRequest: request, Ref: h.refOf(), Build: h.cfg.Build,
	})
	if err != nil {
		return nil, nil, fmt.Errorf("join the cluster at %s: %w", h.cfg.Join.Address, err)
	}
	root, err := x509.ParseCertificate(answer.GetAuthority())
	if err != nil {
		return nil, nil, fmt.Errorf("read the authority of the cluster: %w", err)
	}
	if authority.FingerprintOf(root) != token.Authority {
		return nil, nil, errors.New("the head names another authority than the token")
	}
	who, err = link.NewIdentity(h.dir.node, key, answer.GetCertificate(), root)
	return who, via, err
}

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
	ctx, cancel := context.WithTimeout(ctx, lease)
	defer cancel()
	answer, err = mobulav1.NewClusterServiceClient(client).Join(ctx, r)
	if err != nil {
		err = errors.New(status.Convert(err).Message())
	}
	return answer, nc.LocalAddr(), errors.Join(err, client.Close())
}
