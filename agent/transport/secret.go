package transport

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/mobula-dev/mobula/agent/authority"
)

// ProtocolSecret is the protocol on which a machine without a certificate and a head prove to each other that they have
// the same secret. See docs/adr/0020-shared-secret.md.
//
// The client opens TLS 1.3 without verifying the head, whose authority it does not know yet. Then:
//
//  1. The head sends one byte, which says whether it requires a secret. If it does not, and the client has none, they
//     skip to step 4.
//  2. The client sends its proof.
//  3. If that proof is right, the head sends verdictAccepted and its own proof. Otherwise it sends verdictRefused.
//  4. The connection carries gRPC.
//
// A proof is an HMAC-SHA256 under the secret, of the sender's role and of keying material that is exported from the
// connection (RFC 8446, section 7.5). The keying material makes a proof useless on any other connection, so a relay
// that terminates TLS cannot pass one on. The role keeps a false head from sending the client's proof back. The client
// goes first, so that nobody can get a proof, against which to test guesses, just by connecting to a head.
const ProtocolSecret = "mobula-secret/1"

// ProtocolServerSecret has the steps 1 to 3 of ProtocolSecret, with the secret that only servers have. Package cluster
// defines what follows. See docs/adr/0027-initial-servers.md.
const ProtocolServerSecret = "mobula-server-secret/1"

// The bytes that the head sends in steps 1 and 3.
const (
	greetingSecret, greetingOpen    = 'S', 'O'
	verdictAccepted, verdictRefused = 'Y', 'N'
)

const (
	roleClient, roleHead = "client", "head"
	exporterLabel        = "EXPORTER-mobula-shared-secret"
	// proofTimeout limits steps 1 to 3.
	proofTimeout = handshakeTimeout
)

// The ways in which the secrets of a client and a head can disagree. Another attempt would fail in the same way.
var (
	ErrWrongSecret    = errors.New("the head has a different secret")
	ErrSecretRequired = errors.New("the head requires a secret, and authentication is disabled here")
	ErrHeadIsOpen     = errors.New("the head has authentication disabled, so it cannot prove that it has the secret")
	ErrFalseHead      = errors.New("the head did not prove that it has the secret")
	ErrTokensOnly     = errors.New("the node is not a head that accepts a shared secret")
)

// proofOf returns the proof that one side of a connection sends.
func proofOf(tc *tls.Conn, role, secret string) ([]byte, error) {
	state := tc.ConnectionState()
	material, err := state.ExportKeyingMaterial(exporterLabel, nil, sha256.Size)
	if err != nil {
		return nil, err
	}
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write(material)
	mac.Write([]byte(role))
	return mac.Sum(nil), nil
}

// readProof reads the other side's proof, and reports whether it is right.
func readProof(tc *tls.Conn, role, secret string) (bool, error) {
	want, err := proofOf(tc, role, secret)
	if err != nil {
		return false, err
	}
	got := make([]byte, len(want))
	_, err = io.ReadFull(tc, got)
	return err == nil && hmac.Equal(got, want), err
}

// sendProof sends this side's proof after a prefix.
func sendProof(tc *tls.Conn, role, secret string, prefix ...byte) error {
	proof, err := proofOf(tc, role, secret)
	if err == nil {
		_, err = tc.Write(append(prefix, proof...))
	}
	return err
}

func readByte(r io.Reader) (byte, error) {
	var b [1]byte
	_, err := io.ReadFull(r, b[:])
	return b[0], err
}

// AcceptSecret performs the head's part of ProtocolSecret. An empty secret admits every client. If it succeeds,
// HasSecret is true for the calls on the connection. It returns ErrWrongSecret for a wrong proof.
func (c *Conn) AcceptSecret(secret string) error {
	tc, ok := c.Conn.(*tls.Conn)
	if !ok {
		return errForeignConn
	}
	if err := tc.SetDeadline(time.Now().Add(proofTimeout)); err != nil {
		return err
	}
	if err := verifyClient(tc, secret); err != nil {
		return err
	}
	if err := tc.SetDeadline(time.Time{}); err != nil { // The port has closed the connection.
		return err
	}
	c.hasSecret = true
	return nil
}

