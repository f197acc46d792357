package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/mobula-dev/mobula/internal/tlsbatch"
)

// piece is a buffer for an answer's header and the bytes that follow it, which are sent in one write.
type piece [answerBytes + pieceBytes]byte

var pieces = sync.Pool{New: func() any { return new(piece) }}

// sealedPiece is a buffer for a piece after encryption. TLS records are slightly longer than their content.
type sealedPiece [answerBytes + pieceBytes + pieceBytes/64]byte

var sealedPieces = sync.Pool{New: func() any { return new(sealedPiece) }}

// Serve answers a remote node's requests until the connection ends, and then closes it. It calls find for each request,
// one at a time. The context of find is cancelled when the client must get an answer, and find then returns the
// context's cause. Serve returns an error for a fault of the remote node or of a source, and nil if the connection
// simply ended.
func Serve(nc net.Conn, find func(context.Context, Key) (Source, error)) error {
	s := server{nc: nc, find: find, queue: tlsbatch.Of(nc)}
	for {
		if err := s.next(); err != nil {
			hangUp(nc)
			if isDisconnect(err) {
				return nil
			}
			return fmt.Errorf("serve %v: %w", nc.RemoteAddr(), err)
		}
	}
}

// isDisconnect reports whether an error only means that the connection has ended, because the remote node died, closed
// it or abandoned its request.
func isDisconnect(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) || errors.Is(err, io.ErrClosedPipe) ||
		errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// hangUp closes a connection at once. The Close method of TLS would first send an alert, which blocks if the peer is
// not reading.
func hangUp(nc net.Conn) {
	if t, ok := nc.(interface{ NetConn() net.Conn }); ok {
		_ = t.NetConn().Close() // the connection is unusable even if this fails
	}
	_ = nc.Close()
}

// server answers the requests on one connection. It reads the next request only after it has answered the previous one,
// so it queues none itself.
type server struct {
	nc   net.Conn
	find func(context.Context, Key) (Source, error)
	// queue is the transport underneath nc, or nil. It sends many TLS records in one system call instead of one call
	// per 16 KiB, which saves 5 to 15% of the CPU time of a large transfer.
	queue *tlsbatch.Queue
}

// next answers one request.
func (s *server) next() error {
	var b [requestBytes]byte
	if err := s.nc.SetReadDeadline(time.Now().Add(idleMax)); err != nil {
		return err
	}
	if _, err := io.ReadFull(s.nc, b[:]); err != nil {
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return io.EOF // the connection has been idle for too long
		}
		return err
	}
	r, err := decodeRequest(&b)
	if err != nil {
		return errors.Join(err, s.reply(answer{status: statusMalformed, reason: err.Error()}))
	}
	limit, cause := stallTimeout, context.DeadlineExceeded
	if r.key.Stamp != 0 {
		limit, cause = notYetAfter, ErrNotYet
	}
	ctx, cancel := context.WithTimeoutCause(context.Background(), limit, cause)
	defer cancel()
	source, err := s.find(ctx, r.key)
	if err != nil {
		return s.reply(refusal(err))
	}
	if source.Close != nil {
		defer source.Close()
	}
	switch {
	case r.op == askSize:
		return s.reply(answer{status: statusOK, size: source.Size})
	case r.size != source.Size:
		return s.reply(answer{status: statusSize, size: source.Size})
	case source.Await != nil:
		if err := source.Await(ctx, r.offset, r.length); err != nil {
			return s.reply(refusal(err))
		}
	}
	return s.send(r, source)
}

func refusal(err error) answer {
	switch {
	case errors.Is(err, ErrGone):
		return answer{status: statusGone}
	case errors.Is(err, ErrNotYet):
		return answer{status: statusNotYet}
	default:
		return answer{status: statusFailed, reason: err.Error()}
	}
}

// reply sends an answer that has no data.
func (s *server) reply(a answer) error { return s.write(a.appendTo(nil)) }

// write sends b. It fails if the remote node does not accept it within stallTimeout.
func (s *server) write(b []byte) error {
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
			return err
		}
	}
	if err := writeAll(s.nc, b); err != nil {
		return err
	}
	return writeAll(s.queue.Conn, s.queue.Take(nil))
}

func writeAll(w io.Writer, b []byte) error {
	_, err := w.Write(b)
	return err
}

// send answers with a range. It reads the first piece before it sends the header, so that an unreadable source causes
// an error answer instead of a broken connection.
func (s *server) send(r request, source Source) error {
	p, _ := pieces.Get().(*piece)
	defer pieces.Put(p)
	before := len(answer{status: statusOK, size: source.Size}.appendTo(p[:0]))
	for done := int64(0); ; before = 0 {
		n := min(r.length-done, pieceBytes)
		filled := p[:before+int(n)]
		if got, err := source.File.ReadAt(filled[before:], source.Offset+r.offset+done); int64(got) < n {
			err = fmt.Errorf("read %v: %w", r.key, err)
			if done == 0 {
				return s.reply(refusal(err))
			}
			return err
		}
		if err := s.write(filled); err != nil {
			return err
		}
		if done += n; done == r.length {
			return nil
		}
	}
}
