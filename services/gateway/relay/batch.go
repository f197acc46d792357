package relay

import (
	"context"
	"io"
	"net/http"
	"sync"

	"github.com/coder/websocket"

	"github.com/mobula-dev/mobula/services/gateway/internal/link"
)

// The WebSocket library masks a client's message in a buffer of 4 KiB, and writes that buffer each time it is full. The
// types in this file collect those writes, so that a message takes one system call instead of 64.

// batchingTransport puts a batch beneath the connection that a request upgrades to.
type batchingTransport struct {
	next  http.RoundTripper
	batch *batch
}

// RoundTrip implements http.RoundTripper.
func (t *batchingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	answer, err := t.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	if conn, upgraded := answer.Body.(io.ReadWriteCloser); upgraded {
		t.batch = &batch{ReadWriteCloser: conn}
		answer.Body = t.batch
	}
	return answer, nil
}

// batch is a connection that holds back the writes between begin and end.
type batch struct {
	io.ReadWriteCloser

	// guards the fields below, and orders the writes: the library answers pings on the goroutine that reads
	mu      sync.Mutex
	holding bool
	held    []byte
}

// Read implements io.Reader.
func (b *batch) Read(p []byte) (int, error) { return link.ReadUntilHangUp(b.ReadWriteCloser, p) }

// Write implements io.Writer.
func (b *batch) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.holding {
		return b.ReadWriteCloser.Write(p)
	}
	b.held = append(b.held, p...)
	return len(p), nil
}

func (b *batch) begin() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.holding, b.held = true, b.held[:0]
}

func (b *batch) end() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.holding = false
	_, err := b.ReadWriteCloser.Write(b.held)
	return err
}

// batchedSocket is a WebSocket that writes each message at once.
type batchedSocket struct {
	*websocket.Conn
	batch *batch
}

// Write sends a message. Calls must not overlap.
func (s *batchedSocket) Write(ctx context.Context, kind websocket.MessageType, p []byte) error {
	s.batch.begin()
	if err := s.Conn.Write(ctx, kind, p); err != nil {
		return err
	}
	return s.batch.end()
}
