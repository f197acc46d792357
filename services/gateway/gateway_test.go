package gateway

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/httproute"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/services/gateway/internal/link"
	"github.com/mobula-dev/mobula/services/gateway/relay"
	"github.com/mobula-dev/mobula/services/httpapi"
	"github.com/mobula-dev/mobula/tests/framework/cutproxy"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// These tests cover who may open and resume a session, and what closes it.

const (
	denied      = mobulav1.ErrorKind_ERROR_KIND_PERMISSION_DENIED
	unavailable = mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE
	nodeLost    = mobulav1.ErrorKind_ERROR_KIND_NODE_LOST
	invalid     = mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT
)

func TestADriverNeedsATokenThatMaySubmit(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{})
	expired := c.createToken(httproute.Submit, time.Millisecond)
	wait.Until(t, "the token has expired", func() bool { return time.Now().After(expired.Expires) })
	cfg := c.config()
	cfg.Token = expired.Secret
	wantRefusal(t, cfg, denied, "expired") // The next token that is created may delete this one.
	for token, says := range map[string]string{
		"":        "no token",
		"a guess": "does not belong",
		c.createToken(httproute.Read, time.Hour).Secret: "needs the role submit",
	} {
		cfg.Token = token
		wantRefusal(t, cfg, denied, says)
	}
	good := c.createToken(httproute.Submit, time.Hour)
	cfg.Token = good.Secret
	openSession(t, cfg)
	c.awaitLog(`"HTTP write" token=` + good.ID + ` request="GET /api/drivers/`)
	c.awaitLog("a remote driver has started a job")
}

func TestARevokedTokenClosesItsSession(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{})
	id, secret, err := c.tokens.Issue(httproute.Submit, "")
	check(t, err)
	cfg := c.config()
	cfg.Token = secret
	d := openSession(t, cfg)
	c.tokens.Release(id)
	d.wantGoodbye(denied, "revoked")
	c.awaitNoSessions()
}

// dial connects as a relay does, and returns the status and the text of a refusal.
func (c *cluster) dial(token, query string) (*websocket.Conn, string) {
	c.t.Helper()
	//nolint:bodyclose // Dial closes it.
	ws, answer, err := websocket.Dial(c.t.Context(), c.access.URL+httproute.DriversPath+query, &websocket.DialOptions{
		HTTPClient: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}},
		HTTPHeader: http.Header{"Authorization": {"Bearer " + token}},
	})
	if err != nil {
		return nil, fmt.Sprintf("%d %s", answer.StatusCode, must(io.ReadAll(answer.Body)))
	}
	c.t.Cleanup(func() { _ = ws.CloseNow() })
	return ws, ""
}

const firstAttempt = "0123456789abcdef?version=1&attempt=1"

func TestOnlyItsOwnTokenResumesASession(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{gateway: Config{SessionsMax: 1}})
	own := c.createToken(httproute.Submit, time.Hour).Secret
	first, _ := c.dial(own, "0123456789abcdef?version=1&attempt=2")
	_, _, err := first.Read(t.Context())
	check(t, err)
	for query, want := range map[string]string{
		"0123456789abcdef?version=1&attempt=3&resume=1": "403 Forbidden: the session was opened with another token",
		"0123456789abcdef?version=1&attempt=3":          "403 Forbidden: the session was opened with another token",
		"anotherSessionID?version=1&attempt=2&resume=1": "410 the gateway does not know",
		"anotherSessionID?version=1&attempt=1":          "429 The node has 1 remote drivers",
		"anotherSessionID?version=2&attempt=1":          "400 The client speaks version",
		"anotherSessionID?version=1":                    "400 The request needs",
		"a%2Fb0123456789abcdef?version=1&attempt=1":     "400 The request needs",
	} {
		if _, got := c.dial(clusterToken, query); !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %q, want %q", query, got, want)
		}
	}
	wantRefusal(t, c.config(), unavailable, "its limit")
	delayed, _ := c.dial(own, firstAttempt)
	if _, _, err := delayed.Read(t.Context()); err == nil {
		t.Error("an earlier attempt has replaced a later one")
	}
	// The first connection still works: the gateway answers a malformed message by closing the session.
	check(t, first.Write(t.Context(), websocket.MessageBinary, []byte{1}))
	c.awaitNoSessions()
	if _, got := c.dial(own, "0123456789abcdef?version=1&attempt=3&resume=1"); !strings.Contains(got, "410") ||
		!strings.Contains(got, "inside a frame") {
		t.Errorf("got %q", got)
	}
}

