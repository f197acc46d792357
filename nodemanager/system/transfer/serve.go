package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/mobula-dev/mobula/internal/tlsbatch"
)

// answeringMax is how many requests of a connection are answered at a time. It is more than a Client has open, because
// a request that the client regards as over takes a moment to end.
const answeringMax = 2 * fetchesMax * rangesAhead

// findingMax is how long a request keeps its turn while it looks for its data.
const findingMax = 5 * time.Millisecond

// Serve answers a remote node's requests until the connection ends, and then closes it. It calls find from many
// goroutines, at least once for each request. The context of find is cancelled when the client must get an answer, and
// find then returns the context's cause. Serve returns an error for a fault of the remote node, and nil if the
// connection simply ended. All sources are closed by then.
func Serve(nc net.Conn, find func(context.Context, Key) (Source, error)) error {
	s := server{
		find: find, out: sender{nc: nc, queue: tlsbatch.Of(nc), writing: make(chan struct{}, 1)}, began: time.Now(),
		slots: make(chan struct{}, answeringMax), open: make(map[uint32]context.CancelFunc),
	}
	ctx, cancel := context.WithCancel(context.Background())
	var err error
	for err == nil {
		err = s.next(ctx, nc)
	}
	cancel()
	hangUp(nc)
	s.running.Wait()
	if errors.Is(err, net.ErrClosed) { // A write that fails closes the connection.
		err = cmp.Or(s.out.failed, err)
	}
	if isDisconnect(err) {
		return nil
	}
	return fmt.Errorf("serve %v: %w", nc.RemoteAddr(), err)
}

// isDisconnect reports whether an error only means that the connection has ended, because the remote node died or
// closed it.
func isDisconnect(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) || errors.Is(err, io.ErrClosedPipe) ||
		errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// server answers the requests on one connection, each in a goroutine of its own.
type server struct {
	find    func(context.Context, Key) (Source, error)
	out     sender
	turns   turns
	running sync.WaitGroup
	slots   chan struct{} // has an element for each request that is being answered
	began   time.Time
	sentAt  atomic.Int64 // when the latest piece was sent, as the time since began

	mu      sync.Mutex                    // guards the fields below
	open    map[uint32]context.CancelFunc // the requests that are being answered, by number
	beating bool                          // a goroutine sends heartbeats
}

// next reads one request, and starts to answer it.
func (s *server) next(ctx context.Context, nc net.Conn) error {
	var b [RequestBytes]byte
	if err := nc.SetReadDeadline(time.Now().Add(idleMax)); err != nil {
		return err
	}
	switch n, err := io.ReadFull(nc, b[:]); {
	case errors.Is(err, os.ErrDeadlineExceeded) && n == 0 && len(s.slots) > 0:
		return nil
	case errors.Is(err, os.ErrDeadlineExceeded):
		return io.EOF // the connection has been idle for too long
	case err != nil:
		return err
	}
	r, err := decodeRequest(&b)
	if err != nil {
		a := answer{status: statusMalformed, number: r.number, reason: err.Error()}
		return errors.Join(err, s.out.send(a.appendTo(nil)))
	}
	if r.op == cancelRequest {
		s.end(r.number)
		return nil
	}
	s.slots <- struct{}{}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.beating {
		s.beating = true
		s.running.Go(func() { s.beat(ctx) })
	}
	wanted, cancel := context.WithCancel(ctx)
	s.open[r.number] = cancel
	s.running.Go(func() {
		if err := s.answer(wanted, r); err != nil && wanted.Err() == nil {
			_ = s.out.send(refusal(r, err).appendTo(nil)) // Serve reports a failed write.
		}
		s.end(r.number)
		<-s.slots
	})
	return nil
}

// end stops answering a request, if it is still open.
func (s *server) end(number uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if cancel := s.open[number]; cancel != nil {
		cancel()
		delete(s.open, number)
	}
}

// beat sends heartbeats until no request is open. It sends none while a request has the turn, so a disk that hangs
// looks like a stall to the client.
func (s *server) beat(ctx context.Context) {
	t := s.turns.of(nil)
	for beating := true; beating; {
		before := s.out.written.Load()
		if !sleep(ctx, heartbeatInterval) {
			return
		}
		s.mu.Lock()
		s.beating = len(s.open) > 0
		beating = s.beating
		s.mu.Unlock()
		if beating && s.out.written.Load() == before && t.try() {
			_ = s.out.send(answer{status: statusHeartbeat}.appendTo(nil)) // Serve reports a failed write.
			t.release()
		}
	}
}

// sizeError means that the data has this length, which is not the expected one.
type sizeError int64

