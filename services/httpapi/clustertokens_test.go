package httpapi

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/internal/httproute"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/internal/keystore"
)

// refresh returns when the port has read the cluster's tokens.
func (n *testNode) refresh() {
	n.t.Helper()
	n.want(200, "", "GET /api/tokens", bearer(n.access.Token))
}

func TestATokenIsValidAndRevocableOnEveryPort(t *testing.T) {
	t.Parallel()
	first := open(t)
	second := first.join(t.TempDir())
	token := first.create(httproute.Submit)
	second.want(200, token.ID+" as submit", "POST /api/things", bearer(token.Secret))
	first.control.Down.Store(true)
	second.want(200, "", "POST /api/things", bearer(token.Secret))
	second.want(503, "cannot be checked", "POST /api/things", bearer(newSecret()))
	second.want(503, "", "DELETE /api/tokens/"+token.ID, bearer(second.access.Token))
	first.control.Down.Store(false)
	tokens, _ := first.host.Tokens.(*clusterTokens)
	requests := tokens.withID(token.ID).valid
	second.revoke(token.ID)
	select {
	case <-requests.Done():
	case <-time.After(time.Minute):
		t.Error("the token's requests on the other port are not canceled")
	}
	first.want(403, "revoked", "POST /api/things", bearer(token.Secret))
}

func TestATokenInTheFileOfAnEarlierVersionBecomesValidEverywhereAndStaysRevoked(t *testing.T) {
	t.Parallel()
	old, secret := newToken(httproute.Read, "")
	old.Expires = old.Created.Add(time.Hour)
	path := filepath.Join(t.TempDir(), tokensFile)
	if err := writePrivate(path, tokenFile{Version: tokensVersion, Tokens: []storedToken{old}}, 0); err != nil {
		t.Fatal(err)
	}
	other := open(t)
	upgraded := other.join(filepath.Dir(path))
	upgraded.want(200, old.ID, "GET /api/things", bearer(secret))
	if err := upgraded.close(); err != nil {
		t.Fatal(err)
	}
	other.want(200, old.ID, "GET /api/things", bearer(secret))
	other.revoke(old.ID)
	for _, n := range []*testNode{other.join(upgraded.dir), other} {
		n.refresh()
		n.want(403, "revoked", "GET /api/things", bearer(secret))
	}
	if file, err := readTokenFile(path); err != nil || len(file.Tokens) != 0 {
		t.Errorf("a rollback would find %v, %v", file.Tokens, err)
	}
}

// Never change the sample: clusters have stored such keys.
func TestStoredTokensOfVersion2Open(t *testing.T) {
	t.Parallel()
	n := open(t)
	sample, err := os.ReadFile("testdata/token-keys-v2.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	for i, secret := range []string{"mobula_valid", "mobula_revoked"} {
		if _, err := keystore.New(n.control, keyspace.APITokens).Put(t.Context(), hashOf(secret),
			bytes.Fields(sample)[i], keystore.Absent); err != nil {
			t.Fatal(err)
		}
	}
	n.want(200, "valid as submit", "POST /api/things", bearer("mobula_valid"))
	n.want(403, "", "POST /api/things", bearer("mobula_revoked"))
}
