package proxy

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"time"
)

// Hijack takes over the connection, as for a WebSocket. Writes still give up on a client that does not read. The proxy
// closes the underlying connection after the handler has returned.
func (w *Response) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	w.takenOver.Add(1) // before the server forgets the connection
	conn, buffers, err := w.control.Hijack()
	if err != nil {
		w.takenOver.Add(-1)
		return nil, nil, fmt.Errorf("take over the connection: %w", err)
	}
	w.hijacked = &hijackedConn{Conn: conn, timeout: w.config.ClientTimeout}
	return w.hijacked, bufio.NewReadWriter(buffers.Reader, bufio.NewWriter(w.hijacked)), nil
}

// Hijacked reports whether the handler has taken over the connection.
func (w *Response) Hijacked() bool { return w.hijacked != nil }

// MaxBody returns the limit for the body of a request, which also applies to a WebSocket message.
func (w *Response) MaxBody() int64 { return w.config.MaxBody }

// hijackedConn is a connection that a handler has taken over. The handler must not set its deadlines.
type hijackedConn struct {
	net.Conn
	timeout time.Duration
	closed  atomic.Bool
}

// Write writes b, and gives the client the full timeout for each stride of bytes.
func (c *hijackedConn) Write(b []byte) (written int, err error) {
	for written < len(b) && err == nil {
		// This fails only on a closed connection, and then the write fails too.
		_ = c.SetWriteDeadline(time.Now().Add(c.timeout))
		// Check after setting the deadline. Otherwise, that call could silently replace the deadline of Close.
		if c.closed.Load() {
			return written, net.ErrClosed
		}
		var n int
		n, err = c.Conn.Write(b[written:min(written+stride, len(b))])
		written += n
	}
	return written, err
}

// Close makes all reads and writes fail, and closes the writing side of the socket. linger later closes the socket
// itself.
func (c *hijackedConn) Close() error {
	if c.closed.Swap(true) {
		return nil
	}
	err := c.SetDeadline(time.Unix(1, 0))
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok && err == nil {
		err = half.CloseWrite()
	}
	return err
}

// linger closes the connection once the client has closed its side, or after the timeout. If data arrived at a closed
// socket, the kernel would reset the connection and drop what the client has not read yet.
func (c *hijackedConn) linger() {
	// Errors are ignored, because the connection is closed in any case.
	_ = c.Close()
	_ = c.SetReadDeadline(time.Now().Add(c.timeout))
	_, _ = io.Copy(io.Discard, c.Conn)
	_ = c.Conn.Close()
}
