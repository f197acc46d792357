package transfer

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
)

const (
	// RequestBytes is the length of a request.
	RequestBytes = 56
	answerBytes  = 20
	// rangeMax bounds how long a source is in use for one request.
	rangeMax  = 64 << 20
	reasonMax = 1 << 10
	// sizeMax is far larger than any value, and far too small for offsets to overflow.
	sizeMax = 1 << 48
)

// errMalformed means that the peer does not follow the wire format.
var errMalformed = errors.New("malformed")

// op is the operation of a request.
type op uint8

const (
	askSize  op = 1
	askRange op = 2
	// On the wire, these replace askRange if the key has a stamp.
	askStamped    op = 3
	askRelayed    op = 4
	cancelRequest op = 5
)

// request is a request from a Client.
type request struct {
	op  op
	key Key
	byteRange
	// size is the total length that the client expects.
	size int64
	// number identifies the request on its connection, and fetch is the same for all ranges of one fetch.
	number, fetch uint32
}

// byteRange is a range of bytes.
type byteRange struct{ offset, length int64 }

// appendTo appends the encoded request to a buffer.
func (r request) appendTo(buffer []byte) []byte {
	var b [RequestBytes]byte
	b[0], b[1], b[2], b[3] = byte(r.op), byte(r.key.Kind), 0, 0
	switch {
	case r.key.Stamp != 0 && r.key.Relay:
		b[0] = byte(askRelayed)
	case r.key.Stamp != 0:
		b[0] = byte(askStamped)
	}
	copy(b[4:24], r.key.ID[:])
	binary.LittleEndian.PutUint64(b[24:], uint64(r.offset))
	binary.LittleEndian.PutUint64(b[32:], uint64(r.length)|uint64(r.key.Stamp)<<32)
	binary.LittleEndian.PutUint64(b[40:], uint64(r.size))
	binary.LittleEndian.PutUint32(b[48:], r.number)
	binary.LittleEndian.PutUint32(b[52:], r.fetch)
	return append(buffer, b[:]...)
}

// decodeRequest decodes a request and checks that its range is within its size. An error wraps errMalformed.
func decodeRequest(b *[RequestBytes]byte) (request, error) {
	r := request{op: op(b[0]), key: Key{Kind: Kind(b[1]), ID: [20]byte(b[4:24])}}
	r.number, r.fetch = binary.LittleEndian.Uint32(b[48:]), binary.LittleEndian.Uint32(b[52:])
	offset, length, size := binary.LittleEndian.Uint64(b[24:]), binary.LittleEndian.Uint64(b[32:]),
		binary.LittleEndian.Uint64(b[40:])
	if stamp := uint32(length >> 32); stamp != 0 && (r.op == askStamped || r.op == askRelayed) {
		r.op, r.key.Stamp, r.key.Relay, length = askRange, stamp, r.op == askRelayed, uint64(uint32(length))
	}
	switch {
	case r.op != askSize && r.op != askRange && r.op != cancelRequest:
		return r, fmt.Errorf("%w request: it asks for %d, which is neither a length nor a range", errMalformed, r.op)
	case r.key.Kind < KindObject || r.key.Kind > KindProgram:
		return r, fmt.Errorf("%w request: unknown kind %d", errMalformed, r.key.Kind)
	case b[2]|b[3] != 0:
		return r, fmt.Errorf("%w request: bytes 2 and 3 are %x, not zero", errMalformed, b[2:4])
	case r.op == askSize && offset|length|size != 0:
		return r, fmt.Errorf("%w request: a request for the length has a range", errMalformed)
	case size > sizeMax || offset > size || length > size-offset:
		return r, fmt.Errorf("%w request: %d bytes at offset %d exceed the size %d", errMalformed, length, offset, size)
	case length > rangeMax:
		return r, fmt.Errorf("%w request: a range of %d bytes is longer than %d", errMalformed, length, rangeMax)
	}
	r.byteRange, r.size = byteRange{offset: int64(offset), length: int64(length)}, int64(size)
	return r, nil
}

// status is the first byte of an answer.
type status uint8

const (
	statusOK        status = 1
	statusGone      status = 2
	statusSize      status = 3
	statusFailed    status = 4
	statusMalformed status = 5
	statusNotYet    status = 6
	statusHeartbeat status = 7
)

// answer is the header that precedes a piece of a range, or reports why there is none.
type answer struct {
	status status
	number uint32
	size   int64
	// length is the number of bytes that follow. They are the piece, or else the reason.
	length int
	reason string
}

// appendTo appends the encoded answer and its reason to b. It truncates a reason that is too long.
func (a answer) appendTo(b []byte) []byte {
	reason := a.reason
	if len(reason) > reasonMax {
		reason = strings.ToValidUTF8(reason[:reasonMax], "")
	}
	if a.status != statusOK {
		a.length = len(reason)
	}
	b = append(b, byte(a.status), 0, 0, 0)
	b = binary.LittleEndian.AppendUint32(b, uint32(a.length))
	b = binary.LittleEndian.AppendUint64(b, uint64(a.size))
	b = binary.LittleEndian.AppendUint32(b, a.number)
	return append(b, reason...)
}

// decodeAnswer decodes an answer's header. An error wraps errMalformed.
func decodeAnswer(b *[answerBytes]byte) (answer, error) {
	a := answer{status: status(b[0]), number: binary.LittleEndian.Uint32(b[16:])}
	length, size := binary.LittleEndian.Uint32(b[4:]), binary.LittleEndian.Uint64(b[8:])
	if a.status < statusOK || a.status > statusHeartbeat || b[1]|b[2]|b[3] != 0 || size > sizeMax ||
		length > pieceBytes || a.status != statusOK && length > reasonMax {
		return a, fmt.Errorf("%w answer: %x", errMalformed, b[:])
	}
	a.size, a.length = int64(size), int(length)
	return a, nil
}

// err converts the answer's status to an error, which is nil for statusOK.
func (a answer) err(expected int64) error {
	switch a.status {
	case statusOK:
		return nil
	case statusGone:
		return ErrGone
	case statusSize:
		return fmt.Errorf("%w: %d bytes, expected %d", ErrSize, a.size, expected)
	case statusNotYet:
		return ErrNotYet
	case statusFailed, statusMalformed, statusHeartbeat:
	}
	return fmt.Errorf("%w: %s", ErrRefused, a.reason)
}
