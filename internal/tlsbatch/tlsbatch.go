// Package tlsbatch lets the writer of a TLS connection decide when and how its records are sent: many records in one
// system call, or without waiting for room in the socket. Package tls writes each record separately, and blocks.
package tlsbatch

import (
	"net"
	"sync"
)

// Queue is the connection beneath TLS, as in tls.Server(tlsbatch.Beneath(nc), config). Before Hold, writes go directly
// to the underlying connection.
type Queue struct {
	net.Conn // the underlying connection, to which the records are finally sent

	read func([]byte) (int, error) // see ReadWith

	mu      sync.Mutex // guards the fields below
	holding bool
	out     []byte
}

// Beneath returns a connection to put beneath TLS.
func Beneath(nc net.Conn) *Queue { return &Queue{Conn: nc} }

// Of returns the Queue beneath a TLS connection, or nil.
func Of(nc net.Conn) *Queue {
	if t, ok := nc.(interface{ NetConn() net.Conn }); ok {
		q, _ := t.NetConn().(*Queue)
		return q
	}
	return nil
}

// Hold makes the queue buffer all later records, which Take then returns. Call it after the handshake, and before any
// data is written.
func (q *Queue) Hold() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.holding = true
}

// Take returns the records that have been written since the previous call. They may include TLS's own control records.
// The caller must send them to Conn in this order. The queue reuses next as the buffer for later records.
func (q *Queue) Take(next []byte) []byte {
	q.mu.Lock()
	defer q.mu.Unlock()
	out := q.out
	q.out = next[:0]
	return out
}

// ReadWith makes the queue call read instead of Conn.Read. It must not be called during a Read.
func (q *Queue) ReadWith(read func([]byte) (int, error)) { q.read = read }

// Read implements net.Conn.
func (q *Queue) Read(b []byte) (int, error) {
	if q.read != nil {
		return q.read(b)
	}
	return q.Conn.Read(b)
}

// Write implements net.Conn.
func (q *Queue) Write(b []byte) (int, error) {
	q.mu.Lock()
	if q.holding {
		q.out = append(q.out, b...)
		q.mu.Unlock()
		return len(b), nil
	}
	q.mu.Unlock()
	return q.Conn.Write(b)
}
