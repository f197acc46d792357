package transport

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/agent/authority"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/tests/framework/leakcheck"
)

func TestMain(m *testing.M) { leakcheck.Main(m) }

const echo = "mobula-echo"

// cluster is an authority for tests.
type cluster struct {
	t *testing.T
	*authority.Authority
}

func newCluster(t *testing.T) cluster {
	t.Helper()
	a, err := authority.New(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return cluster{t, a}
}

// identity is that of a node, with a new key.
func (c cluster) identity(node id.Node, control bool, lifetime time.Duration) *Identity {
	c.t.Helper()
	key, err := authority.NewKey()
	if err != nil {
		c.t.Fatal(err)
	}
	request, err := authority.Request(key)
	if err != nil {
		c.t.Fatal(err)
	}
	der, err := c.Issue(request, node, control, 2, time.Now(), lifetime)
	if err != nil {
		c.t.Fatal(err)
	}
	i, err := NewIdentity(node, key, der, c.Certificate())
	if err != nil {
		c.t.Fatal(err)
	}
	return i
}

// serve opens a port that echoes, and says who it is that speaks.
func serve(t *testing.T, i *Identity, protocols ...string) (p *Port, address string) {
	t.Helper()
	l, err := ListenAddress{Host: "127.0.0.1"}.Listen(t.Context(), 0)
	if err != nil {
		t.Fatal(err)
	}
	p = Serve(l, i, protocols, func(c *Conn) {
		if _, err := io.WriteString(c, c.Node.String()[:2]+" "+c.Protocol+"\n"); err == nil {
			_, _ = io.Copy(c, c) // until the test ends it
		}
	}, slog.New(slog.DiscardHandler))
	t.Cleanup(func() {
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})
	return p, l.Addr().String()
}

// greeting reads what the port says first.
func greeting(nc net.Conn) (string, error) {
	if err := nc.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		return "", err
	}
	b := make([]byte, 64)
	n, err := nc.Read(b)
	return string(b[:n]), err
}

func TestNodesKnowWhoIsAtTheOtherEnd(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	server, client := id.Node{0xaa}, id.Node{0xbb}
	p, address := serve(t, c.identity(server, false, time.Hour), echo)
	i := c.identity(client, false, time.Hour)
	nc, err := i.Dial(t.Context(), server, address, echo)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := greeting(nc); err != nil || got != "bb "+echo+"\n" {
		t.Errorf("the port says %q, %v", got, err)
	}
	if !p.Connected(client) || p.Connected(server) {
		t.Error("the port does not know who is connected")
	}
	if err := nc.Close(); err != nil {
		t.Error(err)
	}
	for deadline := time.Now().Add(time.Minute); p.Connected(client); {
		if time.Now().After(deadline) {
			t.Fatal("the port does not notice that the node has gone")
		}
	}
}

func TestConnectionsThatDoNotProveWhoTheyAreAreRefused(t *testing.T) {
	t.Parallel()
	c, foreign := newCluster(t), newCluster(t)
	server := id.Node{0xaa}
	_, address := serve(t, c.identity(server, false, time.Hour), echo)
	_, expired := serve(t, c.identity(server, true, -time.Minute), echo, ProtocolGRPC)
	known := authority.FingerprintOf(c.Certificate())
	_, head := serve(t, c.identity(server, true, time.Hour), ProtocolGRPC, echo)
	_, pretender := serve(t, c.identity(server, false, time.Hour), ProtocolGRPC)
	i := c.identity(id.Node{0xbb}, false, time.Hour)
	for _, r := range []struct {
		what string
		dial func() (net.Conn, error)
		want string
	}{
		{
			"another node", func() (net.Conn, error) {
				return i.Dial(t.Context(), id.Node{0xcc}, address, echo)
			}, "is not the expected node",
		},
		{
			"a protocol that it does not speak", func() (net.Conn, error) {
				return i.Dial(t.Context(), server, address, "other")
			}, "is not a server",
		},
		{
			"a member in the place of the head", func() (net.Conn, error) {
				return i.DialControl(t.Context(), pretender)
			}, "is not the expected node",
		},
		{
			"the same, for who joins", func() (net.Conn, error) {
				return DialBootstrap(t.Context(), pretender, known)
			}, "is not the expected node",
		},
		{
			"an expired certificate there", func() (net.Conn, error) {
				return i.Dial(t.Context(), server, expired, echo)
			}, "has expired, or the clocks",
		},
		{
			"the same, for who joins", func() (net.Conn, error) {
				return DialBootstrap(t.Context(), expired, known)
			}, "has expired, or the clocks",
		},
		{"an expired certificate here", func() (net.Conn, error) {
			return c.identity(id.Node{0xbb}, false, -time.Minute).Dial(t.Context(), server, address, echo)
		}, "the certificate of this node expired at"},
		{"another cluster", func() (net.Conn, error) {
			return foreign.identity(id.Node{0xbb}, false, time.Hour).Dial(t.Context(), server, address, echo)
		}, "belongs to another cluster"},
		{"the same, for who joins", func() (net.Conn, error) {
			return DialBootstrap(t.Context(), head, authority.FingerprintOf(foreign.Certificate()))
		}, "belongs to another cluster"},
	} {
		nc, err := r.dial()
		if nc != nil {
			t.Errorf("%s: connected: %v", r.what, nc.Close())
			continue
		}
		if err == nil || !strings.Contains(err.Error(), r.want) {
			t.Errorf("%s: %v, want %q", r.what, err, r.want)
		}
	}
}

