package httpapi

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coder/websocket"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/internal/dashboardconfig"
	"github.com/mobula-dev/mobula/internal/httproute"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/internal/keystore"
	"github.com/mobula-dev/mobula/services/dashboard"
	"github.com/mobula-dev/mobula/tests/framework/directcontrol"
	"github.com/mobula-dev/mobula/tests/framework/leakcheck"
)

func TestMain(m *testing.M) { leakcheck.Main(m) }

const clusterSecret = "the-secret-of-the-whole-cluster"

// testNode is a port with a node behind it that answers every RPC with nothing.
type testNode struct {
	grpc.ClientConnInterface
	t          *testing.T
	dir        string
	access     httproute.Access
	host       httproute.Host
	close      func() error
	control    *directcontrol.Client
	leaderless atomic.Bool

	mu  sync.Mutex
	log bytes.Buffer
}

func (n *testNode) Invoke(_ context.Context, method string, _, _ any, _ ...grpc.CallOption) error {
	if n.leaderless.Load() && strings.HasSuffix(method, "/ListNodes") {
		return status.Error(codes.Unavailable, "shard 0 has no leader")
	}
	return nil
}

func (n *testNode) Write(p []byte) (int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.log.Write(p)
}

func (n *testNode) logged() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.log.String()
}

// Routes has a route for each role, which names the caller, and a WebSocket that stays open as long as its request may.
func (*testNode) Routes() []httproute.Route {
	name := func(w http.ResponseWriter, r *http.Request) {
		c := httproute.CallerOf(r.Context())
		_, _ = fmt.Fprintf(w, "%s as %s [%s]", c.TokenID, c.Role, r.PathValue("id"))
	}
	return []httproute.Route{
		{Pattern: "GET /api/things", Role: httproute.Read, Handler: name},
		{Pattern: "GET /api/things/{id}", Role: httproute.Read, Handler: name},
		{Pattern: "POST /api/things", Role: httproute.Submit, Handler: name},
		{Pattern: "DELETE /api/things", Role: httproute.Write, Handler: name},
		{Pattern: "GET /api/socket", Role: httproute.Submit, Handler: func(w http.ResponseWriter, r *http.Request) {
			if c, err := websocket.Accept(w, r, &websocket.AcceptOptions{InsecureSkipVerify: true}); err == nil {
				<-r.Context().Done()
				_ = c.CloseNow()
			}
		}},
	}
}

func (*testNode) Close() error { return nil }

func tryOpen(t *testing.T, dir string, cfg Config, settings dashboardconfig.Settings) (*testNode, error) {
	t.Helper()
	return tryJoin(t, directcontrol.New(t), dir, cfg, settings)
}

// join opens a port in the cluster of n.
func (n *testNode) join(dir string) *testNode {
	n.t.Helper()
	other, err := tryJoin(n.t, n.control, dir, Config{}, dashboardconfig.Settings{Serve: true})
	if err != nil {
		n.t.Fatal(err)
	}
	return other
}

func tryJoin(
	t *testing.T, control *directcontrol.Client, dir string, cfg Config, settings dashboardconfig.Settings,
) (*testNode, error) {
	t.Helper()
	n := &testNode{t: t, dir: dir, control: control}
	service := func(host httproute.Host) (httproute.Service, error) {
		n.host = host
		return n, nil
	}
	node := dashboardconfig.Node{
		Dir: dir, Conn: n, Control: control, Version: "1.2.3", Logger: slog.New(slog.NewTextHandler(n, nil)),
	}
	closer, err := cfg.Opener(dashboard.OpenBehind, []httproute.Open{service})(settings, node)
	if err != nil {
		return nil, err
	}
	n.close = sync.OnceValue(closer.Close)
	t.Cleanup(func() {
		if err := n.close(); err != nil {
			t.Error(err)
		}
		if _, err := httproute.ReadAccess(dir); !errors.Is(err, httproute.ErrNotServed) {
			t.Errorf("after Close: %v", err)
		}
	})
	if settings.Serve {
		n.access, err = httproute.ReadAccess(dir)
	}
	return n, err
}

