// Package resume is the state of one end of a byte stream that outlives its connections. It has no clock and does no
// I/O.
//
// Each end numbers the bytes that it sends, and keeps them until the other end has acknowledged them. Bytes travel in
// chunks, which a connection delivers whole or not at all. On a new connection, each end first says how many bytes it
// has received, and the other end continues from there.
//
// Invariants:
//   - The other end receives every byte exactly once, in order.
//   - The bytes of one Append are in one chunk.
//   - A chunk never changes after Next has returned it.
package resume

import (
	"fmt"
	"slices"
)

const (
	// ChunkBytes is the length up to which appends share a chunk.
	ChunkBytes = 256 << 10
	// ackBytes is how many received bytes make an acknowledgement due. It is an eighth of what a sender of large values
	// has in flight.
	ackBytes = 512 << 10
	// sparesMax limits the buffers that are kept for reuse.
	sparesMax = 32
)

// State is one end of a stream. The zero value has sent and received nothing, and waits for the other end's position.
type State struct {
	chunks  [][]byte // not acknowledged, oldest first
	acked   uint64   // the number of the first byte of chunks
	backlog int      // the bytes in chunks
	frozen  int      // how many chunks Next has returned on any connection
	sent    int      // how many chunks Next has returned on this connection
	resumed bool     // whether the other end has acknowledged on this connection

	received, reported uint64

	released [][]byte // acknowledged buffers, which the caller of Next may still be reading
	spares   [][]byte
}

// Append copies parts to the end of the stream.
func (s *State) Append(parts ...[]byte) {
	size := 0
	for _, p := range parts {
		size += len(p)
	}
	if size == 0 {
		return
	}
	if n := len(s.chunks); n == s.frozen || len(s.chunks[n-1])+size > ChunkBytes {
		s.chunks = append(s.chunks, make([]byte, 0, size))
	}
	last := &s.chunks[len(s.chunks)-1]
	for _, p := range parts {
		*last = append(*last, p...)
	}
	s.backlog += size
}

// Buffer returns ChunkBytes bytes of any content, for AppendBuffer.
func (s *State) Buffer() []byte {
	if len(s.spares) == 0 {
		return make([]byte, ChunkBytes)
	}
	b := s.spares[len(s.spares)-1]
	s.spares = slices.Delete(s.spares, len(s.spares)-1, len(s.spares))
	return b[:ChunkBytes]
}

// AppendBuffer is Append without a copy. It takes over a slice that is not empty.
func (s *State) AppendBuffer(b []byte) {
	s.chunks = append(s.chunks, b)
	s.backlog += len(b)
}

// DropSpares frees the buffers that are kept for reuse.
func (s *State) DropSpares() { s.spares = nil }

// Backlog returns how many bytes are not acknowledged.
func (s *State) Backlog() int { return s.backlog }

// Reconnect says that the next chunks go over a new connection.
func (s *State) Reconnect() { s.sent, s.resumed = 0, false }

// Resumed reports whether the other end has acknowledged on this connection.
func (s *State) Resumed() bool { return s.resumed }

// Next returns the next chunk to send, or nil. The chunk is valid until the next call.
func (s *State) Next() []byte {
	s.spares = append(s.spares, s.released...)
	s.released = nil
	if !s.resumed || s.sent == len(s.chunks) {
		return nil
	}
	s.sent++
	s.frozen = max(s.frozen, s.sent)
	return s.chunks[s.sent-1]
}

// Acknowledge records how many bytes the other end has received in total. It fails, and changes nothing, if that cannot
// be true.
func (s *State) Acknowledge(total uint64) error {
	n, at := 0, s.acked
	for ; at < total && n < s.frozen; n++ {
		at += uint64(len(s.chunks[n]))
	}
	if at != total {
		return fmt.Errorf("the other end acknowledges %d bytes, and no chunk that was sent ends there", total)
	}
	for _, chunk := range s.chunks[:n] {
		s.backlog -= len(chunk)
		if cap(chunk) == ChunkBytes && len(s.released)+len(s.spares) < sparesMax {
			s.released = append(s.released, chunk)
		}
	}
	clear(s.chunks[:n])
	s.chunks, s.acked, s.frozen, s.sent, s.resumed = s.chunks[n:], total, s.frozen-n, max(0, s.sent-n), true
	return nil
}

// Receive counts a chunk that has arrived.
func (s *State) Receive(size int) { s.received += uint64(size) }

// AckDue reports whether so much has arrived that the other end should be told now.
func (s *State) AckDue() bool { return s.received-s.reported >= ackBytes }

// Ack returns the number to send as an acknowledgement.
func (s *State) Ack() uint64 {
	s.reported = s.received
	return s.received
}
