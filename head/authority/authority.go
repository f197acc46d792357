// Package authority vouches for the nodes of a cluster: it makes the cluster's authority, the certificates of nodes, and the token with which a
// machine joins. It does no I/O, and times are given.
//
// A certificate names its node in a URI, and in a DNS name by which whoever dials it can check that it is that node. Only nodes that run the control
// plane have the name Control besides, so that no other node can pass for it.
package authority

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net/url"
	"strings"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
)

const (
	// Control is the name of nodes that run the control plane, in their certificates.
	Control = "control.mobula.internal"
	// nodeDomain ends the name of a node in its certificate.
	nodeDomain = ".node.mobula.internal"
	// nodeScheme begins the URI of a node.
	nodeScheme = "mobula"
	// validFor is how long an authority is valid: longer than any cluster lives.
	validFor = 20 * 365 * 24 * time.Hour
	// skew is how far the clocks of two machines may be apart.
	skew = time.Hour
	// sealPrefix keeps a seal from passing for the signature of a certificate.
	sealPrefix = "mobula seal\n"
	// requestMax is the longest signing request in bytes.
	requestMax = 4 << 10
)

// Authority signs the certificates of a cluster.
type Authority struct {
	certificate *x509.Certificate
	key         crypto.Signer
}

// NewKey makes a key for a certificate.
func NewKey() (crypto.Signer, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) }

// New makes the authority of a new cluster.
func New(now time.Time) (*Authority, error) {
	key, err := NewKey()
	if err != nil {
		return nil, fmt.Errorf("make the authority of the cluster: %w", err)
	}
	template := &x509.Certificate{
		SerialNumber: serial(), Subject: pkix.Name{CommonName: "Mobula cluster"},
		NotBefore: now.Add(-skew), NotAfter: now.Add(validFor),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("make the authority of the cluster: %w", err)
	}
	certificate, err := x509.ParseCertificate(der)
	return &Authority{certificate: certificate, key: key}, err
}

// serial makes the number of a certificate.
func serial() *big.Int {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails: crypto/rand ends the process instead
	return new(big.Int).SetBytes(b[:])
}

// The blocks of an authority's file.
const certificateBlock, keyBlock = "CERTIFICATE", "PRIVATE KEY"

// Marshal writes the authority, its key too.
func (a *Authority) Marshal() ([]byte, error) {
	key, err := x509.MarshalPKCS8PrivateKey(a.key)
	if err != nil {
		return nil, fmt.Errorf("write the authority of the cluster: %w", err)
	}
	return append(pem.EncodeToMemory(&pem.Block{Type: certificateBlock, Bytes: a.certificate.Raw}), pem.EncodeToMemory(&pem.Block{Type: keyBlock, Bytes: key})...), nil
}

// Unmarshal reads what Marshal has written.
func Unmarshal(text []byte) (*Authority, error) {
	a := &Authority{}
	for {
		var block *pem.Block
		if block, text = pem.Decode(text); block == nil {
			break
		}
		switch block.Type {
		case certificateBlock:
			certificate, err := x509.ParseCertificate(block.Bytes)
			if err != nil {
				return nil, err
			}
			a.certificate = certificate
		case keyBlock:
			key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
			if err != nil {
				return nil, err
			}
			a.key, _ = key.(crypto.Signer)
		}
	}
	if a.certificate == nil || a.key == nil {
		return nil, errors.New("it has no certificate, or no key")
	}
	public, ok := a.key.Public().(interface{ Equal(crypto.PublicKey) bool })
	if !ok || !public.Equal(a.certificate.PublicKey) {
		return nil, errors.New("its key is not that of its certificate")
	}
	return a, nil
}

// Certificate returns the certificate of the authority itself.
func (a *Authority) Certificate() *x509.Certificate { return a.certificate }

// Seal signs a text, so that it can be kept where others may write.
func (a *Authority) Seal(text []byte) ([]byte, error) {
	sum := sha256.Sum256(append([]byte(sealPrefix), text...))
	return a.key.Sign(rand.Reader, sum[:], crypto.SHA256)
}

// Sealed reports whether Seal has made the seal for the text.
func (a *Authority) Sealed(text, seal []byte) bool {
	return a.certificate.CheckSignature(x509.ECDSAWithSHA256, append([]byte(sealPrefix), text...), seal) == nil
}

// Request makes a signing request for a key. What it is for is the authority's to say.
func Request(key crypto.Signer) ([]byte, error) {
	return x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
}

// Issue makes the certificate of a node for the key of a signing request. control says that the node runs the control plane.
func (a *Authority) Issue(request []byte, node id.Node, control bool, now time.Time, lifetime time.Duration) ([]byte, error) {
	if len(request) > requestMax {
		return nil, fmt.Errorf("the signing request has %d bytes, the most is %d", len(request), requestMax)
	}
	r, err := x509.ParseCertificateRequest(request)
	if err != nil {
		return nil, fmt.Errorf("read the signing request: %w", err)
	}
	if err := r.CheckSignature(); err != nil {
		return nil, fmt.Errorf("the signing request is not signed with its own key: %w", err)
	}
	template := &x509.Certificate{
		SerialNumber: serial(), Subject: pkix.Name{CommonName: "Mobula node " + node.String()},
		NotBefore: now.Add(min(0, lifetime) - skew), NotAfter: now.Add(lifetime),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		URIs: []*url.URL{{Scheme: nodeScheme, Host: "node", Path: "/" + node.String()}}, DNSNames: []string{NameOf(node)},
	}
	if control {
		template.DNSNames = append(template.DNSNames, Control)
	}
	return x509.CreateCertificate(rand.Reader, template, a.certificate, r.PublicKey, a.key)
}

// NameOf returns the DNS name of a node in its certificate.
func NameOf(node id.Node) string { return "n" + node.String() + nodeDomain }

// NodeOf returns the node that a certificate names.
func NodeOf(c *x509.Certificate) (id.Node, error) {
	for _, u := range c.URIs {
		if u.Scheme == nodeScheme && u.Host == "node" {
			return id.Parse[id.Node](strings.TrimPrefix(u.Path, "/"))
		}
	}
	return id.Node{}, errors.New("the certificate names no node")
}

// Fingerprint names the certificate of an authority.
type Fingerprint [16]byte

// FingerprintOf returns the beginning of a certificate's SHA-256: nobody finds another certificate for given 128 bits.
func FingerprintOf(c *x509.Certificate) Fingerprint {
	sum := sha256.Sum256(c.Raw)
	return Fingerprint(sum[:16])
}
