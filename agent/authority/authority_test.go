package authority

import (
	"bytes"
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
)

var now = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

func newAuthority(t *testing.T) *Authority {
	t.Helper()
	a, err := New(now)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// issue makes a certificate for a new key.
func issue(t *testing.T, a *Authority, node id.Node, control bool, lifetime time.Duration) *x509.Certificate {
	t.Helper()
	key, err := NewKey()
	if err != nil {
		t.Fatal(err)
	}
	request, err := Request(key)
	if err != nil {
		t.Fatal(err)
	}
	der, err := a.Issue(request, node, control, 2, now, lifetime)
	if err != nil {
		t.Fatal(err)
	}
	c, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func verify(a *Authority, c *x509.Certificate, name string, at time.Time) error {
	roots := x509.NewCertPool()
	roots.AddCert(a.Certificate())
	_, err := c.Verify(x509.VerifyOptions{
		Roots: roots, DNSName: name, CurrentTime: at, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
	return err
}

func TestCertificateIsForItsNodeItsClusterAndItsTime(t *testing.T) {
	t.Parallel()
	a, other, node := newAuthority(t), newAuthority(t), id.Node{1, 2}
	c := issue(t, a, node, false, time.Hour)
	if got, err := NodeOf(c); err != nil || got != node {
		t.Errorf("it names %v, %v", got, err)
	}
	for _, bad := range []struct {
		what string
		err  error
	}{
		{"another node", verify(a, c, NameOf(id.Node{1, 3}), now)},
		{"the control plane", verify(a, c, Control, now)},
		{"another cluster", verify(other, c, NameOf(node), now)},
		{"too late", verify(a, c, NameOf(node), now.Add(2*time.Hour))},
		{"too early", verify(a, c, NameOf(node), now.Add(-2*time.Hour))},
		{"expired from the start", verify(a, issue(t, a, node, false, -time.Second), NameOf(node), now)},
	} {
		if bad.err == nil {
			t.Errorf("it is taken for %s", bad.what)
		}
	}
	if err := verify(a, c, NameOf(node), now.Add(-time.Minute)); err != nil { // clocks differ
		t.Error(err)
	}
	if err := verify(a, issue(t, a, node, true, time.Hour), Control, now); err != nil {
		t.Error(err)
	}
	if _, err := NodeOf(a.Certificate()); err == nil {
		t.Error("the authority is taken for a node")
	}
}

func TestRequestsThatAreNoneAreRefused(t *testing.T) {
	t.Parallel()
	a := newAuthority(t)
	for _, request := range [][]byte{nil, []byte("garbage"), make([]byte, requestMax+1)} {
		if _, err := a.Issue(request, id.Node{1}, false, 2, now, time.Hour); err == nil {
			t.Errorf("%d bytes are signed", len(request))
		}
	}
}

func TestAuthorityIsTheSameAfterItWasStored(t *testing.T) {
	t.Parallel()
	a := newAuthority(t)
	text, err := a.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	b, err := Unmarshal(text)
	if err != nil {
		t.Fatal(err)
	}
	if err := verify(a, issue(t, b, id.Node{1}, false, time.Hour), NameOf(id.Node{1}), now); err != nil {
		t.Error(err)
	}
	other, err := newAuthority(t).Marshal()
	if err != nil {
		t.Fatal(err)
	}
	half := bytes.Index(text, []byte("-----BEGIN PRIVATE"))
	for _, bad := range [][]byte{
		nil, []byte("garbage"), text[:half], text[half:], append(bytes.Clone(text[:half]), other[half:]...),
	} {
		if _, err := Unmarshal(bad); err == nil {
			t.Errorf("%.40q… is an authority", bad)
		}
	}
}

func TestTokenIsOneWord(t *testing.T) {
	t.Parallel()
	want := Token{Secret: NewSecret(), Authority: FingerprintOf(newAuthority(t).Certificate())}
	text := want.String()
	if strings.Trim(text, "abcdefghijklmnopqrstuvwxyz234567") != "" {
		t.Errorf("the token is %q", text)
	}
	for _, as := range []string{text, " " + text + "\n", strings.ToUpper(text)} {
		if got, err := ParseToken(as); err != nil || got != want {
			t.Errorf("%q: %v, %v", as, got, err)
		}
	}
	for _, bad := range []string{"", "token", text[1:], text + "a", strings.Replace(text, text[:1], "0", 1)} {
		if _, err := ParseToken(bad); err == nil {
			t.Errorf("%q is a token", bad)
		}
	}
}

func FuzzParseToken(f *testing.F) {
	f.Add(Token{}.String())
	f.Add("")
	f.Fuzz(func(t *testing.T, text string) {
		if token, err := ParseToken(text); err == nil {
			if again, err := ParseToken(token.String()); err != nil || again != token {
				t.Errorf("%q is read as %v, which is written as %q", text, token, token)
			}
		}
	})
}
