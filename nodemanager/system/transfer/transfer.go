// Package transfer copies large objects, programs, directory snapshots and checkpoints from one node to another.
//
// It deals only with connections, keys, files and memory. It does not know who needs an object, or which node is its
// best source. A node calls Serve on every transfer connection that another node opens, and has one Client for each
// node that it reads from. The connections carry nothing else, so a large value never delays a message.
//
// Many requests share a connection. The server answers them in pieces, and chooses the request for each piece. So a
// short value passes long ones, and a value that the server is still receiving delays no other.
//
// On a fast network, the TLS cipher limits a transfer: encrypting and decrypting take more CPU time than sending and
// receiving. BenchmarkGigabyte measures both. A Client therefore opens further connections once the first proves fast.
//
// # Format
//
// The node that opened the connection sends requests. Numbers are little-endian.
//
//	request  0  op        1: get the length, 2: send a range, 3: send a range of stamped data, 4: like 3, and relay it,
//	                      5: cancel the request with this number
//	         1  kind      1: an object, 2: the executable of a job, 3: a snapshot, 4: a checkpoint,
//	                      5: the program of a restorable actor
//	         2  zero      2 bytes
//	         4  id        20 bytes; a shorter id is padded with zeros
//	        24  offset    8 bytes, first byte of the range
//	        32  length    4 bytes, length of the range; at most 64 MiB
//	        36  stamp     4 bytes; not 0 exactly for ops 3 and 4
//	        40  size      8 bytes, expected total length; offset, length and size are 0 for op 1
//	        48  number    4 bytes, which the answers repeat
//	        52  fetch     4 bytes, the same for all ranges of one fetch, and larger for a later fetch
//
//	answer   0  status    1: OK, 2: gone, 3: wrong size, 4: read failed, 5: malformed request, 6: not yet, 7: heartbeat
//	         1  zero      3 bytes
//	         4  length    4 bytes, the number of bytes that follow: at most 256 KiB with status 1, and otherwise 1 KiB
//	         8  size      8 bytes, total length; set with status 1 and 3
//	        16  number    4 bytes, that of the request
//	        20  the next bytes of the range, or the error text
//
// A request ends with the last byte of its range, or with a status from 2 to 6. The server closes the connection after
// a malformed request. While requests are open and it has nothing to send, it sends heartbeats. A wait for a live node
// therefore never looks like a stall.
package transfer

import (
	"encoding/hex"
	"errors"
	"io"
	"time"
)

const (
	// stallTimeout is how long a remote node may go without sending or accepting data while a transfer waits for it.
	stallTimeout = 10 * time.Second
	// heartbeatInterval is how often a server shows that it is alive while it has nothing to send.
	heartbeatInterval = 250 * time.Millisecond
	// notYetAfter is how long a request waits for bytes that the server lacks, if the connection carries no other bytes
	// either. The answer is then "not yet", so that the reader can look for a better source. The time is short, because
	// an outdated list of copies can make two nodes wait for each other.
	notYetAfter = 5 * time.Second
	// notYetMax is how long such a request waits while the connection carries the bytes of other requests.
	notYetMax = time.Minute
	// idleMax is how long a server keeps an unused connection open. It is longer than a Client keeps one.
	idleMax = 5 * time.Minute
	// pieceBytes is the most that is read and encrypted at a time. It fits into a core's cache.
	pieceBytes = 256 << 10
	// relayBytes is the least that a node passes on while it is still receiving. Each relay delays a value by that
	// much.
	relayBytes = 32 << 10
	// fetchesMax is how many fetches a Client runs at a time. Further callers wait.
	fetchesMax = 1024
	// rangesAhead is how many ranges a fetch requests on one connection, so that it never waits for a round trip.
	rangesAhead = 2
)

var (
	// ErrGone means that the remote node no longer has the data. The find function of Serve may return an error that
	// wraps it.
	ErrGone = errors.New("the remote node no longer has the data")
	// ErrSize means that the data does not have the expected length.
	ErrSize = errors.New("the data has a different length on the remote node")
	// ErrRefused means that the remote node has the data but cannot send it, or does not understand the request. The
	// error includes the remote node's reason.
	ErrRefused = errors.New("the remote node cannot send the data")
	// ErrDisconnected means that connections to the remote node repeatedly broke or could not be opened.
	ErrDisconnected = errors.New("the connection to the remote node failed")
	// ErrStalled means that the remote node has sent nothing for ten seconds.
	ErrStalled = errors.New("the remote node sent nothing")
	// ErrNotYet means that the remote node answers, but has itself been waiting for the data for a long time.
	ErrNotYet = errors.New("the remote node is still waiting for the data")
	// ErrNoBuffer means that this node has no memory for the data. No other source would help.
	ErrNoBuffer = errors.New("the buffer cannot be prepared")
	// ErrClosed means that the Client was closed.
	ErrClosed = errors.New("the client is closed")
)

// Kind is the kind of data that a Key names.
type Kind uint8

const (
	// KindObject: the bytes of an object; ID is its id.
	KindObject Kind = 1
	// KindExecutable: the executable of a job; ID is the job's id, padded with zeros.
	KindExecutable Kind = 2
	// KindSnapshot: an archive of a directory that a job sends to its workers; ID is the hash that names it, padded
	// with zeros.
	KindSnapshot Kind = 3
	// KindCheckpoint: the file of a large checkpoint; ID is the actor's id and a hash of the version.
	KindCheckpoint Kind = 4
	// KindProgram: the Go program of a restorable actor; ID is the beginning of its SHA-256.
	KindProgram Kind = 5
)

// String returns the name of the kind for messages.
func (k Kind) String() string {
	switch k {
	case KindExecutable:
		return "executable of job"
	case KindSnapshot:
		return "snapshot"
	case KindCheckpoint:
		return "checkpoint"
	case KindProgram:
		return "program"
	default:
		return "object"
	}
}

// Key names the data to transfer.
type Key struct {
	Kind Kind
	ID   [20]byte
	// Stamp identifies the bytes, because the same id may have named other bytes before. If it is 0, the remote node
	// sends the complete data that it has.
	Stamp uint32
	// Relay asks the remote node to pull a stamped object that it does not have. Without a stamp, it always does that.
	Relay bool
}

// String returns the kind and the id.
func (k Key) String() string {
	if k.Kind == KindExecutable {
		return k.Kind.String() + " " + hex.EncodeToString(k.ID[:16])
	}
	return k.Kind.String() + " " + hex.EncodeToString(k.ID[:])
}

// Source is the location of the data that a Key names.
type Source struct {
	// File contains the data, which starts at Offset and is Size bytes long.
	File   io.ReaderAt
	Offset int64
	Size   int64
	// Close, if it is not nil, is called when the source is no longer needed. The data may move afterwards.
	Close func()

	download *Download // nil if all bytes are there
}

// release calls Close, at most once.
func (s *Source) release() {
	if s.Close != nil {
		s.Close()
	}
	s.Close = nil
}
