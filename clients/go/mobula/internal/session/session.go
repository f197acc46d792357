// Package session is a Go client's half of the session protocol: it submits, waits, puts, holds and releases on behalf
// of a driver or a worker. It knows objects and encoded values; Go types and errors belong to the packages above.
//
// One goroutine reads. Everything that frames change is guarded by Session.mu; frames that depend on an order (a
// submission and its sequence number) are appended to the connection while mu is held. Lock order: Session.mu, then the
// connection's own locks.
package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/busypoll"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/cause"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
)

// resultWindow is how many bytes of results the node may push before this client has consumed them.
const resultWindow = 64 << 20

// handshakeTimeout bounds the time from dialling to Welcome. It allows for an overloaded machine.
const handshakeTimeout = time.Minute

// WorkerHandler gets the frames that only a worker understands. It is called by the reading goroutine and must not
// block; the payload is valid until it returns.
type WorkerHandler interface {
	Frame(kind mobulav1.FrameKind, payload []byte) error
}

// Config says how a session is opened.
type Config struct {
	// Hello is the first frame; version, pid and credit are filled in.
	Hello *mobulav1.Hello
	// Executable is sent together with Hello if it is set. The session takes ownership of it.
	Executable *os.File
	// Remote is set if the connection leads to a relay.
	Remote *RemoteConfig
	// Worker gets worker frames; nil for a driver.
	Worker WorkerHandler
	// Opened, if not nil, is called when the node has welcomed the session, before any other frame is handled.
	Opened func(*Session)
	// Notice is called for each Notice, by the reading goroutine; nil drops them.
	Notice func(*mobulav1.Notice)
	// Unhandled is called with the warning of an error that nobody will read; nil drops them.
	Unhandled func(lines []string)
	// Driver is equal for the sessions that may adopt each other's objects. It is nil unless the driver reconnects.
	Driver any
	// Drain receives the steps of the node's drain, as far as it has room.
	Drain chan<- mobulav1.Notice_Drain
}

// Session is an open session.
type Session struct {
	conn    *wire.Conn
	welcome *mobulav1.Welcome
	config  Config
	jobID   id.Job
	root    [8]byte
	counter atomic.Uint64 // counts the ids derived from root

	owner any

	store  store
	remote *Remote // nil if the node is on this machine

	mu        sync.Mutex
	err       error                // why the session ended; guarded by mu, as are all below
	lost      *mobulav1.ErrorValue // set if the session was lost before it was closed; its refs keep that error
	sequence  uint64
	pending   pending
	arguments *arguments
	wanted    map[id.Object]*want // objects asked for by Get
	standing  *waiter             // the waiter of the last Wait, kept for the next; nil while a Wait uses it
	templates templates
	callSites map[uintptr]uint32
	queries   map[uint64]chan *mobulav1.Reply
	queryID   uint64
	credit    credit
	consumed  uint64 // total bytes of results that were consumed
	granted   uint64 // total of result bytes that the node was granted

	poller    busypoll.Poller
	releases  releases
	unread    unreadErrors
	adoptions adoptions
	done      chan struct{} // closed when the reading goroutine has ended
	closing   atomic.Bool
}

// want is a requested object, with every handle that waits for it.
type want struct {
	objects   []*Object
	readyOnly bool
}

// RefusedError is the node's refusal to open a session.
type RefusedError struct{ Value *mobulav1.ErrorValue }

// Error implements error.
func (e *RefusedError) Error() string { return "session refused: " + e.Value.GetMessage() }

// Dial connects to the node's socket at path and opens a session.
func Dial(ctx context.Context, path string, cfg Config) (*Session, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	nc, err := wire.Dial(ctx, path)
	if err != nil {
		return nil, fmt.Errorf("connect to node at %s: %w", path, err)
	}
	s, err := Open(ctx, nc, cfg)
	if err != nil {
		_ = nc.Close() // the error of Open is the one to report
		return nil, err
	}
	return s, nil
}

