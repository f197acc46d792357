package session

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/cause"
	"github.com/mobula-dev/mobula/internal/wire"
)

// The operations of the relay's socket for values.
const (
	opWrite uint32 = 1 + iota
	opRead
)

const (
	// transfersMax limits the uploads in progress, and likewise the downloads. Each needs a descriptor. Further
	// transfers wait.
	transfersMax = 32
	// endGrace is how long a transfer that has failed waits for the end of the session, which then says why.
	endGrace = 5 * time.Second
)

// RemoteConfig describes the session of a driver whose node is on another machine.
type RemoteConfig struct {
	// Address is the cluster's address, as the user has given it.
	Address string
	// Dir is the directory of the relay.
	Dir string
}

// Remote takes the place of shared memory for a remote driver. It copies large values to and from the node's object
// store through the relay, with one connection for each value. Its methods may be called from any goroutine.
type Remote struct {
	RemoteConfig

	s *Session
	// semaphores; they are separate because an upload may wait for room that a download frees
	uploads, downloads chan struct{}
}

func newRemote(s *Session) *Remote {
	if s.config.Remote == nil {
		return nil
	}
	return &Remote{
		RemoteConfig: *s.config.Remote,
		s:            s,
		uploads:      make(chan struct{}, transfersMax),
		downloads:    make(chan struct{}, transfersMax),
	}
}

// Remote returns nil if the session's node is on this machine.
func (s *Session) Remote() *Remote { return s.remote }

// transfer is a connection for one value. It has a place in a semaphore until it is closed.
type transfer struct {
	*net.UnixConn
	semaphore chan struct{}
}

func (t transfer) close() {
	_ = t.Close() // The transfer has already succeeded or failed.
	<-t.semaphore
}

// begin opens a connection, and sends the request.
func (r *Remote) begin(ctx context.Context, semaphore chan struct{}, op uint32, b *mobulav1.Block) (transfer, error) {
	select {
	case semaphore <- struct{}{}:
	case <-ctx.Done():
		return transfer{}, cause.Of(ctx)
	}
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: filepath.Join(r.Dir, "values.sock")})
	if err != nil {
		<-semaphore
		return transfer{}, err
	}
	var timeout time.Duration
	if deadline, ok := ctx.Deadline(); ok && op == opWrite {
		timeout = max(1, time.Until(deadline))
	}
	le := binary.LittleEndian
	request := le.AppendUint32(le.AppendUint32(nil, op), b.GetSegment())
	request = le.AppendUint64(le.AppendUint64(le.AppendUint64(request, b.GetOffset()), b.GetSize()), uint64(timeout))
	t := transfer{conn, semaphore}
	if _, err := t.Write(request); err != nil {
		t.close()
		return transfer{}, err
	}
	return t, nil
}

// Upload is Session.Store for a remote driver. The parts are the stored layout of the value, and are not used after
// Upload has returned.
func (r *Remote) Upload(ctx context.Context, parts net.Buffers) (*mobulav1.Block, error) {
	block := new(mobulav1.Block)
	for _, part := range parts {
		block.Size += uint64(len(part))
	}
	t, err := r.begin(ctx, r.uploads, opWrite, block)
	if err != nil {
		return nil, r.failure(ctx, "upload", err)
	}
	answer := make(chan *mobulav1.Grant, 1)
	// It finishes when the relay closes the connection. That is soon after the relay has read the last byte.
	go func() {
		defer t.close()
		answer <- readGrant(t)
	}()
	patient, cancel := withGrantGrace(ctx)
	defer cancel()
	// The connection may be closed already.
	defer context.AfterFunc(patient, func() { _ = t.SetWriteDeadline(time.Unix(1, 0)) })()

	_, _ = parts.WriteTo(t.UnixConn) // After a failure, the relay gives no answer.
	_ = t.CloseWrite()               // Likewise.
	select {
	case g := <-answer:
		if g == nil {
			return nil, r.failure(ctx, "upload", io.ErrUnexpectedEOF)
		}
		if _, err := granted(ctx, grant{Grant: g}); err != nil {
			return nil, err
		}
		block.Segment = g.GetSegment()
		return block, nil
	case <-patient.Done():
		go func() { // It finishes with the goroutine above.
			if g := <-answer; g != nil && g.GetError() == nil {
				r.s.store.GiveBack(g.GetSegment())
			}
		}()
		return nil, cause.Of(ctx)
	}
}

// withGrantGrace returns a context that is done when ctx is cancelled, or grantGrace after its deadline.
func withGrantGrace(ctx context.Context) (context.Context, func()) {
	patient, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			time.AfterFunc(grantGrace, cancel)
		} else {
			cancel()
		}
	})
	return patient, func() { stop(); cancel() }
}

// readGrant returns the relay's answer to an upload, or nil if there is none.
func readGrant(from io.Reader) *mobulav1.Grant {
	// The answer is one write, so an error cannot cut it short.
	encoded, _ := io.ReadAll(io.LimitReader(from, wire.MaxPayload))
	g := new(mobulav1.Grant)
	if len(encoded) == 0 || g.UnmarshalVT(encoded) != nil {
		return nil
	}
	return g
}

// Download returns a copy of a stored value. The value must stay pinned until then.
func (r *Remote) Download(ctx context.Context, b *mobulav1.Block) ([]byte, error) {
	t, err := r.begin(ctx, r.downloads, opRead, b)
	if err != nil {
		return nil, r.failure(ctx, "download", err)
	}
	defer t.close()
	defer context.AfterFunc(ctx, func() { _ = t.Close() })() // Closing twice is harmless.
	stored := make([]byte, b.GetSize())
	if _, err := io.ReadFull(t, stored); err != nil {
		return nil, r.failure(ctx, "download", err)
	}
	return stored, nil
}

// failure returns the error of a transfer that has failed. The usual reasons are that ctx is done and that the session
// has ended.
func (r *Remote) failure(ctx context.Context, verb string, err error) error {
	select {
	case <-ctx.Done():
		return cause.Of(ctx)
	case <-r.s.done:
		return r.s.ended(err)
	case <-time.After(endGrace):
		return &LostError{Value: &mobulav1.ErrorValue{
			Kind:    mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE,
			Message: fmt.Sprintf("%s a value through the relay to %s: %v", verb, r.Address, err),
		}}
	}
}

// lostError is the error of a session whose relay has exited without saying why.
func (r *Remote) lostError(why error) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_NODE_LOST,
		Message: fmt.Sprintf("the session with %s, through the relay (pid %d), ended: %v", r.Address,
			r.s.welcome.GetNodePid(), why),
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
		Hint:      "check that the cluster is running, and submit the work again",
	}
}