func openIn(t *testing.T, dir string, cfg Config) *testNode {
	t.Helper()
	n, err := tryOpen(t, dir, cfg, dashboardconfig.Settings{Serve: true})
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func open(t *testing.T) *testNode {
	t.Helper()
	return openIn(t, t.TempDir(), Config{ClusterToken: clusterSecret})
}

// want sends "METHOD path [body]" with headers of the form "Name: value", and checks the status and a part of the
// answer.
func (n *testNode) want(code int, says, request string, headers ...string) http.Header {
	n.t.Helper()
	words := append(strings.SplitN(request, " ", 3), "")
	r, err := http.NewRequestWithContext(n.t.Context(), words[0], n.access.URL+words[1], strings.NewReader(words[2]))
	if err != nil {
		n.t.Fatal(err)
	}
	for _, h := range append([]string{"Content-Type: application/json"}, headers...) {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Set(name, value)
	}
	r.Host, r.Close = r.Header.Get("Host"), true
	response, err := n.access.Client().Transport.RoundTrip(r) // It follows no redirect.
	if err != nil {
		n.t.Fatal(err)
	}
	body, err := io.ReadAll(response.Body)
	if err := errors.Join(err, response.Body.Close()); err != nil {
		n.t.Fatal(err)
	}
	if response.StatusCode != code || !strings.Contains(string(body), says) {
		n.t.Errorf("%.60s %q: got %d %.300q; want %d and %q", request, headers, response.StatusCode, body, code, says)
	}
	return response.Header
}

func (n *testNode) create(role httproute.Role) CreatedToken {
	n.t.Helper()
	created, err := TokenClient(n.access).Create(n.t.Context(),
		TokenRequest{Role: role, LifetimeSeconds: 3600, Note: "a test"})
	if err != nil {
		n.t.Fatal(err)
	}
	return created
}

func (n *testNode) revoke(id string) {
	n.t.Helper()
	if err := TokenClient(n.access).Revoke(n.t.Context(), id); err != nil {
		n.t.Fatal(err)
	}
}

func bearer(secret string) string { return "Authorization: Bearer " + secret }

// cookieIn returns the header with which a client sends back the cookie that it was given.
func cookieIn(h http.Header) string {
	cookie, _, _ := strings.Cut(h.Get("Set-Cookie"), ";")
	return "Cookie: " + cookie
}

func TestTheTokenTravelsAsInRay(t *testing.T) {
	t.Parallel()
	n := open(t)
	for _, form := range []string{
		"Authorization: Bearer ", "X-Ray-Authorization: bearer ", "Cookie: ray-authentication-token=",
	} {
		n.want(200, "cluster as write", "POST /api/things", form+clusterSecret)
		n.want(403, "does not belong", "POST /api/things", form+"wrong")
	}
	n.want(401, "RAY_AUTH_TOKEN", "GET /api/things")
	n.want(401, "", "GET /api/version")
	n.want(403, "", "GET /api/things", "Authorization: Bearer ")
	n.want(403, "", "GET /api/things", "Authorization: "+clusterSecret)
	n.want(200, "cluster", "GET /api/things", bearer("of a proxy"), "X-Ray-Authorization: Bearer "+clusterSecret)
	n.want(200, `"version":"4"`, "GET /api/ray/version", bearer(clusterSecret))
	n.want(200, `"token"`, "GET /api/authentication_mode")

	n.want(401, "", "POST /api/authenticate")
	n.want(403, "", "POST /api/authenticate", bearer("wrong"))
	cookie := cookieIn(n.want(200, "authenticated", "POST /api/authenticate", bearer(clusterSecret)))
	if strings.Contains(cookie, clusterSecret) {
		t.Errorf("the cookie has the cluster's secret: %s", cookie)
	}
	n.want(200, "cluster as write", "DELETE /api/things", cookie)
	n.want(401, "", "POST /api/authenticate", cookie)
	n.want(403, "", "GET /api/things", strings.Replace(cookie, "=cluster.", "=node.", 1))
}

func TestANodeWithoutRaysTokenAcceptsNoEmptyOne(t *testing.T) {
	t.Parallel()
	n := openIn(t, t.TempDir(), Config{})
	n.want(403, "", "GET /api/things", "Authorization: Bearer ")
	n.want(403, "", "GET /api/things", "Cookie: ray-authentication-token=")
	n.want(200, "node as write", "GET /api/things", bearer(n.access.Token))
}

func TestARoleLimitsItsToken(t *testing.T) {
	t.Parallel()
	n := open(t)
	pages, err := dashboard.ReadAccess(n.dir)
	if err != nil {
		t.Fatal(err)
	}
	_, issued, err := n.host.Tokens.Issue(httproute.Submit, "a submission")
	if err != nil {
		t.Fatal(err)
	}
	requests := []string{
		"GET /api/things", "POST /api/rpc/ListJobs {}", "POST /api/things", "DELETE /api/things",
		"POST /api/rpc/Drain {}", "GET /api/tokens",
	}
	for secret, codes := range map[string][]int{
		n.create(httproute.Read).Secret:   {200, 200, 403, 403, 403, 403},
		n.create(httproute.Submit).Secret: {200, 200, 200, 403, 403, 403},
		issued:                            {200, 200, 200, 403, 403, 403},
		clusterSecret:                     {200, 200, 200, 200, 200, 200},
		pages.ReadToken:                   {200, 200, 403, 403, 403, 403},
		pages.Token:                       {200, 200, 403, 403, 200, 403}, // It cannot run code.
	} {
		for i, request := range requests {
			n.want(codes[i], "", request, bearer(secret))
		}
	}
}

func TestALoginToThePagesRunsNoCodeAndLastsAsLongAsItsToken(t *testing.T) {
	t.Parallel()
	n := open(t)
	cookie := cookieIn(n.want(200, `"role":"write"`, `POST /api/login {"code":"`+clusterSecret+`"}`))
	n.want(200, "", "POST /api/rpc/Drain {}", cookie)
	n.want(200, "cluster as read", "GET /api/things", cookie)
	n.want(403, "", "POST /api/things", cookie)
	n.want(403, "", "POST /api/things", strings.Replace(cookie, ".pages.", ".all.", 1))
	if cleared := n.want(200, "", "POST /api/logout {}", cookie).Get("Set-Cookie"); !strings.HasPrefix(cleared,
		cookieName+"=;") {
		t.Errorf("a logout sets %q", cleared)
	}

	token := n.create(httproute.Submit)
	cookie = cookieIn(n.want(200, `"role":"read"`, `POST /api/login {"code":"`+token.Secret+`"}`))
	n.want(200, "", "GET /api/session", cookie)
	n.revoke(token.ID)
	n.want(401, "", "GET /api/session", cookie)
	n.want(401, "", `POST /api/login {"code":"`+token.Secret+`"}`)
	n.want(400, "", `POST /api/login {"code":`)
}

func TestTokensAndTheirRevocationSurviveARestart(t *testing.T) {
	t.Parallel()
	n := open(t)
	kept, revoked := n.create(httproute.Read), n.create(httproute.Submit)
	n.revoke(revoked.ID)
	n.want(403, "revoked", "GET /api/things", bearer(revoked.Secret))
	path := filepath.Join(n.dir, httproute.AccessFile)
	text, err := os.ReadFile(path)
	keys, errKeys := keystore.New(n.control, keyspace.APITokens).List(t.Context())
	if errKeys != nil || len(keys) != 1 {
		t.Fatalf("the keys are %v, %v", keys, errKeys)
	}
	text = fmt.Append(text, keys[0])
	if info, _ := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 ||
		bytes.Contains(text, []byte(kept.Secret)) || bytes.Contains(text, []byte(clusterSecret)) {
		t.Errorf("%v, %v, %s", err, info, text)
	}
	if err := n.close(); err != nil {
		t.Fatal(err)
	}
	again := n.join(n.dir)
	again.want(200, kept.ID+" as read", "GET /api/things", bearer(kept.Secret))
	for _, secret := range []string{revoked.Secret, n.access.Token, clusterSecret} {
		again.want(403, "", "GET /api/things", bearer(secret))
	}
}

func TestStoredTokensOfVersion1Open(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	sample, err := os.ReadFile("testdata/tokens-v1.json")
	if err := errors.Join(err, os.WriteFile(filepath.Join(dir, tokensFile), sample, 0o600)); err != nil {
		t.Fatal(err)
	}
	n := openIn(t, dir, Config{})
	n.want(200, "k3vq7zr2mabc as submit", "POST /api/things", bearer("sample-valid"))
	n.want(403, "expired at 2020-01-02", "GET /api/things", bearer("sample-expired"))
	n.want(401, "", `POST /api/login {"code":"sample-expired"}`)
	if tokens, err := TokenClient(n.access).List(t.Context()); err != nil || len(tokens) != 2 {
		t.Errorf("want the valid token and that of the node, got %v, %v", tokens, err)
	}
}

func TestBadRequestsForTokensAreRefused(t *testing.T) {
	t.Parallel()
	n := open(t)
	for body, says := range map[string]string{
		`{"role":`:                              "JSON",
		`{} {}`:                                 "JSON",
		`{"colour":1}`:                          "unknown field",
		`{"role":"root"}`:                       "role",
		`{"role":"write","lifetime_seconds":1}`: "read or submit",
		`{"role":"read"}`:                       "lifetime",
		`{"role":"read","lifetime_seconds":1e30}`:            "lifetime",
		`{"role":"read","lifetime_seconds":1,"note":"a\nb"}`: "one line",
	} {
		n.want(400, says, "POST /api/tokens "+body, bearer(clusterSecret))
	}
	n.want(413, "", "POST /api/tokens "+strings.Repeat(" ", tokenRequestBytesMax+1), bearer(clusterSecret))
	n.want(404, "no such token", "DELETE /api/tokens/a%2Fb", bearer(clusterSecret))
	n.want(409, "cannot be revoked", "DELETE /api/tokens/cluster", bearer(clusterSecret))
}

func TestEachWriteIsLoggedWithItsTokensID(t *testing.T) {
	t.Parallel()
	n := open(t)
	token := n.create(httproute.Submit)
	pages, _ := dashboard.ReadAccess(n.dir)
	n.want(200, "", "GET /api/things/read", bearer(token.Secret))
	n.want(200, "", "POST /api/things", bearer(token.Secret))
	n.want(200, "", "POST /api/rpc/Drain {}", bearer(clusterSecret))
	n.want(200, "", "POST /api/rpc/Stop {}", bearer(pages.Token))
	n.want(200, "", "POST /api/rpc/ListJobs {}", bearer(pages.Token))
	var got []string
	for _, m := range regexp.MustCompile(
		`msg="HTTP write" token=(\S+) request="([^"]+)" from=\S+ status=200`,
	).FindAllStringSubmatch(n.logged(), -1) {
		got = append(got, m[1]+" "+m[2])
	}
	want := "node POST /api/tokens, " + token.ID +
		" POST /api/things, cluster POST /api/rpc/Drain, dashboard POST /api/rpc/Stop"
	if log := n.logged(); strings.Join(got, ", ") != want || strings.Contains(log, token.Secret) ||
		strings.Contains(log, clusterSecret) {
		t.Errorf("got %q, want %q and no secret, in:\n%s", got, want, log)
	}
}

func TestOtherSitesAndBrowsersAreKeptOut(t *testing.T) {
	t.Parallel()
	n := open(t)
	header, cookie := bearer(clusterSecret), "Cookie: ray-authentication-token="+clusterSecret
	for _, browser := range []string{
		"Origin: " + n.access.URL, "Sec-Fetch-Site: same-origin", "User-Agent: Mozilla/5.0",
	} {
		n.want(405, "browsers", "POST /api/things", header, browser)
		n.want(405, "browsers", "GET /api/socket", cookie, browser)
		n.want(200, "", "GET /api/things", cookie, browser)
	}
	n.want(403, "other sites", "GET /api/things", cookie, "Origin: http://other.example")
	n.want(403, "--dashboard-allow-host", "GET /api/things", cookie, "Host: other.example")
	n.want(200, "", "GET /api/things", header, "Host: head-svc.example")
	n.want(200, "success", "GET /api/gcs_healthz", "Host: head-svc.example")
}

func TestDisabledAuthenticationWarnsAndStillChecksTheHost(t *testing.T) {
	t.Parallel()
	n := openIn(t, t.TempDir(), Config{Disabled: true})
	n.want(200, "anonymous as write", "DELETE /api/things")
	n.want(200, "anonymous", "DELETE /api/things", bearer("of another cluster"))
	n.want(200, `"role":"write"`, "GET /api/session")
	n.want(200, `"disabled"`, "GET /api/authentication_mode")
	n.want(200, "Authentication is off", "GET /")
	n.want(403, "", "POST /api/things", "Host: other.example", bearer("any"))
	n.want(403, "", "POST /api/rpc/Drain {}", "Host: other.example")
	n.want(405, "", "POST /api/things", "Origin: http://other.example")
	n.want(403, "only the node's user", `POST /api/tokens {"role":"read","lifetime_seconds":1}`)
	if !strings.Contains(n.logged(), "level=WARN msg=\""+DisabledWarning) {
		t.Errorf("no warning in:\n%s", n.logged())
	}
}

func TestARequestIsNeverRedirected(t *testing.T) {
	t.Parallel()
	n := open(t)
	for path, says := range map[string]string{
		"/api/things/":                        "[]",
		"/prefix/api/things/a":                "[a]",
		"/api/things/a%2Fb/":                  "[a/b]",
		"/api/ray/api/things/a":               "[a]",
		"/api/api/things/api/":                "[api]",
		"/x/api/y/api/things/%2Fapi%2Fthings": "[/api/things]",
	} {
		n.want(200, says, "GET "+path, bearer(clusterSecret))
	}
	n.want(404, "", "PUT /api/things", bearer(clusterSecret))
}

func TestAWebSocketClosesWithItsTokenAndWithTheNode(t *testing.T) {
	t.Parallel()
	n := open(t)
	token := n.create(httproute.Submit)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, c := range []struct {
		secret string
		close  func()
	}{{token.Secret, func() { n.revoke(token.ID) }}, {clusterSecret, func() { _ = n.close() }}} {
		options := &websocket.DialOptions{
			HTTPClient: n.access.Client(), HTTPHeader: http.Header{"Authorization": {"Bearer " + c.secret}},
		}
		//nolint:bodyclose // The socket owns it.
		socket, _, err := websocket.Dial(ctx, n.access.URL+"/api/socket", options)
		if err != nil {
			t.Fatal(err)
		}
		c.close()
		if _, _, err := socket.Read(ctx); err == nil || ctx.Err() != nil {
			t.Errorf("the socket stays open: %v", err)
		}
		_ = socket.CloseNow()
	}
}

func writeCertificate(t *testing.T) Config {
	t.Helper()
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{NotAfter: time.Now().Add(time.Hour), DNSNames: []string{"head.example"}}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	key, _ := x509.MarshalPKCS8PrivateKey(private)
	path := filepath.Join(t.TempDir(), "both.pem")
	text := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	if err := errors.Join(err, os.WriteFile(path, text, 0o600)); err != nil {
		t.Fatal(err)
	}
	return Config{CertFile: path, KeyFile: path}
}

func TestWithACertificateThePortServesOnlyHTTPS(t *testing.T) {
	t.Parallel()
	n := openIn(t, t.TempDir(), writeCertificate(t))
	if cookie := n.want(200, "", "POST /api/authenticate",
		bearer(n.access.Token)).Get("Set-Cookie"); !strings.Contains(cookie, "Secure") {
		t.Errorf("the cookie is %q", cookie)
	}
	if pages, _ := dashboard.ReadAccess(n.dir); !strings.HasPrefix(pages.URL, "https://") {
		t.Errorf("the dashboard is at %q", pages.URL)
	}
	other := n.access
	other.Certificate = []byte("another certificate")
	if _, err := TokenClient(other).List(t.Context()); err == nil || !strings.Contains(err.Error(), "certificate") {
		t.Errorf("a client that expects another certificate got %v", err)
	}
	other = n.access
	other.URL = strings.Replace(other.URL, "https", "http", 1)
	if _, err := TokenClient(other).List(t.Context()); err == nil {
		t.Error("the port serves plain HTTP")
	}
	missing := filepath.Join(t.TempDir(), "missing.pem")
	if _, err := tryOpen(t, t.TempDir(), Config{CertFile: missing, KeyFile: missing},
		dashboardconfig.Settings{Serve: true}); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("with a missing certificate: %v", err)
	}
}

