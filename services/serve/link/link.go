// Package link is the proxy's connection to a replica on its own node.
//
// All requests for the replica share one Unix socket, and neither they nor their responses pass through the node.
// docs/internals/protocol/serve.md specifies the frames, and clients/python/src/mobula/serve/_listener.py is the other
// side.
package link

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"

	"github.com/mobula-dev/mobula/internal/peercred"
)

// The kinds of frames. Only Python's handles send a call.
const (
	kindHello = iota + 1
	kindHTTP
	_
	kindCredit
	kindCancel
	kindItem
	kindEnd
	kindGoodbye
	kindBody
)

const (
	// headerBytes covers a frame's kind, the number of its request, and the length of its payload.
	headerBytes = 1 + 8 + 8
	// window is by how many units a response may be ahead of its reader. A part is one unit, and one more for each
	// full partUnit.
	window, partUnit = 16, 64 << 10
	// flagLast is set in the first byte of a response's last part.
	flagLast = 2
	// readBytes is the size of the read buffer, and of the first allocation for a payload.
	readBytes = 64 << 10
)

// The errors of a request.
var (
	ErrNotStarted = errors.New("the replica has stopped before the request reached it")
	ErrLost       = errors.New("the replica has closed its socket during the request")
	ErrUnfinished = errors.New("the replica did not finish its response")
	ErrInvalid    = errors.New("the replica has sent a part that is empty, or for which it had no credit")
)

// Link is one connection. It is safe for concurrent use.
type Link struct {
	conn *net.UnixConn

	mu       sync.Mutex // guards the fields below, and those of requests
	out      writer
	requests map[uint64]*Request // the unfinished ones, by number
	number   uint64              // of the latest request
	retired  bool                // no request may start
}

// Dial connects to the endpoint that a replica has named. The caller must call Retire.
func Dial(endpoint string) (*Link, error) {
	name, token, _ := strings.Cut(endpoint, " ")
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: "@" + name, Net: "unix"})
	if err != nil {
		return nil, fmt.Errorf("connect to a replica: %w", err)
	}
	raw, err := conn.SyscallConn()
	if err == nil {
		// Anyone can take the name of a dead replica's socket, and must get neither the token nor a request.
		err = peercred.Check(conn, os.Geteuid())
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("connect to a replica: %w", err), conn.Close())
	}
	l := &Link{conn: conn, requests: map[uint64]*Request{}}
	l.out = writer{conn: conn, raw: raw, mu: &l.mu}
	l.mu.Lock()
	l.out.send(kindHello, 0, []byte(token))
	l.mu.Unlock()
	go l.read()
	return l, nil
}

// Open reports whether requests can start.
func (l *Link) Open() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.retired
}

// Retire lets no further request start. The link closes when the running requests have finished.
func (l *Link) Retire() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.retired = true
	l.closeIfDone()
}

// closeIfDone needs mu.
func (l *Link) closeIfDone() {
	if l.retired && len(l.requests) == 0 {
		_ = l.conn.Close() // It fails only if the link is already closed.
	}
}

// Start sends a request. It returns nil if the link is retired or broken, and the replica then never gets the request.
// trace is empty, or has the lines traceparent, tracestate and baggage. The caller must not change body. It must
// consume the parts to their end, or call Discard.
func (l *Link) Start(trace string, head, body []byte, to Receiver) *Request {
	r := &Request{link: l, receiver: to, credit: window}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.retired {
		return nil
	}
	l.number++
	r.number = l.number
	if len(body) > 0 {
		l.out.add(kindBody, r.number, body)
	}
	if r.completeAt = l.out.send(kindHTTP, r.number, []byte(trace), []byte{0}, head); l.out.broken {
		l.retired = true
		return nil
	}
	l.requests[r.number] = r
	return r
}

// read handles the replica's frames until the connection ends, and then fails the remaining requests.
func (l *Link) read() {
	in := bufio.NewReaderSize(l.conn, readBytes)
	for {
		kind, number, payload, err := readFrame(in)
		if err != nil {
			break
		}
		l.handle(kind, number, payload)
	}
	_ = l.conn.Close() // It fails only if the link is already closed.
	l.mu.Lock()
	l.retired, l.out.broken = true, true
	l.mu.Unlock()
	l.out.flusher.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.requests {
		if r.completeAt > l.out.written {
			r.end(Part{Err: ErrNotStarted})
		} else {
			r.end(Part{Err: ErrLost})
		}
	}
}

func readFrame(in *bufio.Reader) (kind byte, number uint64, payload []byte, err error) {
	header, err := in.Peek(headerBytes)
	if err != nil {
		return 0, 0, nil, err
	}
	kind, number = header[0], binary.LittleEndian.Uint64(header[1:])
	length := binary.LittleEndian.Uint64(header[9:])
	_, _ = in.Discard(headerBytes) // They are in the buffer.
	// The payload grows as its bytes arrive, so a wrong length cannot take all memory.
	const growth = 16
	for size := min(length, readBytes); uint64(len(payload)) < length && err == nil; size = min(length, growth*size) {
		grown := make([]byte, size)
		_, err = io.ReadFull(in, grown[copy(grown, payload):])
		payload = grown
	}
	return kind, number, payload, err
}

// handle takes a frame. All requests share the link, so an invalid frame fails at most its own request.
func (l *Link) handle(kind byte, number uint64, payload []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.requests[number]
	switch {
	case kind == kindGoodbye:
		l.retired = true
		for _, r := range l.requests {
			if r.number > number {
				r.end(Part{Err: ErrNotStarted})
			}
		}
	case r == nil: // The request has ended.
	case kind == kindEnd:
		r.end(Part{Err: ErrUnfinished})
	case kind != kindItem || len(payload) == 0 || r.credit <= 0:
		r.end(Part{Err: ErrInvalid})
		l.out.send(kindCancel, number)
	case Part{Data: payload}.Last():
		r.end(Part{Data: payload})
	case !r.discards:
		p := Part{Data: payload}
		if r.credit -= p.units(); r.receiver.Receive(p) {
			r.consume(p)
		}
	}
	l.closeIfDone()
}
