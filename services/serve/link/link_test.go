//go:build linux

package link

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"net"
	"testing"
)

// replica is the other end of a link.
type replica struct {
	t    *testing.T
	conn net.Conn
	in   *bufio.Reader
}

func connect(t *testing.T) (*Link, *replica) {
	t.Helper()
	name := "mobula-test-" + rand.Text()
	listener, err := net.Listen("unix", "@"+name)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	l, err := Dial(name + " token")
	if err != nil {
		t.Fatal(err)
	}
	conn, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	r := &replica{t: t, conn: conn, in: bufio.NewReader(conn)}
	r.expect(kindHello, 0, []byte("token"))
	return l, r
}

func frame(kind byte, number uint64, payload []byte) []byte {
	header := binary.LittleEndian.AppendUint64([]byte{kind}, number)
	return append(binary.LittleEndian.AppendUint64(header, uint64(len(payload))), payload...)
}

func (r *replica) send(kind byte, number uint64, payload ...byte) {
	r.t.Helper()
	if _, err := r.conn.Write(frame(kind, number, payload)); err != nil {
		r.t.Fatal(err)
	}
}

func (r *replica) expect(wantKind byte, wantNumber uint64, want []byte) {
	r.t.Helper()
	kind, number, got, err := readFrame(r.in)
	if err != nil || kind != wantKind || number != wantNumber || !bytes.Equal(got, want) {
		r.t.Fatalf("got frame %d of request %d with %.40q and error %v, want frame %d of request %d with %.40q",
			kind, number, got, err, wantKind, wantNumber, want)
	}
}

// inbox is a receiver that consumes nothing by itself.
type inbox chan Part

func (in inbox) Receive(p Part) bool {
	in <- p
	return false
}

func partsOf(r *Request) inbox {
	in, _ := r.receiver.(inbox)
	return in
}

func expectError(t *testing.T, r *Request, want error) {
	t.Helper()
	if p := <-partsOf(r); !errors.Is(p.Err, want) {
		t.Errorf("request %d gives %q and %v, want %v", r.number, p.Data, p.Err, want)
	}
}

func TestOnlyARequestThatTheReplicaCannotHaveReadMayRunElsewhere(t *testing.T) {
	t.Parallel()
	l, r := connect(t)
	sent := l.Start("", []byte("head"), nil, make(inbox, 2*window))
	cutOff := l.Start("", []byte("head"), make([]byte, 64<<20), make(inbox, 2*window)) // more than a socket holds
	behind := l.Start("", []byte("head"), nil, make(inbox, 2*window))
	_ = r.conn.Close()
	expectError(t, sent, ErrLost)
	expectError(t, cutOff, ErrNotStarted)
	expectError(t, behind, ErrNotStarted)
	if l.Open() || l.Start("", nil, nil, make(inbox, 2*window)) != nil {
		t.Error("a closed link takes requests")
	}
}

func TestAfterGoodbyeTheStartedRequestsFinishAndTheLinkCloses(t *testing.T) {
	t.Parallel()
	l, r := connect(t)
	body := bytes.Repeat([]byte("body"), 1<<18)
	started, refused := l.Start(
		"trace",
		[]byte("first"),
		body,
		make(inbox, 2*window),
	), l.Start(
		"",
		[]byte("second"),
		nil,
		make(inbox, 2*window),
	)
	r.expect(kindBody, 1, body)
	r.expect(kindHTTP, 1, []byte("trace\x00first"))
	r.expect(kindHTTP, 2, []byte("\x00second"))
	r.send(kindGoodbye, 1)
	expectError(t, refused, ErrNotStarted)
	r.send(kindItem, 1, append([]byte{flagLast}, body...)...)
	if p := <-partsOf(started); p.Err != nil || !bytes.Equal(p.Data[1:], body) {
		t.Errorf("the started request gives %d bytes and %v", len(p.Data), p.Err)
	}
	if _, _, _, err := readFrame(r.in); err == nil {
		t.Error("the link stays open")
	}
}

func TestAReplicaGetsCreditForWhatWasConsumedAndMustKeepToIt(t *testing.T) {
	t.Parallel()
	l, r := connect(t)
	request := l.Start("", nil, nil, make(inbox, 2*window))
	r.expect(kindHTTP, 1, []byte{0})
	for range window / 2 {
		r.send(kindItem, 1, 0)
		request.Consumed(<-partsOf(request))
	}
	r.expect(kindCredit, 1, binary.LittleEndian.AppendUint64(nil, window/2))
	request.Cancel()
	r.expect(kindCancel, 1, nil)
	for range window + 1 {
		r.send(kindItem, 1, 0)
	}
	r.expect(kindCancel, 1, nil)
	for range window {
		expectError(t, request, nil)
	}
	expectError(t, request, ErrInvalid)
}

func TestAnInvalidFrameFailsOnlyItsOwnRequest(t *testing.T) {
	t.Parallel()
	l, r := connect(t)
	finished, empty := l.Start("", nil, nil, make(inbox, 2*window)), l.Start("", nil, nil, make(inbox, 2*window))
	unknownKind, other := l.Start("", nil, nil, make(inbox, 2*window)), l.Start("", nil, nil, make(inbox, 2*window))
	r.send(kindItem, finished.number, flagLast)
	r.send(kindItem, finished.number, 0)
	r.send(kindEnd, finished.number)
	r.send(kindItem, 99, 0)
	r.send(kindItem, empty.number)
	r.send(200, unknownKind.number, 0)
	r.send(kindItem, other.number, flagLast)
	expectError(t, finished, nil)
	expectError(t, empty, ErrInvalid)
	expectError(t, unknownKind, ErrInvalid)
	expectError(t, other, nil)
	if !l.Open() {
		t.Error("the link is closed")
	}
}

func FuzzReadFrame(f *testing.F) {
	f.Add(frame(kindItem, 1, []byte("part")))
	f.Add(bytes.Repeat([]byte{0xff}, 40))
	f.Fuzz(func(t *testing.T, data []byte) {
		kind, number, payload, err := readFrame(bufio.NewReader(bytes.NewReader(data)))
		if err == nil && !bytes.HasPrefix(data, frame(kind, number, payload)) {
			t.Errorf("frame %d of request %d with %q is not what was sent", kind, number, payload)
		}
	})
}
