package gateway

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/agent"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/dashboardconfig"
	"github.com/mobula-dev/mobula/internal/httproute"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/services/dashboard"
	"github.com/mobula-dev/mobula/services/gateway/internal/link"
	"github.com/mobula-dev/mobula/services/gateway/relay"
	"github.com/mobula-dev/mobula/services/httpapi"
	"github.com/mobula-dev/mobula/tests/framework/cutproxy"
	"github.com/mobula-dev/mobula/tests/framework/fixture"
	"github.com/mobula-dev/mobula/tests/framework/leakcheck"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestMain(m *testing.M) { leakcheck.Main(m) }

const (
	waitLimit    = time.Minute
	clusterToken = "the-secret-of-the-whole-cluster"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func check(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// shortDir returns a directory whose path leaves room for the name of a socket.
func shortDir(t testing.TB) string {
	t.Helper()
	dir := must(fixture.NodeDir())
	t.Cleanup(func() { check(t, os.RemoveAll(dir)) })
	return dir
}

// cluster is a real node in this process, with its HTTP port and a gateway.
type cluster struct {
	t       testing.TB
	dir     string
	agent   *agent.Agent
	access  httproute.Access
	gateway *gateway
	tokens  httproute.Issuer
	fake    net.Listener // stands in for the node's socket, if the test has asked for that

	mu  sync.Mutex
	log bytes.Buffer
}

type options struct {
	gateway    Config
	api        httpapi.Config
	fakeNode   bool
	storeBytes uint64
}

func startCluster(t testing.TB, o options) *cluster {
	t.Helper()
	c := &cluster{t: t, dir: shortDir(t)}
	o.api.ClusterToken = clusterToken
	if o.gateway.Grace == 0 {
		o.gateway.Grace = 10 * time.Minute
	}
	open := func(host httproute.Host) (httproute.Service, error) {
		if o.fakeNode {
			host.Dir = shortDir(t)
			c.fake = must(net.Listen("unix", filepath.Join(host.Dir, "node.sock")))
			t.Cleanup(func() { _ = c.fake.Close() })
			check(t, os.WriteFile(filepath.Join(host.Dir, "token"), []byte("abcd\n"), 0o600))
		}
		host.StartTool = fakePython
		service, err := o.gateway.Open(host)
		c.gateway, _ = service.(*gateway)
		c.tokens = host.Tokens
		return service, err
	}
	c.agent = must(agent.Open(t.Context(), agent.Config{
		Dir:             c.dir,
		CPUs:            1,
		GPUs:            new(int),
		StoreBytes:      cmp.Or(o.storeBytes, 32<<20),
		SpillBytes:      new(uint64(32 << 20)),
		MemoryThreshold: 1,
		Logger:          slog.New(slog.NewTextHandler(c, nil)),
		Dashboard:       dashboardconfig.Settings{Serve: true},
		OpenDashboard:   o.api.Opener(dashboard.OpenBehind, []httproute.Open{open}),
	}))
	t.Cleanup(func() { check(t, c.agent.Close()) })
	c.access = must(httproute.ReadAccess(c.dir))
	return c
}

// fakePython stands in for the start of an interpreter. The interpreter's name is what it prints.
func fakePython(cmd *exec.Cmd) (wait func() error, err error) {
	output, exists := strings.CutPrefix(cmd.Path, "/prints/")
	if !exists {
		return nil, os.ErrNotExist
	}
	_, err = io.WriteString(cmd.Stdout, output)
	return func() error { return nil }, err
}

func (c *cluster) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.log.Write(p)
}

func (c *cluster) awaitLog(text string) {
	c.t.Helper()
	wait.Until(c.t, "the log has "+text, func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return strings.Contains(c.log.String(), text)
	})
}

func (c *cluster) sessions() []*session {
	c.gateway.mu.Lock()
	defer c.gateway.mu.Unlock()
	return slices.Collect(maps.Values(c.gateway.sessions))
}

