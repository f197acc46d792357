package proxy

import (
	"bufio"
	"bytes"
	"crypto/sha1" //nolint:gosec // RFC 6455 prescribes it, and it protects nothing there
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"
)

// Opcode is the kind of a WebSocket frame (RFC 6455, section 5.2).
type Opcode byte

// The kinds of frames. The payload of Close is a code of two bytes and a reason, or empty.
const (
	continuation Opcode = 0
	Text         Opcode = 1
	Binary       Opcode = 2
	Close        Opcode = 8
	ping         Opcode = 9
	pong         Opcode = 10
)

// Codes of Close (section 7.4.1).
const (
	closeProtocol = 1002
	closeBroken   = 1006 // never sent: the connection ended without a Close
	closeNotText  = 1007
	closeTooLong  = 1009
	closeFailed   = 1011
)

const (
	finalBit, maskedBit = 0x80, 0x80 // of the first byte of a frame, and of the second
	shortMax            = 125        // the longest payload whose length fits the second byte, and of a control frame
	length16, length64  = 126, 127
)

// WantsSocket reports whether a request asks for a WebSocket.
func WantsSocket(r *http.Request) bool {
	return strings.EqualFold(r.Header.Get("Upgrade"), "websocket") && r.Method == http.MethodGet &&
		r.Header.Get("Sec-Websocket-Key") != "" && r.Header.Get("Sec-Websocket-Version") == "13"
}

// Socket is the server's end of a WebSocket, without extensions. One goroutine may receive while others send.
type Socket struct {
	conn   net.Conn
	in     *bufio.Reader
	config *Config

	mu     sync.Mutex // guards the fields below
	out    *bufio.Writer
	closed bool // a Close was sent
}

// Upgrade accepts a request for a WebSocket, with the headers that were set. The caller ends the socket.
func (w *Response) Upgrade(r *http.Request) (*Socket, error) {
	sum := sha1.Sum([]byte(r.Header.Get("Sec-Websocket-Key") + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11")) //nolint:gosec // as above
	w.Header().Set("Sec-Websocket-Accept", base64.StdEncoding.EncodeToString(sum[:]))
	w.Header().Set("Upgrade", "websocket")
	w.Header().Set("Connection", "Upgrade")
	w.WriteHeader(http.StatusSwitchingProtocols)
	conn, buffers, err := w.control.Hijack()
	if err != nil {
		return nil, fmt.Errorf("take over the connection: %w", err)
	}
	return &Socket{conn: conn, in: buffers.Reader, out: buffers.Writer, config: w.config}, nil
}

// Send sends a message. After a Close it does nothing.
func (s *Socket) Send(op Opcode, payload []byte) error {
	head := []byte{finalBit | byte(op)}
	switch n := len(payload); {
	case n <= shortMax:
		head = append(head, byte(n))
	case n <= math.MaxUint16:
		head = binary.BigEndian.AppendUint16(append(head, length16), uint16(n))
	default:
		head = binary.BigEndian.AppendUint64(append(head, length64), uint64(n))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil
	}
	s.closed = op == Close
	for _, part := range slices.AppendSeq([][]byte{head}, slices.Chunk(payload, stride)) {
		_ = s.conn.SetWriteDeadline(time.Now().Add(s.config.ClientTimeout)) // it fails on a closed connection, as the write does
		_, _ = s.out.Write(part)                                            // Flush returns its error
	}
	return s.out.Flush()
}

// Receive returns the next message, and answers pings on the way. The last one is a Close, whatever has ended the socket.
func (s *Socket) Receive() (Opcode, []byte) {
	var kind Opcode
	var message []byte
	for {
		f, code := readFrame(s.in, s.config.MaxBody-int64(len(message)))
		switch {
		case code != 0:
			return s.fail(code)
		case f.op == Close:
			_ = s.Send(Close, f.payload) // the client need not wait for it
			return Close, f.payload
		case f.op == ping:
			_ = s.Send(pong, f.payload) // the next read finds a broken connection
			continue
		case f.op == pong:
			continue
		case f.op > Binary || (f.op == continuation) == (kind == continuation):
			return s.fail(closeProtocol)
		}
		kind, message = max(kind, f.op), append(message, f.payload...)
		if !f.final {
			continue
		}
		if kind == Text && !utf8.Valid(message) {
			return s.fail(closeNotText)
		}
		return kind, message
	}
}

// End closes the connection. A client that was sent no Close is told that the server has failed.
func (s *Socket) End() {
	s.fail(closeFailed)
	_ = s.conn.Close() // nothing is left to do about it
}

func (s *Socket) fail(code uint16) (Opcode, []byte) {
	payload := binary.BigEndian.AppendUint16(nil, code)
	if code != closeBroken {
		_ = s.Send(Close, payload) // the socket ends either way
	}
	return Close, payload
}

type frame struct {
	op      Opcode // with the reserved bits, which make it none that is known
	final   bool
	payload []byte
}

// readFrame reads a client's frame with at most room bytes of a message, or returns the code with which the socket ends.
func readFrame(r io.Reader, room int64) (f frame, code uint16) {
	var head [2]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return f, closeBroken
	}
	f.op, f.final = Opcode(head[0]&^finalBit), head[0]&finalBit != 0
	short := head[1] &^ maskedBit
	if head[1]&maskedBit == 0 || f.op >= Close && (short > shortMax || !f.final) {
		return f, closeProtocol
	}
	var rest [12]byte // a length of eight bytes, of which the first may not be sent, and the mask
	var from int
	switch short {
	case length64:
	case length16:
		from = 6
	default:
		from, rest[7] = 8, short
	}
	if _, err := io.ReadFull(r, rest[from:]); err != nil {
		return f, closeBroken
	}
	length := binary.BigEndian.Uint64(rest[:])
	if f.op < Close && length > uint64(room) {
		return f, closeTooLong
	}
	var payload bytes.Buffer
	if _, err := io.CopyN(&payload, r, int64(length)); err != nil {
		return f, closeBroken
	}
	f.payload = payload.Bytes()
	for i := range f.payload {
		f.payload[i] ^= rest[8+i%4]
	}
	return f, 0
}
