package transport

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"log/slog"
	"net"
	"runtime"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
)

// near opens the socket of a node for its same-host peers.
func near(t *testing.T, i *Identity) *Port {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has sockets without files")
	}
	l, err := i.ListenSameHost(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	p := Serve(l, i, BareProtocols(echo), func(c *Conn) {
		if _, err := io.WriteString(c, c.Node.String()[:2]+" "+c.Protocol+"\n"); err == nil {
			_, _ = io.Copy(c, c) // until the test ends it
		}
	}, slog.New(slog.DiscardHandler))
	t.Cleanup(func() {
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})
	return p
}

func node(t *testing.T) (n id.Node) {
	t.Helper()
	_, _ = rand.Read(n[:]) // never fails
	return n
}

func TestSameHostPeersAuthenticateAndThenUsePlaintext(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	server, client := node(t), id.Node{0xbb}
	p := near(t, c.identity(server, false, time.Hour))
	nc, err := c.identity(client, false, time.Hour).DialSameHost(t.Context(), server, echo)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = nc.Close() })
	if got, err := greeting(nc); err != nil || got != "bb "+echo+"\n" {
		t.Errorf("the same-host peer says %q, %v", got, err)
	}
	if _, ok := nc.(*net.UnixConn); !ok || !p.Connected(client) {
		t.Errorf("the connection is a %T", nc)
	}
	want := bytes.Repeat([]byte("mobula"), 100_000)
	go func() { _, _ = nc.Write(want) }() // what is missing is noticed below
	got := make([]byte, len(want))
	if _, err := io.ReadFull(nc, got); err != nil || !bytes.Equal(got, want) {
		t.Errorf("something else comes back: %v", err)
	}
}

func TestOnlyNodesOfTheClusterAreSameHostPeers(t *testing.T) {
	t.Parallel()
	c, other := newCluster(t), newCluster(t)
	server := node(t)
	near(t, c.identity(server, false, time.Hour))
	if _, err := other.identity(id.Node{0xbb}, false, time.Hour).DialSameHost(t.Context(), server, echo); err == nil ||
		errors.Is(err, errNotSameHost) {
		t.Errorf("a node of another cluster gets in: %v", err)
	}
	if _, err := c.identity(id.Node{0xbb}, false, time.Hour).DialSameHost(t.Context(), node(t), echo); !errors.Is(err,
		errNotSameHost) {
		t.Errorf("a node that is not here: %v", err)
	}
}

func TestEachEndRefusesASameHostPeerOfAnotherUser(t *testing.T) {
	t.Parallel()
	for _, checking := range []string{"listener", "dialer"} {
		c, name := newCluster(t), node(t)
		ends := map[string]*Identity{
			"listener": c.identity(name, false, time.Hour), "dialer": c.identity(id.Node{0xbb}, false, time.Hour),
		}
		ends[checking].user++ // This end sees a peer of another user. The other end sees its own user.
		near(t, ends["listener"])
		if nc, err := ends["dialer"].DialSameHost(t.Context(), name, echo); err == nil {
			_ = nc.Close()
			t.Errorf("the %s exchanges unencrypted bytes with another user", checking)
		}
		_, address := serve(t, ends["listener"], echo)
		nc, err := ends["dialer"].Dial(t.Context(), name, address, echo)
		if err != nil {
			t.Fatalf("the nodes cannot use TLS instead: %v", err)
		}
		_ = nc.Close()
	}
}

// TestSameHostHandshakeCannotBeRelayed has somebody take the name of a node and pass all on to its port of TCP.
func TestSameHostHandshakeCannotBeRelayed(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has sockets without files")
	}
	c := newCluster(t)
	server := node(t)
	_, address := serve(t, c.identity(server, false, time.Hour), echo)
	l, err := net.Listen("unix", sameHostSocket(server))
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		nc, err := l.Accept()
		if err != nil {
			return
		}
		to, err := net.Dial("tcp", address)
		if err != nil {
			return
		}
		go func() { _, _ = io.Copy(to, nc) }()
		_, _ = io.Copy(nc, to)
		_, _ = nc.Close(), to.Close()
	}()
	nc, err := c.identity(id.Node{0xbb}, false, time.Hour).DialSameHost(t.Context(), server, echo)
	if err == nil {
		_ = nc.Close()
		t.Error("the handshake can be passed on")
	}
	_ = l.Close()
	<-done
}
