package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
)

const testSecret = "a secret of enough length"

// serveSecret opens a port for ProtocolSecret, with a certificate from a new authority.
func serveSecret(t *testing.T, handle func(*Conn)) (address string) {
	t.Helper()
	l, err := ListenAddress{Host: "127.0.0.1", AnyPort: true}.Listen(t.Context(), 0)
	if err != nil {
		t.Fatal(err)
	}
	p := Serve(l, newCluster(t).identity(id.Node{1}, true, time.Hour), []string{ProtocolSecret}, handle,
		slog.New(slog.DiscardHandler))
	t.Cleanup(func() {
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})
	return l.Addr().String()
}

// serveHead opens the port of a head, which says "admitted" to the clients that it admits.
func serveHead(t *testing.T, secret string) (address string) {
	t.Helper()
	return serveSecret(t, func(c *Conn) {
		if (c.AcceptSecret(secret) == nil) != c.hasSecret {
			t.Error("the connection does not have the result of the proof")
		}
		if c.hasSecret {
			_, _ = io.WriteString(c, "admitted") // A ping has left by now.
		}
	})
}

func TestClientAndHeadMustHaveTheSameSecret(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		head, client string
		want         error
	}{
		{testSecret, testSecret, nil}, {"", "", nil},
		{testSecret, testSecret + "!", ErrWrongSecret}, {testSecret, "", ErrSecretRequired},
		{"", testSecret, ErrHeadIsOpen},
	} {
		address := serveHead(t, c.head)
		if err := PingHead(t.Context(), address); err != nil {
			t.Error(err)
		}
		nc, err := DialWithSecret(t.Context(), address, c.client)
		if !errors.Is(err, c.want) {
			t.Errorf("head %q, client %q: %v, want %v", c.head, c.client, err, c.want)
		}
		if err != nil {
			continue
		}
		if said, _ := io.ReadAll(nc); string(said) != "admitted" {
			t.Errorf("head %q said %q", c.head, said)
		}
		_ = nc.Close() // The head has closed its side.
	}
}

func TestProofDoesNotPassThroughAProxyThatTerminatesTLS(t *testing.T) {
	t.Parallel()
	head := serveHead(t, testSecret)
	proxy := serveSecret(t, func(in *Conn) {
		out, err := connect(t.Context(), head, time.Minute,
			&tls.Config{NextProtos: []string{ProtocolSecret}, InsecureSkipVerify: true})
		if err != nil {
			t.Error(err)
			return
		}
		defer out.Close()                       //nolint:errcheck // the head has closed its side
		go func() { _, _ = io.Copy(out, in) }() // until the handler returns
		_, _ = io.Copy(in, out)
	})
	if _, err := DialWithSecret(t.Context(), proxy, testSecret); !errors.Is(err, ErrWrongSecret) {
		t.Errorf("got %v", err)
	}
}

func TestClientRefusesAHeadThatOnlyEchoesItsProof(t *testing.T) {
	t.Parallel()
	address := serveSecret(t, func(c *Conn) {
		_, _ = c.Write([]byte{greetingSecret, verdictAccepted}) // The client's error tells whether it arrived.
		_, _ = io.Copy(c, c)
	})
	if _, err := DialWithSecret(t.Context(), address, testSecret); !errors.Is(err, ErrFalseHead) {
		t.Errorf("got %v", err)
	}
}

func TestClientDoesNotWaitForASilentHead(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	address := serveSecret(t, func(c *Conn) {
		cancel()
		_, _ = io.Copy(io.Discard, c) // until the client leaves
	})
	nc, err := DialWithSecret(ctx, address, testSecret)
	if _, unreachable := errors.AsType[*DialError](err); !unreachable || nc != nil {
		t.Errorf("got %v", err)
	}
}

func TestPortThatTakesOnlyTokensSaysSo(t *testing.T) {
	t.Parallel()
	_, address := serve(t, newCluster(t).identity(id.Node{1}, true, time.Hour), ProtocolGRPC)
	if _, err := DialWithSecret(t.Context(), address, testSecret); !errors.Is(err, ErrTokensOnly) {
		t.Errorf("got %v", err)
	}
}