func frame(kind mobulav1.FrameKind, m wire.Message) []byte {
	size := m.SizeVT()
	return append([]byte{byte(size), byte(size >> 8), byte(size >> 16), 0, byte(kind), byte(kind >> 8), 0, 0},
		link.Encode(m)...)
}

func TestAClientThatNeverReadsLosesOnlyItsOwnSession(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{gateway: Config{BacklogBytesMax: 1 << 20}})
	other := openSession(t, c.config())
	ws, _ := c.dial(clusterToken, firstAttempt)
	object := make([]byte, 20)
	value := link.Encode(&mobulav1.Value{
		Format: mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK, Meta: make([]byte, 100_000),
	})
	check(t, ws.Write(t.Context(), websocket.MessageBinary, slices.Concat(
		frame(mobulav1.FrameKind_FRAME_KIND_HELLO, &mobulav1.Hello{ProtocolVersion: wire.ProtocolVersion}),
		frame(mobulav1.FrameKind_FRAME_KIND_PUT, &mobulav1.Put{ObjectId: object, Value: value}),
		bytes.Repeat(frame(mobulav1.FrameKind_FRAME_KIND_GET, &mobulav1.Get{ObjectIds: object}), 30))))
	c.awaitLog("more than 1 MiB were waiting for the driver")
	other.send(mobulav1.FrameKind_FRAME_KIND_QUERY,
		&mobulav1.Query{Id: 1, Kind: &mobulav1.Query_Resources{Resources: &mobulav1.ResourcesQuery{}}})
	expect[mobulav1.Reply](other, mobulav1.FrameKind_FRAME_KIND_REPLY)
}

func TestASessionIsLostAfterItsGrace(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{gateway: Config{Grace: time.Second}, fakeNode: true})
	p, cfg := c.proxied(cutproxy.Config{})
	d := connect(t, cfg)
	d.send(mobulav1.FrameKind_FRAME_KIND_HELLO, d.hello())
	node, _ := c.acceptSession()
	expect[mobulav1.Welcome](d, mobulav1.FrameKind_FRAME_KIND_WELCOME)
	p.SetDown(true)
	d.wantGoodbye(nodeLost, "was down for more than 1s")
	if _, _, err := node.ReadFrame(); !errors.Is(err, io.EOF) {
		t.Errorf("the session at the node: %v", err)
	}
	c.awaitNoSessions()
}

// brokenSocket is a connection that fails at once.
type brokenSocket struct{}

func (brokenSocket) Reader(context.Context) (websocket.MessageType, io.Reader, error) {
	return 0, nil, net.ErrClosed
}
func (brokenSocket) Write(context.Context, websocket.MessageType, []byte) error { return net.ErrClosed }
func (brokenSocket) SetReadLimit(int64)                                         {}
func (brokenSocket) CloseNow() error                                            { return nil }

func TestTheGraceBeginsAgainWithEachConnection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSession(Config{Grace: 10 * time.Minute}, nil, "", slog.New(slog.DiscardHandler))
		for attempt := range uint64(4) {
			time.Sleep(5 * time.Minute)
			s.connect(brokenSocket{}, attempt+1)
		}
		start := time.Now()
		if reason := s.wait(); time.Since(start) != 10*time.Minute || reason.Kind != nodeLost {
			t.Errorf("after %v: %v", time.Since(start), reason)
		}
	})
}

func TestADriverLearnsThatItsNodeHasRestarted(t *testing.T) {
	t.Parallel()
	before, after := startCluster(t, options{}), startCluster(t, options{})
	// The HTTP proxy of the relay decides which node it reaches.
	old, cfg := before.proxied(cutproxy.Config{})
	var target atomic.Pointer[url.URL]
	target.Store(&url.URL{Scheme: "http", Host: old.Address()})
	cfg.Proxy = func(*http.Request) (*url.URL, error) { return target.Load(), nil }
	d := openSession(t, cfg)
	target.Store(must(url.Parse(after.access.URL)))
	old.Cut()
	d.wantGoodbye(nodeLost, "has restarted")
}