// Open opens a session on a connected socket, which it takes over when it succeeds.
func Open(ctx context.Context, nc net.Conn, cfg Config) (*Session, error) {
	s := &Session{
		config:    cfg,
		pending:   newPending(),
		arguments: newArguments(),
		wanted:    make(map[id.Object]*want),
		templates: templates{numbers: make(map[templateKey]uint32)},
		callSites: make(map[uintptr]uint32),
		queries:   make(map[uint64]chan *mobulav1.Reply),
		granted:   resultWindow,
		done:      make(chan struct{}),
	}
	s.conn = wire.NewConn(nc, 0)
	stop := context.AfterFunc(ctx, func() { s.conn.Fail(cause.Of(ctx)) })
	err := s.handshake()
	stop()
	if err != nil {
		_ = s.conn.Close() // the handshake's error is the one to report
		return nil, err
	}
	s.releases.init(s)
	s.unread.init(cfg.Unhandled)
	s.store.init(s)
	s.remote = newRemote(s)
	if cfg.Opened != nil {
		cfg.Opened(s)
	}
	go s.readLoop()
	return s, nil
}

func (s *Session) handshake() error {
	h := s.config.Hello
	h.ProtocolVersion, h.ReadsFiles, h.Unpins = wire.ProtocolVersion, true, true
	h.Pid = int32(os.Getpid())
	h.ResultCreditBytes = resultWindow
	h.HasExecutable = s.config.Executable != nil
	var err error
	if s.config.Executable != nil {
		err = s.conn.SendFile(mobulav1.FrameKind_FRAME_KIND_HELLO, h, s.config.Executable)
	} else {
		err = s.conn.Send(mobulav1.FrameKind_FRAME_KIND_HELLO, h)
	}
	if err != nil {
		return fmt.Errorf("open session: %w", err)
	}
	if err := s.conn.Flush(); err != nil {
		return fmt.Errorf("open session: %w", err)
	}
	kind, payload, err := s.conn.ReadFrame()
	if err != nil {
		return fmt.Errorf("open session: %w", err)
	}
	switch kind {
	case mobulav1.FrameKind_FRAME_KIND_WELCOME:
		return s.welcomed(payload)
	case mobulav1.FrameKind_FRAME_KIND_REFUSED:
		var r mobulav1.Refused
		if err := r.UnmarshalVT(payload); err != nil {
			return fmt.Errorf("read refusal: %w", err)
		}
		return &RefusedError{Value: r.GetError()}
	default:
		return &wire.ProtocolError{Reason: fmt.Sprintf("%v in place of Welcome", kind)}
	}
}

func (s *Session) welcomed(payload []byte) error {
	s.welcome = new(mobulav1.Welcome)
	if err := s.welcome.UnmarshalVT(payload); err != nil {
		return fmt.Errorf("read welcome: %w", err)
	}
	job, err := id.FromBytes[id.Job](s.welcome.GetJobId())
	if err != nil {
		return fmt.Errorf("read welcome: %w", err)
	}
	if n := copy(s.root[:], s.welcome.GetIdRoot()); n != len(s.root) {
		return &wire.ProtocolError{Reason: fmt.Sprintf("id root of %d bytes", n)}
	}
	s.jobID = job
	s.credit.init(s.welcome)
	return nil
}

// Welcome returns what the node said when the session was opened; it must not be changed.
func (s *Session) Welcome() *mobulav1.Welcome { return s.welcome }

// Job returns the session's job.
func (s *Session) Job() id.Job { return s.jobID }

// Done is closed when the session has ended.
func (s *Session) Done() <-chan struct{} { return s.done }

// Send appends a frame that no state of the session depends on; Flush or Kick sends it.
func (s *Session) Send(kind mobulav1.FrameKind, m wire.Message) error { return s.conn.Send(kind, m) }