func TestATakenPortIsAnErrorUnlessItIsTheHealthPort(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = taken.Close() })
	at, _ := taken.Addr().(*net.TCPAddr)
	if _, err := tryOpen(t, t.TempDir(), Config{FixedPort: true},
		dashboardconfig.Settings{Serve: true, Port: at.Port}); err == nil ||
		!strings.Contains(err.Error(), at.String()) {
		t.Errorf("got %v", err)
	}
	if n, err := tryOpen(t, t.TempDir(), Config{}, dashboardconfig.Settings{HealthAddress: at.String()}); err != nil ||
		!strings.Contains(n.logged(), "the health port is off") {
		t.Errorf("got %v", err)
	}
}

func TestTheHealthPortNeedsNoDashboardAndNoToken(t *testing.T) {
	t.Parallel()
	n, err := tryOpen(t, t.TempDir(), Config{ClusterToken: clusterSecret},
		dashboardconfig.Settings{HealthAddress: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	n.access.URL = "http://" + regexp.MustCompile(`address=(\S+)`).FindStringSubmatch(n.logged())[1]
	n.want(200, "success", "GET /api/gcs_healthz")
	n.leaderless.Store(true)
	n.want(503, "unhealthy", "GET /api/gcs_healthz")
	n.want(200, "success", "GET /api/healthz")
	n.want(200, "success", "GET /api/local_raylet_healthz")
	n.want(404, "", "GET /api/things", bearer(clusterSecret))
}
