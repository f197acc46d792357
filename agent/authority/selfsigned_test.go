package authority

import (
	"crypto/tls"
	"crypto/x509"
	"testing"
	"time"
)

func TestOnlyItsOwnGroupTrustsACertificate(t *testing.T) {
	t.Parallel()
	create := func() *x509.Certificate {
		text, err := SelfSigned(now)
		if err != nil {
			t.Fatal(err)
		}
		pair, err := tls.X509KeyPair(text, text)
		if err != nil {
			t.Fatal(err)
		}
		return pair.Leaf
	}
	own, other := create(), create()
	// The member's clock is behind that of the creator.
	options := x509.VerifyOptions{Roots: x509.NewCertPool(), CurrentTime: now.Add(-time.Hour)}
	options.Roots.AddCert(own)
	if _, err := own.Verify(options); err != nil {
		t.Errorf("the group's certificate is refused: %v", err)
	}
	if _, err := other.Verify(options); err == nil {
		t.Error("another group's certificate is accepted")
	}
}