// sendLocked appends a frame for a caller. The connection may have closed just before the reading goroutine notices it.
func (s *Session) sendLocked(kind mobulav1.FrameKind, m wire.Message) error {
	if err := s.conn.Send(kind, m); err != nil {
		return s.endedLocked(err)
	}
	return nil
}

// tell sends a frame immediately.
func (s *Session) tell(kind mobulav1.FrameKind, m wire.Message) error {
	err := s.conn.Send(kind, m)
	if err == nil {
		err = s.conn.Flush()
	}
	return s.ended(err)
}

// Flush writes what is pending.
func (s *Session) Flush() error { return s.conn.Flush() }

// Kick schedules a write of the pending frames.
func (s *Session) Kick() { s.conn.Kick() }

// Close closes the session gracefully. Releases and all other pending frames are sent first.
// If failure is not empty, the driver's job fails with that text.
func (s *Session) Close(ctx context.Context, failure string) error {
	s.mu.Lock()
	if s.err != nil && s.config.Driver != nil {
		s.lost = s.lostError()
	}
	s.mu.Unlock()
	if s.closing.Swap(true) {
		<-s.done
		return nil
	}
	s.releases.flush()
	s.unread.close()
	goodbye := &mobulav1.Goodbye{Reason: "closed by the client"}
	if failure != "" {
		goodbye.Error = &mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_SESSION_CLOSED,
			Message:   failure,
			Execution: mobulav1.Execution_EXECUTION_FAILED,
		}
	}
	s.mu.Lock() // Goodbye must follow an acknowledgement of output that is being sent.
	err := s.conn.Send(mobulav1.FrameKind_FRAME_KIND_GOODBYE, goodbye)
	s.mu.Unlock()
	if err == nil {
		s.conn.Kick()
		// The node closes its end when it has read everything, and the reading goroutine then exits.
		select {
		case <-s.done:
		case <-ctx.Done():
		}
	}
	_ = s.conn.Close() // nothing more is expected of it
	<-s.done
	s.conn.DropBuffers() // Refs and their cleanups refer to the session for some collections more.
	return nil
}

// readLoop reads frames until the connection closes, and then resolves everything that waits.
func (s *Session) readLoop() {
	defer close(s.done)
	err := s.readBatch() // Frames may have arrived together with Welcome.
	for err == nil {
		if err = s.conn.Fill(); err == nil {
			err = s.readBatch()
		}
	}
	s.fail(err)
	s.conn.DropFiles()
	s.store.close()
	s.adoptions.close()
}

// readBatch handles every frame of one read, under one hold of mu where that is possible.
func (s *Session) readBatch() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		kind, payload, ok, err := s.conn.Next()
		if err != nil || !ok {
			return err
		}
		if err := s.frameLocked(kind, payload); err != nil {
			if _, ended := errors.AsType[*EndedError](err); ended {
				return err
			}
			return fmt.Errorf("frame %v: %w", kind, err)
		}
	}
}

// frameLocked handles one frame.
func (s *Session) frameLocked(kind mobulav1.FrameKind, payload []byte) error {
	switch kind {
	case mobulav1.FrameKind_FRAME_KIND_RESULT:
		return s.resultLocked(payload)
	case mobulav1.FrameKind_FRAME_KIND_CREDIT:
		var c mobulav1.Credit
		if err := c.UnmarshalVT(payload); err != nil {
			return err
		}
		s.credit.grantLocked(&c)
		if s.config.Worker != nil && c.GetItemBytes() > 0 {
			return s.config.Worker.Frame(kind, payload)
		}
		return nil
	case mobulav1.FrameKind_FRAME_KIND_REPLY:
		r := new(mobulav1.Reply)
		if err := r.UnmarshalVT(payload); err != nil {
			return err
		}
		if ch := s.queries[r.GetId()]; ch != nil {
			delete(s.queries, r.GetId())
			ch <- r
		}
		return nil
	case mobulav1.FrameKind_FRAME_KIND_NOTICE:
		n := new(mobulav1.Notice)
		if err := n.UnmarshalVT(payload); err != nil {
			return err
		}
		routeNotice(s, n)
		return nil
	case mobulav1.FrameKind_FRAME_KIND_GOODBYE:
		var g mobulav1.Goodbye
		if err := g.UnmarshalVT(payload); err != nil {
			return err
		}
		return &EndedError{Reason: g.GetReason(), Cause: g.GetError()}
	case mobulav1.FrameKind_FRAME_KIND_SEGMENT, mobulav1.FrameKind_FRAME_KIND_GRANT,
		mobulav1.FrameKind_FRAME_KIND_FREED, mobulav1.FrameKind_FRAME_KIND_SEGMENT_GONE,
		mobulav1.FrameKind_FRAME_KIND_COLLECT:
		return s.store.frameLocked(kind, payload)
	default:
		if s.config.Worker != nil {
			return s.config.Worker.Frame(kind, payload)
		}
		return &wire.ProtocolError{Reason: "unknown frame"}
	}
}

