// Package authority is the certificate authority of a cluster. It creates the root certificate, the certificates of
// nodes, and join tokens. It does no I/O, and callers pass in the time.
//
// A certificate names its node in a URI, and in a DNS name that a client verifies when it dials the node. Only servers
// also have the name Control, so a member cannot impersonate the control plane. A second URI has the version of the
// node's protocol between nodes.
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
	"strconv"
	"strings"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
)

const (
	// Control is the DNS name that the certificates of all servers have.
	Control = "control.mobula.internal"
	// nodeDomain is the suffix of a node's DNS name.
	nodeDomain = ".node.mobula.internal"
	// nodeScheme is the scheme of a node's URI.
	nodeScheme = "mobula"
	// validFor is how long a root certificate is valid. It is longer than any cluster runs.
	validFor = 20 * 365 * 24 * time.Hour
	// skew is the tolerated difference between the clocks of two machines.
	skew = time.Hour // limits.md: clockSkew
	// sealPrefix prevents a signature made by Sign from being used as the signature of a certificate.
	sealPrefix = "mobula seal\n"
	// requestMax is the maximum size of a signing request in bytes.
	requestMax = 4 << 10
)

// Authority signs the certificates of a cluster.
type Authority struct {
	certificate *x509.Certificate
	key         crypto.Signer
}

// NewKey generates a key for a certificate.
func NewKey() (crypto.Signer, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) }

// New creates the certificate authority of a new cluster.
func New(now time.Time) (*Authority, error) {
	key, err := NewKey()
	if err != nil {
		return nil, fmt.Errorf("create the cluster's certificate authority: %w", err)
	}
	template := &x509.Certificate{
		SerialNumber: serial(), Subject: pkix.Name{CommonName: "Mobula cluster"},
		NotBefore: now.Add(-skew), NotAfter: now.Add(validFor),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("create the cluster's certificate authority: %w", err)
	}
	certificate, err := x509.ParseCertificate(der)
	return &Authority{certificate: certificate, key: key}, err
}

// serial returns a random serial number for a certificate.
func serial() *big.Int {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails: crypto/rand ends the process instead
	return new(big.Int).SetBytes(b[:])
}

// The PEM block types in the file of an authority.
const certificateBlock, keyBlock = "CERTIFICATE", "PRIVATE KEY"

// Marshal encodes the authority, including its private key.
func (a *Authority) Marshal() ([]byte, error) {
	key, err := x509.MarshalPKCS8PrivateKey(a.key)
	if err != nil {
		return nil, fmt.Errorf("encode the cluster's certificate authority: %w", err)
	}
	return append(pem.EncodeToMemory(&pem.Block{Type: certificateBlock, Bytes: a.certificate.Raw}),
		pem.EncodeToMemory(&pem.Block{Type: keyBlock, Bytes: key})...), nil
}

// Unmarshal decodes the output of Marshal.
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
		return nil, errors.New("the certificate or the key is missing")
	}
	public, ok := a.key.Public().(interface{ Equal(crypto.PublicKey) bool })
	if !ok || !public.Equal(a.certificate.PublicKey) {
		return nil, errors.New("the key does not match the certificate")
	}
	return a, nil
}

// Certificate returns the root certificate.
func (a *Authority) Certificate() *x509.Certificate { return a.certificate }

// Sign signs a text, so that it can be stored where others can write.
func (a *Authority) Sign(text []byte) ([]byte, error) {
	sum := sha256.Sum256(append([]byte(sealPrefix), text...))
	return a.key.Sign(rand.Reader, sum[:], crypto.SHA256)
}

// Verify reports whether seal is a signature that Sign made for the text.
func (a *Authority) Verify(text, seal []byte) bool {
	return a.certificate.CheckSignature(x509.ECDSAWithSHA256, append([]byte(sealPrefix), text...), seal) == nil
}

// Request creates a signing request for a key. The request has no names, because the authority chooses them.
func Request(key crypto.Signer) ([]byte, error) {
	return x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
}

// Issue creates a node's certificate for the key in a signing request. control says that the node is a server, and
// protocol is the version of its protocol between nodes.
func (a *Authority) Issue(
	request []byte, node id.Node, control bool, protocol int, now time.Time, lifetime time.Duration,
) ([]byte, error) {
	if len(request) > requestMax {
		return nil, fmt.Errorf("the signing request has %d bytes, but the limit is %d", len(request), requestMax)
	}
	r, err := x509.ParseCertificateRequest(request)
	if err != nil {
		return nil, fmt.Errorf("read the signing request: %w", err)
	}
	if err := r.CheckSignature(); err != nil {
		return nil, fmt.Errorf("the signing request is not signed with its own key: %w", err)
	}
	template := &x509.Certificate{
		SerialNumber: serial(),
		Subject:      pkix.Name{CommonName: "Mobula node " + node.String()},
		NotBefore:    now.Add(min(0, lifetime) - skew),
		NotAfter:     now.Add(lifetime),
		KeyUsage:     x509.KeyUsageDigitalSignature,
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		DNSNames:     []string{NameOf(node)},
		URIs: []*url.URL{
			{Scheme: nodeScheme, Host: "node", Path: "/" + node.String()}, {
				Scheme: nodeScheme, Host: "protocol", Path: "/" + strconv.Itoa(protocol),
			},
		},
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

// ProtocolOf returns the version of the protocol between nodes that a certificate names. The certificates of version 1
// name none.
func ProtocolOf(c *x509.Certificate) int {
	for _, u := range c.URIs {
		if u.Scheme == nodeScheme && u.Host == "protocol" {
			version, _ := strconv.Atoi(strings.TrimPrefix(u.Path, "/")) // A malformed version is 0, which no node has.
			return version
		}
	}
	return 1
}

// Fingerprint identifies a root certificate.
type Fingerprint [16]byte

// FingerprintOf returns the first 128 bits of a certificate's SHA-256 hash, which is enough to resist second preimages.
func FingerprintOf(c *x509.Certificate) Fingerprint {
	sum := sha256.Sum256(c.Raw)
	return Fingerprint(sum[:16])
}
