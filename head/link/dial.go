package link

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

	"github.com/mobula-dev/mobula/head/authority"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/records"
)

// dialTimeout bounds connecting and the handshake.
const dialTimeout = 4 * time.Second

// Dial connects to a node, whose certificate says that it is that one, to speak a protocol.
func (i *Identity) Dial(ctx context.Context, node id.Node, address, protocol string) (net.Conn, error) {
	return i.dial(ctx, authority.NameOf(node), address, protocol)
}

// DialControl connects to a node that runs the control plane.
func (i *Identity) DialControl(ctx context.Context, address string) (net.Conn, error) {
	return i.dial(ctx, authority.Control, address, ProtocolGRPC)
}

// DialServer connects one server of the control plane to another.
func (i *Identity) DialServer(ctx context.Context, address string) (net.Conn, error) {
	return i.dial(ctx, authority.Control, address, ProtocolServers)
}

func (i *Identity) dial(ctx context.Context, name, address, protocol string) (net.Conn, error) {
	if end := i.Expires(); time.Now().After(end) { // the other side would only close the connection
		return nil, fmt.Errorf("the certificate of this node expired at %s: end the node, and let it join again", end.Format(time.RFC3339))
	}
	return connect(ctx, address, i.client(name, protocol))
}

// DialStranger connects to the head of a cluster of which this process knows the authority's fingerprint only, to join it.
func DialStranger(ctx context.Context, address string, known authority.Fingerprint) (net.Conn, error) {
	return connect(ctx, address, &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{ProtocolGRPC}, ServerName: authority.Control,
		InsecureSkipVerify: true, //nolint:gosec // VerifyConnection does it: the root is not known yet, only its fingerprint
		VerifyConnection:   func(s tls.ConnectionState) error { return verifyStranger(s, known) },
	})
}

// errNotShaken says that gRPC was given a connection of another kind.
var errNotShaken = errors.New("the connection is none of this package")

// errOtherCluster says that a node's authority is not the expected one.
var errOtherCluster = errors.New("its authority is not that of the token")

// verifyStranger checks that a certificate is that of a head of the cluster whose authority has a fingerprint.
func verifyStranger(s tls.ConnectionState, known authority.Fingerprint) error {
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

// connect makes a connection of TCP, and of TLS on it.
func connect(ctx context.Context, address string, cfg *tls.Config) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	nc, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, explain(address, err)
	}
	if err := tune(nc); err != nil {
		return nil, errors.Join(err, nc.Close())
	}
	tc := tls.Client(records.Beneath(nc), cfg)
	if err := tc.HandshakeContext(ctx); err != nil {
		return nil, errors.Join(explain(address, err), closed(nc.Close()))
	}
	return tc, nil
}

// Refuses reports whether the machine at an address says that nobody listens there.
func Refuses(ctx context.Context, address string) bool {
	nc, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err == nil {
		_ = nc.Close() // nothing was said
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

// closed leaves out that a connection was closed before: a handshake that fails does so.
func closed(err error) error {
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

// DialError says why there is no connection to a node, and what to do.
type DialError struct {
	// Address is what was dialed.
	Address string
	// Reason is a sentence for a person.
	Reason string
	// Err is what the system, or TLS, said.
	Err error
}

// Error returns the sentence.
func (e *DialError) Error() string { return e.Reason }

// Unwrap returns what the system said.
func (e *DialError) Unwrap() error { return e.Err }

// explain says in words what an error of connecting means.
func explain(address string, err error) error {
	_, record := errors.AsType[tls.RecordHeaderError](err)
	_, unknown := errors.AsType[x509.UnknownAuthorityError](err)
	_, name := errors.AsType[x509.HostnameError](err)
	invalid, isInvalid := errors.AsType[x509.CertificateInvalidError](err)
	lookup, isLookup := errors.AsType[*net.DNSError](err)
	alert := ""
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" {
		alert = op.Err.Error()
	}
	say := func(format string, args ...any) error {
		return &DialError{Address: address, Reason: fmt.Sprintf(format, args...), Err: err}
	}
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return say("nobody listens at %s: look whether the node there runs, and was started with --listen and that port", address)
	case isLookup:
		return say("the host of %s is not known: %s", address, lookup.Err)
	case errors.Is(err, context.DeadlineExceeded) || errors.Is(err, syscall.ETIMEDOUT):
		return say("%s does not answer: look whether the machine is up, and whether a firewall keeps that port of TCP", address)
	case record:
		return say("what listens at %s does not speak TLS: it is no node of Mobula", address)
	case errors.Is(err, errOtherCluster) || unknown:
		return say("the node at %s belongs to another cluster", address)
	case isInvalid && invalid.Reason == x509.Expired:
		return say("the certificate of the node at %s is not valid now: it has expired, or the clocks of the two machines differ (%s)", address, invalid.Detail)
	case name:
		return say("at %s is another node than the one that was looked for", address)
	case strings.Contains(alert, "no application protocol"):
		return say("the node at %s does not do that: it is no head", address)
	case alert != "":
		return say("the node at %s refuses the certificate of this one: %s", address, alert)
	default:
		return say("no connection to the node at %s: %v", address, err)
	}
}
