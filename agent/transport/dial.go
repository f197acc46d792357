package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"
	"time"

	"github.com/mobula-dev/mobula/agent/authority"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/tlsbatch"
)

const (
	// dialTimeout bounds the TCP connection, which the peer's kernel accepts even if the peer is slow. It also bounds
	// the handshake with a server of the control plane, because the caller can turn to another server.
	dialTimeout = 4 * time.Second
	// bootstrapTimeout bounds the connection and the handshake of a node that joins. Its user learns of a wrong address
	// within ten seconds.
	bootstrapTimeout = 8 * time.Second
)

// Dial connects to a node for a protocol, and verifies that the certificate belongs to that node.
func (i *Identity) Dial(ctx context.Context, node id.Node, address, protocol string) (net.Conn, error) {
	return i.dial(ctx, authority.NameOf(node), address, protocol, handshakeTimeout)
}

// DialControl connects to a node that runs the control plane.
func (i *Identity) DialControl(ctx context.Context, address string) (net.Conn, error) {
	return i.dial(ctx, authority.Control, address, ProtocolGRPC, dialTimeout)
}

// DialServer connects one server of the control plane to another.
func (i *Identity) DialServer(ctx context.Context, address string) (net.Conn, error) {
	return i.dial(ctx, authority.Control, address, ProtocolServers, dialTimeout)
}

func (i *Identity) dial(ctx context.Context, name, address, protocol string, limit time.Duration) (net.Conn, error) {
	if end := i.Expires(); time.Now().After(end) { // The peer would close the connection without a reason.
		return nil, fmt.Errorf("the certificate of this node expired at %s: stop the node and join again",
			end.Format(time.RFC3339))
	}
	return connect(ctx, address, limit, i.client(name, protocol))
}

// DialBootstrap connects to a server in order to join its cluster. The caller has no certificate yet, and knows only
// the fingerprint of the root certificate.
func DialBootstrap(ctx context.Context, address string, known authority.Fingerprint) (net.Conn, error) {
	return connect(ctx, address, bootstrapTimeout, &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{ProtocolGRPC}, ServerName: authority.Control,
		InsecureSkipVerify: true, //nolint:gosec // VerifyConnection verifies the chain against the fingerprint.
		VerifyConnection:   func(s tls.ConnectionState) error { return verifyBootstrap(s, known) },
	})
}

// errForeignConn says that gRPC was given a connection that this package did not establish.
var errForeignConn = errors.New("the connection was not established by package transport")

// errOtherCluster says that a node's authority is not the expected one.
var errOtherCluster = errors.New("its certificate authority does not match the token")

// IsOtherCluster reports whether a connection failed because the node at its address belongs to another cluster.
func IsOtherCluster(err error) bool {
	_, unknown := errors.AsType[x509.UnknownAuthorityError](err)
	return unknown || errors.Is(err, errOtherCluster)
}

// verifyBootstrap checks that the peer is a server of the cluster whose root certificate has the given fingerprint.
func verifyBootstrap(s tls.ConnectionState, known authority.Fingerprint) error {
	roots := x509.NewCertPool()
	found := false
	for _, c := range s.PeerCertificates[1:] {
		if authority.FingerprintOf(c) == known {
			roots.AddCert(c)
			found = true
		}
	}
	if !found {
		return errOtherCluster
	}
	_, err := s.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: roots, DNSName: authority.Control})
	return err
}

// connect opens a TLS connection over TCP, within limit.
func connect(ctx context.Context, address string, limit time.Duration, cfg *tls.Config) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	nc, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, explain(address, err)
	}
	if err := tune(nc); err != nil {
		return nil, errors.Join(err, nc.Close())
	}
	tc := tls.Client(tlsbatch.Beneath(nc), cfg)
	if err := tc.HandshakeContext(ctx); err != nil {
		return nil, errors.Join(explain(address, err), closed(nc.Close()))
	}
	return tc, nil
}

// Refuses reports whether the host actively refuses connections to an address.
func Refuses(ctx context.Context, address string) bool {
	nc, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err == nil {
		_ = nc.Close() // nothing was sent
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

// closed ignores the error from closing a connection twice. A failed handshake has closed the connection already.
func closed(err error) error {
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

// DialError says why a node cannot be reached, and what to do about it.
type DialError struct {
	// Address is the address that was dialed.
	Address string
	// Reason describes the error to a user.
	Reason string
	// Err is the underlying network or TLS error.
	Err error
}

// Error returns the reason.
func (e *DialError) Error() string { return e.Reason }

// Unwrap returns the underlying error.
func (e *DialError) Unwrap() error { return e.Err }

// explain converts a connection error to a *DialError.
func explain(address string, err error) error {
	_, record := errors.AsType[tls.RecordHeaderError](err)
	_, name := errors.AsType[x509.HostnameError](err)
	invalid, isInvalid := errors.AsType[x509.CertificateInvalidError](err)
	lookup, isLookup := errors.AsType[*net.DNSError](err)
	version, isVersion := errors.AsType[*VersionError](err)
	alert := ""
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" {
		alert = op.Err.Error()
	}
	say := func(format string, args ...any) error {
		return &DialError{Address: address, Reason: fmt.Sprintf(format, args...), Err: err}
	}
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return say(
			"nothing is listening at %s: check that the node is running, and was started with --listen and that port",
			address,
		)
	case isLookup:
		return say("cannot resolve the host of %s: %s", address, lookup.Err)
	case errors.Is(err, context.DeadlineExceeded) || errors.Is(err, syscall.ETIMEDOUT):
		return say("%s does not answer: check that the machine is up and that no firewall blocks the TCP port", address)
	case record:
		return say("the program at %s does not speak TLS, so it is not a Mobula node", address)
	case IsOtherCluster(err):
		return say("the node at %s belongs to another cluster", address)
	case isVersion:
		return say("the node at %s runs another version of mobula: %v", address, version)
	case isInvalid && invalid.Reason == x509.Expired:
		return say("the certificate of the node at %s is not valid now: it has expired, "+
			"or the clocks of the two machines differ (%s)", address, invalid.Detail)
	case name:
		return say("the node at %s is not the expected node", address)
	case strings.Contains(alert, "no application protocol"):
		return say("the node at %s is not a server", address)
	case alert != "":
		return say("the node at %s rejected this node's certificate: %s", address, alert)
	default:
		return say("cannot connect to the node at %s: %v", address, err)
	}
}
