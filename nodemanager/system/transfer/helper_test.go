package transfer

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"math/big"
	randv2 "math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/internal/tlsbatch"
	"github.com/mobula-dev/mobula/tests/framework/leakcheck"
)

func TestMain(m *testing.M) { leakcheck.Main(m) }

// mutual returns a configuration that is good for both ends: one certificate, which signed itself and which both trust.
func mutual(t testing.TB) *tls.Config {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), DNSNames: []string{"node"}, NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	return trusting(t, tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key})
}

// trusting returns the configuration of a node that has a certificate and trusts it.
func trusting(t testing.TB, own tls.Certificate) *tls.Config {
	t.Helper()
	cert, err := x509.ParseCertificate(own.Certificate[0])
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AddCert(cert)
	return &tls.Config{
		Certificates: []tls.Certificate{own},
		RootCAs:      pool,
		ClientCAs:    pool,
		ClientAuth:   tls.RequireAndVerifyClientCert,
		ServerName:   "node",
		MinVersion:   tls.VersionTLS13,
	}
}

// node is another node: what it has, and how it is reached.
type node struct {
	t    testing.TB
	tls  *tls.Config
	addr string
	find func(context.Context, Key) (Source, error)
	// wrap changes the connections that it accepts, beneath TLS.
	wrap func(net.Conn) net.Conn

	opened atomic.Int32 // connections that were accepted
	open   atomic.Int32 // those that did not end
	most   atomic.Int32
	errs   chan error // what Serve returned, while there is room
}

// start has the node listen on loopback until the test ends.
func (n *node) start(t testing.TB) *node {
	t.Helper()
	n.t, n.tls, n.errs = t, mutual(t), make(chan error, 64)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	n.addr = l.Addr().String()
	var wg sync.WaitGroup
	var mu sync.Mutex
	var conns []net.Conn
	wg.Go(func() {
		for {
			nc, err := l.Accept()
			if err != nil {
				return
			}
			mu.Lock()
			conns = append(conns, nc)
			mu.Unlock()
			n.opened.Add(1)
			if open := n.open.Add(1); open > n.most.Load() {
				n.most.Store(open)
			}
			if n.wrap != nil {
				nc = n.wrap(nc)
			}
			if n.opened.Load()%2 == 0 { // it works with and without
				nc = tlsbatch.Beneath(nc)
			}
			wg.Go(func() {
				err := Serve(tls.Server(nc, n.tls), n.find)
				n.open.Add(-1)
				select {
				case n.errs <- err:
				default:
				}
			})
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		mu.Lock()
		for _, nc := range conns {
			_ = nc.Close()
		}
		mu.Unlock()
		wg.Wait()
	})
	return n
}

func (n *node) dial(ctx context.Context) (net.Conn, error) {
	return (&tls.Dialer{Config: n.tls}).DialContext(ctx, "tcp", n.addr)
}

// client returns a Client of the node that ends with the test.
func (n *node) client(cfg Config) *Client {
	c := NewClient(n.t.Context(), n.dial, cfg)
	n.t.Cleanup(func() {
		if err := c.Close(); err != nil {
			n.t.Error(err)
		}
	})
	return c
}

// noise returns n bytes that are the same for the same seed.
func noise(seed byte, n int) []byte {
	b := make([]byte, n)
	_, _ = randv2.NewChaCha8([32]byte{seed}).Read(b)
	return b
}

// has returns a find that knows some things by the first byte of their ids.
func has(things map[byte][]byte) func(context.Context, Key) (Source, error) {
	return func(_ context.Context, k Key) (Source, error) {
		b, ok := things[k.ID[0]]
		if !ok {
			return Source{}, ErrGone
		}
		return Source{File: bytes.NewReader(b), Size: int64(len(b))}, nil
	}
}

func object(first byte) Key { return Key{Kind: KindObject, ID: [20]byte{first}} }