func (c *cluster) awaitNoSessions() {
	c.t.Helper()
	wait.Until(c.t, "the gateway has no sessions", func() bool { return len(c.sessions()) == 0 })
}

func (c *cluster) hostPort() string { return must(url.Parse(c.access.URL)).Host }

func (c *cluster) config() relay.Config {
	return relay.Config{Address: "mobula://" + c.hostPort(), Token: clusterToken}
}

// proxied returns a proxy in front of the cluster, and the configuration of a relay that uses it.
func (c *cluster) proxied(cfg cutproxy.Config) (*cutproxy.Proxy, relay.Config) {
	cfg.Target = c.hostPort()
	p := must(cutproxy.Start(cfg))
	c.t.Cleanup(func() { check(c.t, p.Close()) })
	return p, relay.Config{Address: "mobula://" + p.Address(), Token: clusterToken}
}

func (c *cluster) createToken(role httproute.Role, lifetime time.Duration) httpapi.CreatedToken {
	c.t.Helper()
	var created httpapi.CreatedToken
	request := must(c.access.NewRequest(c.t.Context(), http.MethodPost, "/api/tokens",
		httpapi.TokenRequest{Role: role, LifetimeSeconds: lifetime.Seconds()}))
	check(c.t, httproute.Decode(must(c.access.Client().Do(request)), &created)) //nolint:bodyclose // Decode closes it.
	return created
}

// peer is the end of a session that a test plays: a driver, or a fake node.
type peer struct {
	*wire.Conn
	t       testing.TB
	dir     string // the relay's
	notices []*mobulav1.Notice
}

func newPeer(t testing.TB, socket net.Conn) *peer {
	t.Helper()
	check(t, socket.SetDeadline(time.Now().Add(2*waitLimit)))
	p := &peer{Conn: wire.NewConn(socket, 0), t: t}
	t.Cleanup(func() { check(t, p.Close()) })
	return p
}

// acceptSession returns the fake node's end of the next session, and the Hello that has arrived there.
func (c *cluster) acceptSession() (*peer, *mobulav1.Hello) {
	c.t.Helper()
	node := newPeer(c.t, must(c.fake.Accept()))
	hello := expect[mobulav1.Hello](node, mobulav1.FrameKind_FRAME_KIND_HELLO)
	node.send(mobulav1.FrameKind_FRAME_KIND_WELCOME, &mobulav1.Welcome{})
	return node, hello
}

// connect starts a relay, and connects to it as a driver.
func connect(t testing.TB, cfg relay.Config) *peer {
	t.Helper()
	r, err := relay.Open(t.Context(), cfg)
	check(t, err)
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	served := make(chan error, 1)
	go func() { served <- r.Serve(ctx) }()
	t.Cleanup(func() {
		cancel()
		check(t, <-served)
		if _, err := os.Stat(r.Info().Dir); err == nil {
			t.Error("the relay has left its directory")
		}
	})
	d := newPeer(t, must(net.Dial("unix", filepath.Join(r.Info().Dir, "node.sock"))))
	d.dir = r.Info().Dir
	return d
}

func (p *peer) hello() *mobulav1.Hello {
	secret := must(hex.DecodeString(strings.TrimSpace(string(must(os.ReadFile(filepath.Join(p.dir, "token")))))))
	return &mobulav1.Hello{
		ProtocolVersion: wire.ProtocolVersion,
		Role:            mobulav1.Role_ROLE_DRIVER,
		Language:        mobulav1.Language_LANGUAGE_GO,
		Secret:          secret,
		Unpins:          true,
	}
}

