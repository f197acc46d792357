package serve

import (
	"net/http"
	"strings"
	"testing"
)

func TestOnlyTrustedPeersSayWhereARequestComesFrom(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		trusted, peer, hops, client string
		secure                      bool
	}{
		{"127.0.0.1", "10.0.0.1:5", "1.2.3.4", "10.0.0.1:5", false},
		{"", "127.0.0.1:5", "1.2.3.4", "127.0.0.1:5", false},
		{"10.0.0.1/8", "10.0.0.1:5", "1.2.3.4", "10.0.0.1:5", false},
		{"127.0.0.1", "127.0.0.1:5", "", "127.0.0.1:5", true},
		{"127.0.0.1", "127.0.0.1:5", "6.6.6.6, 1.2.3.4:80", "1.2.3.4:80", true},
		{"::1, 10.0.0.0/8", "[::1]:5", "6.6.6.6,[2001:db8::1], 10.1.1.1", "[2001:db8::1]:0", true},
		{"10.0.0.0/8", "10.0.0.1:5", "10.0.0.3, 10.0.0.2", "10.0.0.3:0", true},
		{"*", "10.0.0.1:5", "6.6.6.6, 1.2.3.4", "6.6.6.6:0", true},
	} {
		r := &http.Request{
			RemoteAddr: c.peer, Header: http.Header{"X-Forwarded-Proto": {"https"}, "X-Forwarded-For": {c.hops}},
		}
		if client, secure := parseTrusted(c.trusted).origin(r); client != c.client || secure != c.secure {
			t.Errorf("%+v: got %s, %v", c, client, secure)
		}
	}
}

func TestOnlyANewerPackageGetsAKey(t *testing.T) {
	t.Parallel()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "/a|b%2Fc", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.RemoteAddr = "127.0.0.1:5"
	if head, key := newHeadEncoder(Config{Controller: "earlier"}).encode(r, "", ""); key != r.RemoteAddr ||
		!strings.HasPrefix(string(head), "http\nGET\n/a|b%2Fc\n") {
		t.Errorf("got %q with the key %q", head, key)
	}
	head, key := newHeadEncoder(Config{}).encode(r, "", "")
	if _, other := newHeadEncoder(Config{}).encode(r, "", ""); key == other ||
		!strings.HasPrefix(string(head), "http "+key+"\n") {
		t.Errorf("got %q with the key %q, and %q from another proxy", head, key, other)
	}
}
