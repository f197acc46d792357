package link

import (
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/mobula-dev/mobula/head/authority"
	"github.com/mobula-dev/mobula/internal/id"
)

// Identity is what a node proves who it is with, and by what it knows the other nodes of its cluster. It may be used by any number of goroutines.
type Identity struct {
	node      id.Node
	authority *x509.Certificate
	roots     *x509.CertPool
	current   atomic.Pointer[credential]
}

// credential is a certificate, and when the next one is due.
type credential struct {
	tls   tls.Certificate
	renew time.Time
}

// NewIdentity returns the identity of a node with a certificate for its key.
func NewIdentity(node id.Node, key crypto.Signer, certificate []byte, root *x509.Certificate) (*Identity, error) {
	i := &Identity{node: node, authority: root, roots: x509.NewCertPool()}
	i.roots.AddCert(root)
	if err := i.Replace(key, certificate); err != nil {
		return nil, err
	}
	return i, nil
}

// Replace takes the next key and its certificate, for connections that are made from now on.
func (i *Identity) Replace(key crypto.Signer, certificate []byte) error {
	leaf, err := x509.ParseCertificate(certificate)
	if err != nil {
		return fmt.Errorf("read the certificate of the node: %w", err)
	}
	if named, err := authority.NodeOf(leaf); err != nil || named != i.node {
		return errors.Join(fmt.Errorf("the certificate is not for node %v", i.node), err)
	}
	now := time.Now().Round(0) // by the wall clock, as certificates are judged
	i.current.Store(&credential{
		// The authority's certificate goes along: who joins knows it by its fingerprint only.
		tls:   tls.Certificate{Certificate: [][]byte{certificate, i.authority.Raw}, PrivateKey: key, Leaf: leaf},
		renew: now.Add(leaf.NotAfter.Sub(now) / 2),
	})
	return nil
}

// Due reports whether the next certificate shall be asked for: after half the time for which this one is valid, and when the clock was set back
// to before it.
func (i *Identity) Due(now time.Time) bool {
	c := i.current.Load()
	return now.After(c.renew) || now.Before(c.tls.Leaf.NotBefore)
}

// Expires returns when the certificate ends.
func (i *Identity) Expires() time.Time { return i.current.Load().tls.Leaf.NotAfter }

// client is the configuration with which the node dials the node that has a name in its certificate.
func (i *Identity) client(name, protocol string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, RootCAs: i.roots, ServerName: name, NextProtos: []string{protocol},
		DynamicRecordSizingDisabled: true, // what is sent is read whole
		GetClientCertificate:        func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &i.current.Load().tls, nil },
	}
}

// server is the configuration with which it serves protocols. Who has no certificate gets in, to join; who has a wrong one does not.
func (i *Identity) server(protocols []string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, ClientCAs: i.roots, ClientAuth: tls.VerifyClientCertIfGiven, NextProtos: protocols,
		GetCertificate:              func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &i.current.Load().tls, nil },
		SessionTicketsDisabled:      true, // each connection proves anew who is there
		DynamicRecordSizingDisabled: true,
	}
}
