package link

import (
	"bufio"
	"errors"
	"io"
	"net"
	"net/http"

	"github.com/coder/websocket"
)

// ErrHungUp is what a read beneath a WebSocket must return in place of io.EOF. The library takes an io.EOF inside a
// message for the end of that message, so a part of a chunk would pass for the whole.
var ErrHungUp = errors.New("the other end has closed the connection")

// ReadUntilHangUp is r.Read, with ErrHungUp in place of io.EOF.
func ReadUntilHangUp(r io.Reader, p []byte) (int, error) {
	n, err := r.Read(p)
	if errors.Is(err, io.EOF) {
		err = ErrHungUp
	}
	return n, err
}

// Accept upgrades a request whose origin has been checked. If it fails, it has answered the request.
func Accept(w http.ResponseWriter, r *http.Request) (Socket, error) {
	return websocket.Accept(hijacker{w}, r, &websocket.AcceptOptions{InsecureSkipVerify: true})
}

// hijacker hands out a connection that never returns io.EOF.
type hijacker struct{ http.ResponseWriter }

// Hijack implements http.Hijacker.
func (h hijacker) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffered, err := http.NewResponseController(h.ResponseWriter).Hijack()
	return acceptedConn{conn}, buffered, err
}

type acceptedConn struct{ net.Conn }

// Read implements io.Reader.
func (c acceptedConn) Read(p []byte) (int, error) { return ReadUntilHangUp(c.Conn, p) }
