// Package transfer copies large objects, and the executables and directory snapshots of jobs, from one node to another.
//
// It deals only with connections, keys, files and memory. It does not know who needs an object or for how long. A node
// calls Serve on every transfer connection that another node opens, and has one Client for each node that it reads
// from. The connections use crypto/tls and carry nothing else, so a large value never delays a message.
//
// On a fast network, the TLS cipher limits a transfer: encrypting and decrypting take more CPU time than sending and
// receiving. BenchmarkGigabyte measures both.
//
// # Format
//
// The node that opened the connection sends requests, and the remote node answers them in order. Numbers are
// little-endian.
//
//	request  0  op        1: get the length, 2: send a range, 3: send a range of a stamped object, 4: like 3, and relay it
//	         1  kind      1: an object, 2: the executable of a job, 3: a snapshot, 4: a checkpoint
//	         2  zero      2 bytes
//	         4  id        20 bytes; a shorter id is padded with zeros
//	        24  offset    8 bytes, first byte of the range
//	        32  length    4 bytes, length of the range; at most 64 MiB
//	        36  stamp     4 bytes; 0 exactly for ops 1 and 2
//	        40  size      8 bytes, expected total length; offset, length and size are 0 for op 1
//
//	answer   0  status    1: OK, 2: gone, 3: wrong size, 4: read failed, 5: malformed request, 6: not yet (only for ops 3 and 4)
//	         1  zero      3 bytes
//	         4  reason    4 bytes, length of the error text that follows; 0 with status 1, and at most 1 KiB
//	         8  size      8 bytes, total length; set with status 1 and 3
//	        16  the error text, or the bytes of the range
//
// The server closes the connection after a malformed request, and when a source fails in the middle of a range.
//
// With ops 3 and 4, the server may itself still be receiving the object. If the range does not arrive there soon, the
// server answers "not yet", and the client asks again. A wait for a live node therefore never looks like a stall.
package transfer

import (
	"context"
	"encoding/hex"
	"errors"
	"io"
	"time"
)

const (
	// stallTimeout is how long a remote node may go without sending or accepting data while a transfer waits for it.
	stallTimeout = 10 * time.Second
	// notYetAfter is how long a server waits for a range of a stamped object before it answers "not yet". The request
	// occupies one of the client's few connections for that time.
	notYetAfter = 100 * time.Millisecond
	// notYetMax is how long a client accepts only that answer before it returns ErrNotYet, so that its caller can look
	// for a better source. It is short, because an outdated list of copies can make two nodes wait for each other.
	notYetMax = 5 * time.Second
	// idleMax is how long a server keeps an unused connection open. It is longer than a Client keeps one.
	idleMax = 5 * time.Minute
	// pieceBytes is how much is read and encrypted at a time. It fits into a core's cache.
	pieceBytes = 256 << 10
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
	// ErrNotYet means that the remote node answers, but has itself been waiting for the data for a minute.
	ErrNotYet = errors.New("the remote node is still waiting for the data")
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
)

// String returns the name of the kind for messages.
func (k Kind) String() string {
	if k == KindExecutable {
		return "executable of job"
	}
	return "object"
}

// Key names the data to transfer.
type Key struct {
	Kind Kind
	ID   [20]byte
	// Stamp identifies the bytes of an object, which may have had other values under the same id. If it is 0, the
	// remote node sends the value that it has.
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
	// Await, if it is not nil, waits until a range of the data can be read. Its offset does not include Offset.
	Await func(ctx context.Context, offset, length int64) error
	// Close, if it is not nil, is called when the source is no longer needed. The data may move afterwards.
	Close func()
}