// openSession returns a driver whose session is open.
func openSession(t testing.TB, cfg relay.Config) *peer {
	t.Helper()
	d := connect(t, cfg)
	d.send(mobulav1.FrameKind_FRAME_KIND_HELLO, d.hello())
	if w := expect[mobulav1.Welcome](d, mobulav1.FrameKind_FRAME_KIND_WELCOME); w.GetAddress() != "unix:"+
		filepath.Join(d.dir, "node.sock") {
		t.Fatalf("Welcome has the address %s", w.GetAddress())
	}
	return d
}

func (p *peer) send(kind mobulav1.FrameKind, m wire.Message) {
	p.t.Helper()
	check(p.t, p.Send(kind, m), p.Flush())
}

// expect returns the next frame, which must have a kind. It skips the frames that may come at any time, and records the
// notices.
func expect[M any, P interface {
	*M
	UnmarshalVT([]byte) error
}](p *peer, want mobulav1.FrameKind) P {
	p.t.Helper()
	for {
		kind, payload, err := p.ReadFrame()
		check(p.t, err)
		switch kind {
		case want:
			m := P(new(M))
			check(p.t, m.UnmarshalVT(payload))
			return m
		case mobulav1.FrameKind_FRAME_KIND_NOTICE:
			n := new(mobulav1.Notice)
			check(p.t, n.UnmarshalVT(payload))
			p.notices = append(p.notices, n)
		case mobulav1.FrameKind_FRAME_KIND_CREDIT, mobulav1.FrameKind_FRAME_KIND_COLLECT:
		default:
			p.t.Fatalf("got %v %.300q, want %v", kind, payload, want)
		}
	}
}

func wantError(t testing.TB, got *mobulav1.ErrorValue, kind mobulav1.ErrorKind, says string) {
	t.Helper()
	if got.GetKind() != kind || !strings.Contains(got.GetMessage(), says) {
		t.Errorf("got %v, want %v and %q", got, kind, says)
	}
}

// wantGoodbye wants the session to fail.
func (p *peer) wantGoodbye(kind mobulav1.ErrorKind, says string) {
	p.t.Helper()
	lost := expect[mobulav1.Goodbye](p, mobulav1.FrameKind_FRAME_KIND_GOODBYE).GetError()
	wantError(p.t, lost, kind, says)
	if lost.GetExecution() != mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED {
		p.t.Errorf("the error does not say that pending calls may have executed: %v", lost)
	}
	if _, _, err := p.ReadFrame(); !errors.Is(err, io.EOF) {
		p.t.Errorf("after Goodbye: %v", err)
	}
}

// wantRefusal wants a relay not to start.
func wantRefusal(t testing.TB, cfg relay.Config, kind mobulav1.ErrorKind, says string) {
	t.Helper()
	_, err := relay.Open(t.Context(), cfg)
	closed, ok := errors.AsType[*link.ClosedError](err)
	if !ok {
		t.Fatalf("got %v, want %q", err, says)
	}
	wantError(t, closed.Value(), kind, says)
}

// transfer sends a request and data to the relay's socket for values, and returns the answer.
func (p *peer) transfer(op, segment uint32, offset, size uint64, data []byte) []byte {
	p.t.Helper()
	conn := must(net.Dial("unix", filepath.Join(p.dir, "values.sock")))
	defer conn.Close() //nolint:errcheck // It has been read to its end.
	check(p.t, conn.SetDeadline(time.Now().Add(waitLimit)),
		binary.Write(conn, binary.LittleEndian, []uint64{uint64(op) | uint64(segment)<<32, offset, size, 0}))
	if len(data) > 0 {
		must(conn.Write(data))
	}
	return must(io.ReadAll(conn))
}

func (p *peer) write(data []byte) *mobulav1.Grant {
	p.t.Helper()
	g := new(mobulav1.Grant)
	check(p.t, g.UnmarshalVT(p.transfer(1, 0, 0, uint64(len(data)), data)))
	return g
}

func (p *peer) read(b *mobulav1.Block) []byte {
	p.t.Helper()
	return p.transfer(2, b.GetSegment(), b.GetOffset(), b.GetSize(), nil)
}