// TestAnonymousPeersMayOnlyJoin connects without a certificate, and with one of another cluster or time.
func TestAnonymousPeersMayOnlyJoin(t *testing.T) {
	t.Parallel()
	c, foreign := newCluster(t), newCluster(t)
	p, address := serve(t, c.identity(id.Node{0xaa}, true, time.Hour), ProtocolGRPC, echo)
	for _, r := range []struct {
		what, protocol string
		who            *Identity
		want           string
	}{
		{"nobody who joins", ProtocolGRPC, nil, "00 h2\n"},
		{"nobody", echo, nil, ""},
		{"a member", echo, c.identity(id.Node{0xbb}, false, time.Hour), "bb " + echo + "\n"},
		{"one whose certificate has expired", echo, c.identity(id.Node{0xbb}, false, -time.Minute), ""},
		{"one of another cluster", ProtocolGRPC, foreign.identity(id.Node{0xbb}, false, time.Hour), ""},
	} {
		cfg := c.identity(id.Node{0xbb}, false, time.Hour).client(authority.Control, r.protocol)
		cfg.GetClientCertificate = nil
		if r.who != nil {
			cfg.GetClientCertificate = r.who.client("", "").GetClientCertificate
		}
		nc, err := connect(t.Context(), address, time.Minute, cfg)
		if err != nil {
			t.Fatalf("%s: %v", r.what, err)
		}
		if got, err := greeting(nc); got != r.want || (err == nil) != (r.want != "") {
			t.Errorf("%s hears %q, %v; want %q", r.what, got, err, r.want)
		}
		if err := nc.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			t.Log(err) // the port may have reset it
		}
	}
	if p.Connected(id.Node{0xcc}) {
		t.Error("somebody is connected who never was")
	}
}

func TestPlacesToListen(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]ListenAddress{
		"10.0.0.1":          {Host: "10.0.0.1"},
		"10.0.0.1:7000":     {Host: "10.0.0.1", First: 7000, Last: 7000},
		"0.0.0.0:7000-7010": {Host: "0.0.0.0", First: 7000, Last: 7010},
		":6380":             {Host: "", First: 6380, Last: 6380},
		"::1":               {Host: "::1"},
		"[::1]":             {Host: "::1"},
		"[::1]:7000":        {Host: "::1", First: 7000, Last: 7000},
		"node.example":      {Host: "node.example"},
	} {
		if got, err := ParseListenAddress(text); err != nil || got != want {
			t.Errorf("%q: %+v, %v", text, got, err)
		}
	}
	for _, text := range []string{
		"", ":", "host:", "host:0", "host:65536", "host:x", "host:9-8", "host:1-", "host:1-2-3", "a:b:c", "[::1",
	} {
		if got, err := ParseListenAddress(text); err == nil {
			t.Errorf("%q: %+v", text, got)
		}
	}
}

func TestAddressesThatOthersAreTold(t *testing.T) {
	t.Parallel()
	at := func(text string) *net.TCPAddr {
		a, err := net.ResolveTCPAddr("tcp", text)
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	for _, c := range []struct {
		listening, wanted, via, want string
	}{
		{"10.0.0.1:7000", "", "", "10.0.0.1:7000"}, {"0.0.0.0:7000", "", "10.0.0.5:99", "10.0.0.5:7000"},
		{"10.0.0.1:7000", "nat.example", "", "nat.example:7000"},
		{"10.0.0.1:7000", "192.0.2.1:80", "10.0.0.5:99", "192.0.2.1:80"}, {"[::1]:7000", "", "", "[::1]:7000"}, {
			"10.0.0.1:7000", "[2001:db8::1]:80", "", "[2001:db8::1]:80",
		},
	} {
		var via net.Addr
		if c.via != "" {
			via = at(c.via)
		}
		if got, err := Advertised(at(c.listening), c.wanted, via); err != nil || got != c.want {
			t.Errorf("%+v: %s, %v", c, got, err)
		}
	}
	for _, wanted := range []string{"0.0.0.0", "host:0", "host:x", "host:", ":80"} {
		if got, err := Advertised(at("10.0.0.1:7000"), wanted, nil); err == nil {
			t.Errorf("%q: %s", wanted, got)
		}
	}
}

func FuzzParsePlace(f *testing.F) {
	for _, text := range []string{"10.0.0.1:7000-7010", "[::1]:1", "::1", "host", ":1", ""} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if p, err := ParseListenAddress(text); err == nil && (p.First > p.Last || p.First == 0 && p.Last != 0) {
			t.Errorf("%q: %+v", text, p)
		}
	})
}
