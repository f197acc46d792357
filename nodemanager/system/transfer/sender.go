package transfer

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mobula-dev/mobula/internal/tlsbatch"
)

// pieceStart is where the bytes of a piece begin in their buffer. It is the start of a page, because some processors
// copy much more slowly to a place that is just behind the source's place in its page.
const pieceStart = 4096

// piece is a buffer for an answer's header and the bytes that follow it, which are sent in one write.
type piece [pieceStart + pieceBytes]byte

var pieces = sync.Pool{New: func() any { return new(piece) }}

// sealedPiece is a buffer for a piece after encryption. TLS records are slightly longer than their content.
type sealedPiece [answerBytes + pieceBytes + pieceBytes/64]byte

var sealedPieces = sync.Pool{New: func() any { return new(sealedPiece) }}

// sender writes the answers of a connection. Its methods may be called from any goroutine.
type sender struct {
	nc net.Conn
	// queue is the transport underneath nc, or nil. It sends many TLS records in one system call instead of one call
	// per 16 KiB, which saves 5 to 15% of the CPU time of a large transfer.
	queue *tlsbatch.Queue
	// written counts the writes.
	written atomic.Uint64

	// writing has an element during a write, and guards failed. It is no mutex, so that a wait for it lets the virtual
	// time of a simulation pass.
	writing chan struct{}
	failed  error
}

// send writes whole answers. If the remote node does not accept them within stallTimeout, it closes the connection.
func (s *sender) send(b []byte) error {
	s.writing <- struct{}{}
	defer func() { <-s.writing }()
	if s.failed == nil {
		if s.failed = s.write(b); s.failed != nil {
			hangUp(s.nc)
		}
	}
	s.written.Add(1)
	return s.failed
}

func (s *sender) write(b []byte) error {
	if err := s.nc.SetWriteDeadline(time.Now().Add(stallTimeout)); err != nil {
		return err
	}
	if s.queue == nil {
		return writeAll(s.nc, b)
	}
	buffer, _ := sealedPieces.Get().(*sealedPiece)
	defer sealedPieces.Put(buffer)
	s.queue.Hold() // a request has arrived, so the handshake is complete
	if own := s.queue.Take(buffer[:0]); len(own) > 0 {
		if err := writeAll(s.queue.Conn, own); err != nil {
			s.queue.Take(nil)
			return err
		}
	}
	err := writeAll(s.nc, b)
	sealed := s.queue.Take(nil)
	if err != nil {
		return err
	}
	return writeAll(s.queue.Conn, sealed)
}

func writeAll(w io.Writer, b []byte) error {
	_, err := w.Write(b)
	return err
}

// hangUp closes a connection at once. The Close method of TLS would first send an alert, which blocks if the peer is
// not reading.
func hangUp(nc net.Conn) {
	if t, ok := nc.(interface{ NetConn() net.Conn }); ok {
		_ = t.NetConn().Close() // the connection is unusable even if this fails
	}
	_ = nc.Close()
}
