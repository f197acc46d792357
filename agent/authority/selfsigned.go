package authority

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"time"
)

// groupMargin is how long a group's certificate is valid before and after its creation. The members connect at once, so
// it only has to exceed the difference between their clocks.
const groupMargin = 24 * time.Hour

// SelfSigned returns a new certificate and its private key as PEM blocks, for mutual TLS within a group of processes.
// Every member has the key, and trusts only that certificate. No node trusts it.
func SelfSigned(now time.Time) ([]byte, error) {
	key, err := NewKey()
	if err != nil {
		return nil, fmt.Errorf("generate a key: %w", err)
	}
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: "Mobula group"},
		NotBefore: now.Add(-groupMargin), NotAfter: now.Add(groupMargin),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("create a certificate: %w", err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("encode a key: %w", err)
	}
	return append(pem.EncodeToMemory(&pem.Block{Type: certificateBlock, Bytes: certificate}),
		pem.EncodeToMemory(&pem.Block{Type: keyBlock, Bytes: private})...), nil
}
