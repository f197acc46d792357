package tlsbatch_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"math/big"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/tlsbatch"
	"github.com/mobula-dev/mobula/internal/wire"
)

// TestRecordsLeaveWhenTheyAreTaken writes more data than fits into one record, and sends the records in pieces whose
// boundaries differ from those of the records.
func TestRecordsLeaveWhenTheyAreTaken(t *testing.T) {
	t.Parallel()
	ours, theirs := net.Pipe()
	t.Cleanup(func() { _, _ = ours.Close(), theirs.Close() })
	cfg := selfSigned(t)
	server := tls.Server(tlsbatch.Beneath(ours), cfg)
	client := tls.Client(theirs, &tls.Config{InsecureSkipVerify: true})
	done := make(chan error, 1)
	go func() { done <- client.HandshakeContext(t.Context()) }()
	if err := server.HandshakeContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	q := tlsbatch.Of(server)
	if q == nil || tlsbatch.Of(ours) != nil || tlsbatch.Of(client) != nil {
		t.Fatal("the queue is not found beneath TLS, or where there is none")
	}
	q.Hold()
	want := bytes.Repeat([]byte("mobula "), 20_000)
	var sealed []byte
	for _, part := range [][]byte{want[:1], want[1:100_000], want[100_000:]} {
		if _, err := server.Write(part); err != nil { // Nobody reads, so this would block if it sent anything.
			t.Fatal(err)
		}
		sealed = append(sealed, q.Take(nil)...)
	}
	if rest := q.Take(nil); len(rest) > 0 {
		t.Fatalf("%d bytes were taken twice", len(rest))
	}
	go func() {
		var err error
		for part := range slices.Chunk(sealed, 777) {
			if _, err = q.Conn.Write(part); err != nil {
				break
			}
		}
		done <- err
	}()
	got := make([]byte, len(want))
	if _, err := io.ReadFull(client, got); err != nil || !bytes.Equal(got, want) {
		t.Fatalf("something else came: %v", err)
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

// TestFramesCrossTLSWithRawSyscalls covers ReadWith through its caller.
func TestFramesCrossTLSWithRawSyscalls(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	near, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	far, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = near.Close(), far.Close() })
	client, server := tls.Client(tlsbatch.Beneath(near), &tls.Config{InsecureSkipVerify: true}),
		tls.Server(tlsbatch.Beneath(far), selfSigned(t))
	done := make(chan error, 1)
	go func() { done <- client.HandshakeContext(t.Context()) }()
	if err := errors.Join(server.HandshakeContext(t.Context()), <-done); err != nil {
		t.Fatal(err)
	}
	from, to := wire.NewConn(client, 0), wire.NewConn(server, 0)
	t.Cleanup(func() { _, _ = from.Close(), to.Close() })
	from.UseRawSyscalls()
	to.UseRawSyscalls()
	for _, reason := range []string{"short", strings.Repeat("fills many records", 50_000), "last"} {
		if err := from.Send(mobulav1.FrameKind_FRAME_KIND_GOODBYE, &mobulav1.Goodbye{Reason: reason}); err != nil {
			t.Fatal(err)
		}
		from.TryFlush()
		var got mobulav1.Goodbye
		if _, payload, err := to.ReadFrame(); err != nil || got.UnmarshalVT(payload) != nil ||
			got.GetReason() != reason {
			t.Fatalf("got %d bytes, want %d: %v", len(got.GetReason()), len(reason), err)
		}
	}
	from.Fail(wire.ErrClosed)
	if _, _, err := to.ReadFrame(); !errors.Is(err, io.EOF) {
		t.Fatalf("got %v after the peer has closed, want EOF", err)
	}
}

// selfSigned returns the configuration of a server with a self-signed certificate.
func selfSigned(t *testing.T) *tls.Config {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}
}