func TestANodeThatStopsGivesItsReason(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{})
	openSession(t, c.config()).Fail(wire.ErrClosed)
	c.awaitNoSessions()
	c.dial(clusterToken, firstAttempt) // It never reads, and must not keep the node from stopping.
	wait.Until(t, "the session exists", func() bool { return len(c.sessions()) == 1 })
	check(t, c.agent.Close())
	c.awaitLog("the node of this job has stopped")
}

func TestTheSecondPortServesOnlyDriversAndSharesTheCertificate(t *testing.T) {
	t.Parallel()
	other := httptest.NewUnstartedServer(http.NotFoundHandler())
	other.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug)
	other.StartTLS()
	defer other.Close()
	dir := t.TempDir()
	api := httpapi.Config{
		CertFile: filepath.Join(dir, "cert"), KeyFile: filepath.Join(dir, "key"), DriverAddress: "127.0.0.1:0",
	}
	check(t, os.WriteFile(api.CertFile,
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: other.Certificate().Raw}), 0o600),
		os.WriteFile(api.KeyFile, pem.EncodeToMemory(&pem.Block{
			Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(other.TLS.Certificates[0].PrivateKey)),
		}), 0o600))
	c := startCluster(t, options{api: api})
	second := fmt.Sprintf("127.0.0.1:%d", c.access.DriverPort)
	for _, hostPort := range []string{c.hostPort(), second} {
		openSession(t, relay.Config{
			Address: "mobulas://" + hostPort + "/a/prefix", Token: clusterToken, CAFile: api.CertFile,
		})
		wantRefusal(t, relay.Config{Address: "mobulas://" + hostPort, CAFile: api.CertFile}, denied, "no token")
	}
	wantRefusal(t, relay.Config{Address: "mobulas://" + second, Token: clusterToken}, unavailable, "cannot trust")
	wantRefusal(t, relay.Config{Address: "mobulas://" + second, CAFile: api.KeyFile}, invalid, "no certificate")
	wantRefusal(t, relay.Config{Address: "mobulas://" + other.Listener.Addr().String(), CAFile: api.CertFile},
		unavailable, "does not accept remote drivers")
	plain := httptest.NewServer(http.NotFoundHandler())
	defer plain.Close()
	wantRefusal(t, relay.Config{Address: "mobulas://" + plain.Listener.Addr().String()}, unavailable,
		"does not serve HTTPS")
	access := c.access
	access.URL = "https://" + second
	//nolint:bodyclose // Decode closes it.
	err := httproute.Decode(
		must(access.Client().Do(must(access.NewRequest(t.Context(), http.MethodGet, "/api/version", nil)))), nil,
	)
	if err == nil || !strings.Contains(err.Error(), "only Mobula's remote drivers") {
		t.Errorf("another route: %v", err)
	}
}

func TestAMessageThatIsCutShortIsSentAgain(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{})
	conn := must(net.Dial("tcp", c.hostPort()))
	defer conn.Close() //nolint:errcheck // It has been read to its end.
	check(t, conn.SetDeadline(time.Now().Add(waitLimit)))
	must(fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: node\r\nAuthorization: Bearer %s\r\nConnection: Upgrade\r\n"+
		"Upgrade: websocket\r\n"+
		"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n",
		httproute.DriversPath+firstAttempt, clusterToken))
	wait.Until(t, "the session exists", func() bool { return len(c.sessions()) == 1 })
	must(conn.Write([]byte{0x81, 0x80 | 100, 0, 0, 0, 0})) // This is the header of a text message of 100 bytes.
	tcp, _ := conn.(*net.TCPConn)
	check(t, tcp.CloseWrite())
	_, _ = io.Copy(io.Discard, conn) // The gateway hangs up.
	if open := c.sessions(); len(open) != 1 || open[0].link.Reason() != nil {
		t.Error("the gateway has taken the message for complete, and has closed the session")
	}
}
