package transport

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"math/big"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
)

// ahead is how many tasks are on their way in the benchmark.
const ahead = 1000

// BenchmarkTasksBetweenNodes compares ways to send tasks to another node and get their results: the frames of sessions,
// which nodes use, and a stream of gRPC, one message for each or in batches of 100. All go over TLS on loopback, with
// up to a thousand tasks on their way.
func BenchmarkTasksBetweenNodes(b *testing.B) {
	config := selfSigned(b)
	b.Run("frames", func(b *testing.B) { benchFrames(b, config) })
	b.Run("grpc", func(b *testing.B) { benchGRPC(b, config, 1) })
	b.Run("grpc in batches", func(b *testing.B) { benchGRPC(b, config, 100) })
}

func task() *mobulav1.Submit {
	return &mobulav1.Submit{Sequence: 1, TaskId: make([]byte, 16), Template: 3, Args: make([]byte, 64)}
}

func selfSigned(b *testing.B) *tls.Config {
	b.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		b.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), DNSNames: []string{"node"}, NotAfter: time.Now().Add(time.Hour),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		b.Fatal(err)
	}
	return &tls.Config{
		Certificates:       []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
		MinVersion:         tls.VersionTLS13,
		ServerName:         "node",
		InsecureSkipVerify: true,
	}
}

func listen(b *testing.B) net.Listener {
	b.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = l.Close() })
	return l
}

func benchFrames(b *testing.B, config *tls.Config) {
	b.Helper()
	l := listen(b)
	go func() {
		nc, err := l.Accept()
		if err != nil {
			return
		}
		c := wire.NewConn(tls.Server(nc, config), 0)
		defer c.Close() //nolint:errcheck // the benchmark is over
		for {
			for {
				_, payload, ok, err := c.Next()
				if err != nil || !ok {
					break
				}
				var m mobulav1.Submit
				if m.UnmarshalVT(payload) != nil || c.Send(mobulav1.FrameKind_FRAME_KIND_RESULT,
					&mobulav1.Result{Sequence: m.GetSequence(), Value: m.GetArgs()}) != nil {
					return
				}
			}
			c.TryFlush()
			if c.Fill() != nil {
				return
			}
		}
	}()
	nc, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		b.Fatal(err)
	}
	c := wire.NewConn(tls.Client(nc, config), 0)
	defer c.Close() //nolint:errcheck // the benchmark is over
	m, sent := task(), 0
	send := func(n int) {
		for ; n > 0 && sent < b.N; n-- {
			if err := c.Send(mobulav1.FrameKind_FRAME_KIND_SUBMIT, m); err != nil {
				b.Fatal(err)
			}
			sent++
		}
		c.TryFlush()
	}
	b.ResetTimer()
	send(ahead)
	for got := 0; got < b.N; {
		if err := c.Fill(); err != nil {
			b.Fatal(err)
		}
		came := 0
		for {
			_, payload, ok, err := c.Next()
			if err != nil {
				b.Fatal(err)
			}
			if !ok {
				break
			}
			var r mobulav1.Result
			if err := r.UnmarshalVT(payload); err != nil {
				b.Fatal(err)
			}
			came++
		}
		got += came
		send(came)
	}
}

// benchGRPC sends tasks as commands of a batch would go: many in one message, or one.
func benchGRPC(b *testing.B, config *tls.Config, batch int) {
	b.Helper()
	l := listen(b)
	s := grpc.NewServer(grpc.Creds(credentials.NewTLS(config)))
	s.RegisterService(&grpc.ServiceDesc{ServiceName: "bench", HandlerType: (*any)(nil), Streams: []grpc.StreamDesc{{
		StreamName:    "tasks",
		ServerStreams: true,
		ClientStreams: true,
		Handler: func(_ any, stream grpc.ServerStream) error {
			for {
				var m mobulav1.Done // a list of encoded messages
				if err := stream.RecvMsg(&m); err != nil {
					return nil //nolint:nilerr // the benchmark is over
				}
				r := new(mobulav1.Done)
				for _, encoded := range m.GetResults() {
					var t mobulav1.Submit
					if err := t.UnmarshalVT(encoded); err != nil {
						return err
					}
					out, err := (&mobulav1.Result{Sequence: t.GetSequence(), Value: t.GetArgs()}).MarshalVT()
					if err != nil {
						return err
					}
					r.Results = append(r.Results, out)
				}
				if err := stream.SendMsg(r); err != nil {
					return err
				}
			}
		},
	}}}, new(any))
	go func() { _ = s.Serve(l) }()
	defer s.Stop()
	cc, err := grpc.NewClient("passthrough:///"+l.Addr().String(),
		grpc.WithTransportCredentials(credentials.NewTLS(config)))
	if err != nil {
		b.Fatal(err)
	}
	defer cc.Close() //nolint:errcheck // the benchmark is over
	stream, err := cc.NewStream(b.Context(), &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, "/bench/tasks")
	if err != nil {
		b.Fatal(err)
	}
	m, sent := task(), 0
	send := func(n int) {
		for n > 0 && sent < b.N {
			out := new(mobulav1.Done)
			for range min(batch, b.N-sent) {
				encoded, err := m.MarshalVT()
				if err != nil {
					b.Fatal(err)
				}
				out.Results = append(out.Results, encoded)
			}
			if err := stream.SendMsg(out); err != nil {
				b.Fatal(err)
			}
			sent, n = sent+len(out.GetResults()), n-len(out.GetResults())
		}
	}
	b.ResetTimer()
	send(ahead)
	for got := 0; got < b.N; {
		var r mobulav1.Done
		if err := stream.RecvMsg(&r); err != nil {
			b.Fatal(err)
		}
		for _, encoded := range r.GetResults() {
			var x mobulav1.Result
			if err := x.UnmarshalVT(encoded); err != nil {
				b.Fatal(err)
			}
		}
		got += len(r.GetResults())
		send(len(r.GetResults()))
	}
}