// routeNotice passes a notice to the part that it concerns.
func routeNotice(s *Session, n *mobulav1.Notice) {
	switch {
	case len(n.GetAlias()) == 2*id.TaskSize:
		s.adoptions.addAlias(n.GetAlias())
	case n.GetDrain() != mobulav1.Notice_DRAIN_UNSPECIFIED:
		select {
		case s.config.Drain <- n.GetDrain():
		default:
		}
	case n.GetKind() == mobulav1.Notice_KIND_WARNING && n.GetSource() != "":
		s.unread.constructorFailed(n)
	case s.config.Notice != nil:
		s.config.Notice(n)
	}
}

// EndedError means that the node closed the session gracefully.
type EndedError struct {
	Reason string
	// Cause is the error of the session's pending work. It is nil unless the job was stopped.
	Cause *mobulav1.ErrorValue
}

// Error implements error.
func (e *EndedError) Error() string { return "session ended by the node: " + e.Reason }

// fail closes the session, and resolves everything that waits to an error.
func (s *Session) fail(err error) {
	if err == nil {
		err = errors.New("session ended")
	}
	s.conn.Fail(err)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.err = err
	lost := errorvalue.Encode(s.lostError())
	s.arguments.failLocked()
	s.pending.drain(func(o *Object) { s.resolveLocked(o, lost) })
	for oid, w := range s.wanted {
		delete(s.wanted, oid)
		for _, o := range w.objects {
			s.resolveLocked(o, lost)
		}
	}
	for qid, ch := range s.queries {
		delete(s.queries, qid)
		ch <- &mobulav1.Reply{Id: qid, Error: s.lostError()}
	}
	s.credit.failLocked()
	s.store.failLocked()
}

// lostError says that the session ended before an answer came.
func (s *Session) lostError() *mobulav1.ErrorValue {
	if s.lost != nil {
		return proto.CloneOf(s.lost)
	}
	if s.closing.Load() {
		return &mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_SESSION_CLOSED,
			Message:   "the session was closed by this program before the result came",
			Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
			Hint:      "get the results that you need before you stop the session",
		}
	}
	if ended, ok := errors.AsType[*EndedError](cmp.Or(s.err, s.conn.Err())); ok && ended.Cause != nil {
		return proto.CloneOf(ended.Cause)
	}
	if s.remote != nil {
		return s.remote.lostError(cmp.Or(s.err, s.conn.Err()))
	}
	return &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_NODE_LOST,
		Message: fmt.Sprintf("the connection to the node manager (pid %d) ended: %v", s.welcome.GetNodePid(),
			cmp.Or(s.err, s.conn.Err())),
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
		Hint:      "the node's log says why it stopped; submit the work again when a node runs",
	}
}

// NextID derives an id from the session's root.
func (s *Session) NextID() id.Task {
	var t id.Task
	copy(t[:8], s.root[:])
	n := s.counter.Add(1)
	for i := range 8 {
		t[8+i] = byte(n >> (56 - 8*i))
	}
	return t
}