func (sizeError) Error() string { return ErrSize.Error() }

// refusal returns the answer that ends a request with an error.
func refusal(r request, err error) answer {
	a := answer{number: r.number}
	switch size, differs := errors.AsType[sizeError](err); {
	case differs:
		a.status, a.size = statusSize, int64(size)
	case errors.Is(err, ErrGone):
		a.status = statusGone
	case errors.Is(err, ErrNotYet):
		a.status = statusNotYet
	default:
		a.status, a.reason = statusFailed, err.Error()
	}
	return a
}

// source finds the data of a request.
func (s *server) source(ctx context.Context, r request) (Source, error) {
	limit, cause := stallTimeout, context.DeadlineExceeded
	if r.key.Stamp != 0 {
		limit, cause = notYetAfter, ErrNotYet
	}
	ctx, cancel := context.WithTimeoutCause(ctx, limit, cause)
	defer cancel()
	source, err := s.find(ctx, r.key)
	switch {
	case err != nil:
		return Source{}, err
	case r.op == askRange && r.size != source.Size:
		source.release()
		return Source{}, sizeError(source.Size)
	}
	return source, nil
}

// answer sends all pieces of a request, or returns the error with which the request ends.
func (s *server) answer(ctx context.Context, r request) error {
	source, err := s.source(ctx, r)
	if err != nil {
		return err
	}
	defer source.release()
	if r.length == 0 {
		return s.out.send(answer{status: statusOK, number: r.number, size: source.Size}.appendTo(nil))
	}
	t := s.turns.of(&r)
	defer t.release()
	for left, first := r.byteRange, true; left.length > 0; first = false {
		n, err := s.awaitBytes(ctx, source, left, t)
		switch {
		case err != nil:
			return err
		case first && !t.try():
			// The first turn may be far off. The node can spill or free the value meanwhile.
			source.release()
			if source, err = s.sourceInTurn(ctx, r, t); err != nil {
				return err
			}
			continue
		case left != r.byteRange || !t.try():
			err = t.await(ctx)
		}
		n = min(n, pieceBytes)
		if err == nil {
			err = s.sendPiece(r, source, byteRange{offset: left.offset, length: n})
		}
		if err != nil {
			return err
		}
		left = byteRange{offset: left.offset + n, length: left.length - n}
	}
	return nil
}

// sourceInTurn waits for a request's turn, and then finds its data. It gives the turn up if that takes long, for
// example because a spilled value must be verified.
func (s *server) sourceInTurn(ctx context.Context, r request, t *turn) (Source, error) {
	if err := t.await(ctx); err != nil {
		return Source{}, err
	}
	released := make(chan struct{})
	slow := time.AfterFunc(findingMax, func() {
		t.release()
		close(released)
	})
	source, err := s.source(ctx, r)
	if !slow.Stop() {
		<-released
	}
	return source, err
}

// awaitBytes returns how many bytes at the start of a part can be read. If it must wait for them, it releases the turn.
func (s *server) awaitBytes(ctx context.Context, source Source, part byteRange, t *turn) (int64, error) {
	if source.download == nil {
		return part.length, nil
	}
	for {
		n, w, err := source.download.available(part)
		if w == nil {
			return n, err
		}
		t.release()
		if err := s.awaitArrival(ctx, w); err != nil {
			source.download.forget(w)
			return 0, err
		}
	}
}

// awaitArrival waits until the bytes of a waiter have arrived, or returns ErrNotYet.
func (s *server) awaitArrival(ctx context.Context, w *waiter) error {
	since := time.Since(s.began)
	for {
		end := min(max(since, time.Duration(s.sentAt.Load()))+notYetAfter, since+notYetMax)
		left := end - time.Since(s.began)
		if left <= 0 {
			return ErrNotYet
		}
		select {
		case <-w.ready:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(left):
		}
	}
}

// sendPiece sends a part of a request's range.
func (s *server) sendPiece(r request, source Source, part byteRange) error {
	p, _ := pieces.Get().(*piece)
	defer pieces.Put(p)
	filled := p[pieceStart-answerBytes : pieceStart+part.length]
	answer{status: statusOK, number: r.number, size: source.Size, length: int(part.length)}.appendTo(filled[:0])
	if got, err := source.File.ReadAt(filled[answerBytes:], source.Offset+part.offset); int64(got) < part.length {
		return fmt.Errorf("read %v: %w", r.key, err)
	}
	err := s.out.send(filled)
	s.sentAt.Store(int64(time.Since(s.began)))
	return err
}

// sleep waits for d. It returns false if ctx is cancelled first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