func verifyClient(tc *tls.Conn, secret string) error {
	if secret == "" {
		_, err := tc.Write([]byte{greetingOpen})
		return err
	}
	if _, err := tc.Write([]byte{greetingSecret}); err != nil {
		return err
	}
	switch right, err := readProof(tc, roleClient, secret); {
	case err != nil:
		return err
	case !right:
		_, _ = tc.Write([]byte{verdictRefused}) // The client is refused whether or not it learns why.
		return ErrWrongSecret
	}
	return sendProof(tc, roleHead, secret, verdictAccepted)
}

// DialWithSecret connects to a head that has the same secret. An empty secret accepts only a head that has none either.
// If the error is a *DialError, the head could not be reached.
func DialWithSecret(ctx context.Context, address, secret string) (net.Conn, error) {
	return dialWithSecret(ctx, address, ProtocolSecret, secret)
}

// DialWithServerSecret is DialWithSecret for ProtocolServerSecret.
func DialWithServerSecret(ctx context.Context, address, secret string) (net.Conn, error) {
	return dialWithSecret(ctx, address, ProtocolServerSecret, secret)
}

func dialWithSecret(ctx context.Context, address, protocol, secret string) (net.Conn, error) {
	return dialHead(ctx, address, protocol, func(tc *tls.Conn, greeting byte) error {
		switch {
		case greeting == greetingOpen && secret == "":
			return nil
		case greeting == greetingOpen:
			return ErrHeadIsOpen
		case secret == "":
			return ErrSecretRequired
		}
		return verifyHead(tc, address, secret)
	})
}

// PingHead returns nil if a head that accepts a shared secret is serving at an address. It needs no secret, and does
// not authenticate the head.
func PingHead(ctx context.Context, address string) error {
	nc, err := dialHead(ctx, address, ProtocolSecret, func(*tls.Conn, byte) error { return nil })
	if err == nil {
		_ = nc.Close() // The greeting was the answer.
	}
	return err
}

// dialHead connects to a head, reads its greeting, and calls authenticate for the remaining steps.
func dialHead(
	ctx context.Context, address, protocol string, authenticate func(tc *tls.Conn, greeting byte) error,
) (net.Conn, error) {
	nc, err := connect(ctx, address, bootstrapTimeout, &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{protocol}, ServerName: authority.Control,
		InsecureSkipVerify: true, //nolint:gosec // The head's proof authenticates this connection.
	})
	if op, ok := errors.AsType[*net.OpError](err); ok && strings.Contains(op.Err.Error(), "no application protocol") {
		return nil, ErrTokensOnly
	}
	tc, ok := nc.(*tls.Conn)
	if !ok {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, proofTimeout)
	defer cancel()
	keep := context.AfterFunc(ctx, func() { _ = tc.NetConn().Close() }) // That makes the pending read fail.
	greeting, err := readByte(tc)
	switch {
	case err != nil:
		err = explain(address, err)
	case greeting != greetingSecret && greeting != greetingOpen:
		err = fmt.Errorf("the program at %s is not a Mobula head", address)
	default:
		err = authenticate(tc, greeting)
	}
	if !keep() {
		err = explain(address, ctx.Err())
	}
	if err != nil {
		_ = tc.Close() // The first error is the one that matters.
		return nil, err
	}
	return tc, nil
}

func verifyHead(tc *tls.Conn, address, secret string) error {
	if err := sendProof(tc, roleClient, secret); err != nil {
		return explain(address, err)
	}
	switch verdict, err := readByte(tc); {
	case err != nil:
		return explain(address, err)
	case verdict != verdictAccepted:
		return ErrWrongSecret
	}
	switch right, err := readProof(tc, roleHead, secret); {
	case err != nil:
		return explain(address, err)
	case !right:
		return ErrFalseHead
	}
	return nil
}
