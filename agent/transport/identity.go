package transport

import (
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/mobula-dev/mobula/agent/authority"
	"github.com/mobula-dev/mobula/internal/id"
)

// Identity holds a node's certificate and the root certificate with which it verifies other nodes. It is safe for
// concurrent use.
type Identity struct {
	node      id.Node
	authority *x509.Certificate
	roots     *x509.CertPool
	user      int // The id of the only user with whom the node exchanges unencrypted bytes.
	current   atomic.Pointer[credential]
}

// credential is a certificate and the time at which to renew it.
type credential struct {
	tls   tls.Certificate
	renew time.Time
}

// NewIdentity returns the identity of a node with a certificate for its key.
func NewIdentity(node id.Node, key crypto.Signer, certificate []byte, root *x509.Certificate) (*Identity, error) {
	i := &Identity{node: node, authority: root, roots: x509.NewCertPool(), user: os.Geteuid()}
	i.roots.AddCert(root)
	if err := i.Replace(key, certificate); err != nil {
		return nil, err
	}
	return i, nil
}

// ClusterID returns the fingerprint of the cluster's authority, which identifies the cluster and is not secret.
func (i *Identity) ClusterID() []byte {
	fingerprint := authority.FingerprintOf(i.authority)
	return fingerprint[:]
}

// Replace installs a new key and certificate. Only new connections use them.
func (i *Identity) Replace(key crypto.Signer, certificate []byte) error {
	leaf, err := x509.ParseCertificate(certificate)
	if err != nil {
		return fmt.Errorf("read the certificate of the node: %w", err)
	}
	if named, err := authority.NodeOf(leaf); err != nil || named != i.node {
		return errors.Join(fmt.Errorf("the certificate is not for node %v", i.node), err)
	}
	now := time.Now().Round(0) // Certificates are checked against the wall clock.
	i.current.Store(&credential{
		// The chain includes the root certificate, because a joining node knows only its fingerprint.
		tls:   tls.Certificate{Certificate: [][]byte{certificate, i.authority.Raw}, PrivateKey: key, Leaf: leaf},
		renew: now.Add(leaf.NotAfter.Sub(now) / 2),
	})
	return nil
}

// Due reports whether the certificate should be renewed: half of its lifetime has passed, or the clock was set back to
// before its start.
func (i *Identity) Due(now time.Time) bool {
	c := i.current.Load()
	return now.After(c.renew) || now.Before(c.tls.Leaf.NotBefore)
}

// Expires returns when the certificate expires.
func (i *Identity) Expires() time.Time { return i.current.Load().tls.Leaf.NotAfter }

// client returns the TLS configuration for dialing a node whose certificate has the given name, and this node's
// protocol version.
func (i *Identity) client(name, protocol string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, RootCAs: i.roots, ServerName: name, NextProtos: []string{protocol},
		DynamicRecordSizingDisabled: true, // The receiver reads whole messages, so small records gain nothing.
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return &i.current.Load().tls, nil
		},
		VerifyConnection: func(s tls.ConnectionState) error {
			if e := i.versionError(s.PeerCertificates[0]); e != nil {
				return e // A nil *VersionError would be an error that is not nil.
			}
			return nil
		},
	}
}

// server returns the TLS configuration for serving protocols. A client without a certificate is admitted so that it can
// join. A client with an invalid certificate is rejected.
func (i *Identity) server(protocols []string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		ClientCAs:  i.roots,
		ClientAuth: tls.VerifyClientCertIfGiven,
		NextProtos: protocols,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			return &i.current.Load().tls, nil
		},
		SessionTicketsDisabled:      true, // Every connection must authenticate again.
		DynamicRecordSizingDisabled: true,
	}
}
