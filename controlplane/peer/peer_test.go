package peer

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	peerv1 "github.com/mobula-dev/mobula/gen/mobula/peer/v1"
	"github.com/mobula-dev/mobula/tests/framework/leakcheck"
)

func TestMain(m *testing.M) { leakcheck.Main(m) }

// newMesh returns a mesh that answers a call with its payload and the first bytes of its body.
func newMesh(t *testing.T, server string, dial func() net.Conn) *Mesh {
	t.Helper()
	m := New(Config{
		Server: server, Address: server, Timeout: time.Minute,
		Dial: func(context.Context, string) (net.Conn, error) { return dial(), nil },
		Handle: func(_ context.Context, _ string, r *peerv1.Request, body io.Reader) (*peerv1.Response, error) {
			head, err := io.ReadAll(io.LimitReader(body, 4))
			return &peerv1.Response{Payload: append(r.GetPayload(), head...)}, err
		},
		Logged: func() []uint64 { return nil }, Removed: func(string) bool { return false }, Refused: func(error) {},
	})
	m.Start("cluster")
	t.Cleanup(m.Close)
	return m
}

// script is a connection whose other end says what is written down, whatever it hears.
type script struct {
	net.Conn
	says  io.Reader
	heard bytes.Buffer
}

func saying(data []byte) *script { return &script{says: bytes.NewReader(data)} }

func (s *script) Read(b []byte) (int, error)  { return s.says.Read(b) }
func (s *script) Write(b []byte) (int, error) { return s.heard.Write(b) }
func (*script) Close() error                  { return nil }
func (*script) SetDeadline(time.Time) error   { return nil }

func frames(messages ...proto.Message) []byte {
	s := new(script)
	for _, m := range messages {
		if err := newConn(s).send(m); err != nil {
			panic(err)
		}
	}
	return s.heard.Bytes()
}

func helloOf(server string) *peerv1.Hello {
	return &peerv1.Hello{Protocol: protocol, Cluster: "cluster", Server: server, Process: 1}
}

func TestCallsShareAConnectionWhateverIsLeftOfTheirBodies(t *testing.T) {
	t.Parallel()
	b, dials := newMesh(t, "b", nil), 0
	a := newMesh(t, "a", func() net.Conn {
		near, far := net.Pipe()
		dials++
		go b.Serve(far)
		return near
	})
	a.Meet("b", Known{Address: "b"})
	for _, size := range []int{0, stepBytes, 3*stepBytes + 1} {
		payload := strings.Repeat("p", size)
		answer, err := a.Call(t.Context(), "b", &peerv1.Request{Payload: []byte(payload), BodyBytes: 9},
			strings.NewReader("body, all"))
		if string(answer.GetPayload()) != payload+"body" || dials != 1 {
			t.Errorf("%d bytes: %d come back after %d dials: %v", size, len(answer.GetPayload()), dials, err)
		}
	}
}

func TestWhatAPeerSendsIsBounded(t *testing.T) {
	t.Parallel()
	m := newMesh(t, "a", nil)
	for name, head := range map[string][]byte{
		"hello": binary.BigEndian.AppendUint32(nil, maxHello+1),
		"frame": binary.BigEndian.AppendUint32(frames(helloOf("b")), maxFrame+1),
		"body":  frames(helloOf("b"), &peerv1.Request{BodyBytes: maxBody + 1}),
	} {
		rest := strings.NewReader("more")
		if m.Serve(&script{says: io.MultiReader(bytes.NewReader(head), rest)}); rest.Len() == 0 {
			t.Errorf("a %s above the limit is read", name)
		}
	}
	for i := range 2 * maxKnown {
		m.Serve(saying(frames(helloOf(fmt.Sprint(i)))))
	}
	if n := len(m.Known()); n != maxKnown {
		t.Errorf("%d servers are known", n)
	}
}

func TestSilentConnectionsAreBoundedAndEnded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, ended := newMesh(t, "a", nil), make(chan struct{}, maxServed+5)
		for range cap(ended) {
			go func() {
				_, far := net.Pipe()
				m.Serve(far)
				ended <- struct{}{}
			}()
		}
		if synctest.Wait(); len(ended) != 5 {
			t.Errorf("%d connections are refused, want 5", len(ended))
		}
		if time.Sleep(stepTimeout + time.Second); len(ended) != cap(ended) {
			t.Errorf("%d connections stay", cap(ended)-len(ended))
		}
	})
}

func TestAnotherProtocolIsNamed(t *testing.T) {
	t.Parallel()
	newer := helloOf("b")
	newer.Protocol++
	m := newMesh(t, "a", func() net.Conn { return saying(frames(newer)) })
	m.Meet("b", Known{Address: "b"})
	if _, err := m.Call(t.Context(), "b", &peerv1.Request{}, nil); !errors.Is(err, ErrUnreached) ||
		!strings.Contains(err.Error(), "version 2") {
		t.Errorf("call: %v", err)
	}
}

// FuzzConnection has any bytes said to both ends of a connection.
func FuzzConnection(f *testing.F) {
	f.Add(append(frames(helloOf("b"), &peerv1.Request{Payload: []byte("p"), BodyBytes: 6}), "a body"...))
	f.Add(frames(helloOf("b"),
		&peerv1.Response{Failure: &peerv1.Failure{Kind: peerv1.FailureKind_FAILURE_KIND_STATUS}}))
	f.Add(frames(&peerv1.Hello{Refusal: failureOf(ErrDuplicate)}))
	f.Fuzz(func(t *testing.T, data []byte) {
		m := newMesh(t, "a", func() net.Conn { return saying(data) })
		m.Meet("b", Known{Address: "b", Committed: []uint64{0}})
		m.Serve(saying(data))
		if answer, err := m.Call(t.Context(), "b", &peerv1.Request{}, nil); (answer == nil) == (err == nil) {
			t.Errorf("call: %v, %v", answer, err)
		}
	})
}
