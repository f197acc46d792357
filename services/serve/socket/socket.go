// Package socket is the server's side of a WebSocket. It adds pings and the validation of text to
// github.com/coder/websocket, and presents a close as the last message.
package socket

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/coder/websocket"
)

// Opcode is the kind of a message (RFC 6455, section 5.2).
type Opcode byte

// The kinds of messages. The payload of Close is a code of two bytes and a reason.
const (
	Text   Opcode = 1
	Binary Opcode = 2
	Close  Opcode = 8
)

// pingInterval is how long a socket may be idle before the server pings it, and how long the client has for its reply.
// Load balancers close idle connections, typically after a minute. uvicorn has the same default.
const pingInterval = 20 * time.Second

// Wanted reports whether a request asks for a WebSocket.
func Wanted(r *http.Request) bool {
	return strings.EqualFold(r.Header.Get("Upgrade"), "websocket") && r.Method == http.MethodGet &&
		r.Header.Get("Sec-Websocket-Key") != "" && r.Header.Get("Sec-Websocket-Version") == "13"
}

// Socket is an accepted WebSocket. One goroutine may receive while another sends.
type Socket struct {
	conn      *websocket.Conn
	stopPings context.CancelFunc
	pinging   sync.WaitGroup

	active atomic.Bool // data was sent or received since keepAlive last cleared it
	idle   atomic.Bool // Receive is waiting for the start of a message
}

// Accept completes the handshake, with the headers that were set on w. Messages of the client may have up to sizeMax
// bytes. If Accept fails, it has answered the request. Otherwise the caller must call Close.
func Accept(w http.ResponseWriter, r *http.Request, sizeMax int64) (*Socket, error) {
	// The application has seen the Origin header and has accepted the request.
	conn, err := websocket.Accept(w, r, &websocket.AcceptOptions{InsecureSkipVerify: true})
	if err != nil {
		return nil, err
	}
	conn.SetReadLimit(sizeMax)
	ctx, cancel := context.WithCancel(context.WithoutCancel(r.Context()))
	s := &Socket{conn: conn, stopPings: cancel}
	s.pinging.Go(func() { s.keepAlive(ctx) })
	return s, nil
}

// Send sends a message. A Close also waits a few seconds for the client's Close.
func (s *Socket) Send(ctx context.Context, op Opcode, payload []byte) error {
	if op != Close {
		defer s.active.Store(true)
		return s.conn.Write(ctx, websocket.MessageType(op), payload)
	}
	if len(payload) < 2 {
		return errors.New("a close message has no code")
	}
	return s.conn.Close(websocket.StatusCode(binary.BigEndian.Uint16(payload)), string(payload[2:]))
}

// Receive returns the next message, and answers pings while it waits. The last message is a Close, also if the
// connection broke.
func (s *Socket) Receive(ctx context.Context) (Opcode, []byte) {
	s.idle.Store(true)
	kind, reader, err := s.conn.Reader(ctx)
	s.idle.Store(false)
	defer s.active.Store(true)
	var payload []byte
	if err == nil {
		payload, err = io.ReadAll(reader)
	}
	switch received, closed := errors.AsType[websocket.CloseError](err); {
	case closed:
		return Close, append(closePayload(received.Code), received.Reason...)
	case errors.Is(err, websocket.ErrMessageTooBig):
		return Close, closePayload(websocket.StatusMessageTooBig)
	case err != nil:
		return Close, Broken()
	case kind == websocket.MessageText && !utf8.Valid(payload):
		_ = s.conn.Close(websocket.StatusInvalidFramePayloadData, "") // The connection is closed in any case.
		return Close, closePayload(websocket.StatusInvalidFramePayloadData)
	default:
		return Opcode(kind), payload
	}
}

// Close closes the socket. If no Close was sent or received yet, it tells the client that the server has failed.
func (s *Socket) Close() {
	_ = s.conn.Close(websocket.StatusInternalError, "") // The connection is closed in any case.
	s.stopPings()
	s.pinging.Wait()
}

// Broken returns the payload of the Close that stands for a connection that was lost without one.
func Broken() []byte { return closePayload(websocket.StatusAbnormalClosure) }

func closePayload(code websocket.StatusCode) []byte {
	return binary.BigEndian.AppendUint16(nil, uint16(code))
}

// keepAlive pings an idle client, and closes the connection if the client does not reply. Only Receive reads the reply,
// so a missing reply counts only if Receive was waiting all the time.
func (s *Socket) keepAlive(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pingInterval):
		}
		if s.active.Swap(false) {
			continue
		}
		waiting := s.idle.Load()
		reply, cancel := context.WithTimeout(ctx, pingInterval)
		err := s.conn.Ping(reply)
		cancel()
		if err != nil && waiting && s.idle.Load() && !s.active.Load() {
			_ = s.conn.CloseNow() // Receive reports it.
			return
		}
	}
}
