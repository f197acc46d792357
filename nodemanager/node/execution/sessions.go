package execution

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/node/observation"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
)

// SessionServer opens and reads the sessions of drivers, workers and peers. It checks each client's Hello, attaches the
// session to a job, and then passes the session's frames to its [kernel.Router] until the connection closes.
//
// Invariants:
//   - No frame is handled before admit has authenticated the client.
//   - Router.SessionEnded is called exactly once for every session that was opened.
//
// The methods that read from a connection run without the lock, on the session's own goroutine.
type SessionServer struct {
	*kernel.Shared
	overflow *objects.Overflow
	activity *observation.ActivityRecorder
	storage  *objects.Storage
	jobs     *kernel.JobTable
	workers  *workers.Table
	output   *workers.Output

	router kernel.Router
}

// ServeOwner serves the driver for which the node was started. That driver needs no secret.
func (ss *SessionServer) ServeOwner(nc net.Conn) error {
	return ss.receive(nc, &kernel.Session{Owner: true}, nil)
}

// ServeDriver serves a driver that has connected to the node, and must present the node's secret.
func (ss *SessionServer) ServeDriver(nc net.Conn) error {
	return ss.receive(nc, new(kernel.Session), nil)
}

// ServePeer opens and serves the session of a link that a peer has opened.
func (ss *SessionServer) ServePeer(nc net.Conn, l *kernel.Link, peer PeerHandshake) error {
	return ss.receive(nc, &kernel.Session{Link: l}, peer)
}

// acceptPause is the pause before a node that has run out of open files accepts again.
const acceptPause = 100 * time.Millisecond

// AcceptDrivers serves drivers that connect to the listener until it is closed.
func (ss *SessionServer) AcceptDrivers(l net.Listener) error {
	for {
		nc, err := l.Accept()
		// The driver stays in the socket's queue until a file is closed.
		if errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) {
			time.Sleep(acceptPause)
			continue
		}
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				return nil
			}
			return fmt.Errorf("accept drivers: %w", err)
		}
		ss.Loop.Lock()
		served := ss.Loop.GoBackground(func() {
			// A program that looks for a running node connects and closes at once, which gives io.EOF.
			if err := ss.ServeDriver(nc); err != nil && !errors.Is(err, context.Canceled) && !errors.Is(err, io.EOF) {
				ss.Log.Warn("session refused", "error", err)
			}
		})
		ss.Loop.Unlock()
		if !served {
			return nc.Close()
		}
	}
}

// WelcomeWorker opens and serves the session of a worker process that is ready.
func (ss *SessionServer) WelcomeWorker(p kernel.Process) {
	ss.Loop.Lock()
	w := ss.workers.Get(p.Worker())
	if w != nil {
		w.OnProcessStarted(p)
	}
	ss.Loop.Unlock()
	if w == nil {
		_ = p.Conn().Close() // The worker has exited already.
		return
	}
	if err := ss.receive(p.Conn(), &kernel.Session{Worker: w}, nil); err != nil && !errors.Is(err, context.Canceled) {
		ss.Loop.Locked(func() {
			if !ss.Loop.Closing() && !w.Job.Ended() {
				ss.Log.Warn("worker refused", "pid", p.PID(), "error", err)
			}
			ss.refuseWorker(w, err)
		})
	}
}

// refuseWorker stops a worker whose session was not opened. If the node has refused the session, err becomes the reason
// why the worker did not start. Otherwise the worker has closed its connection, and its own exit explains more.
func (ss *SessionServer) refuseWorker(w *kernel.Worker, err error) {
	_, refused := errors.AsType[*kernel.RefusalError](err)
	_, malformed := errors.AsType[*wire.ProtocolError](err)
	if !refused && !malformed && !errors.Is(err, errNoHello) {
		ss.workers.KillSoon(w)
		return
	}
	if !w.Refused {
		w.Refused = true
		// The task's error has the kind WORKER_START, whatever the worker was told.
		ss.workers.StartFailed(w.Job, errors.New(err.Error()))
	}
	ss.workers.Kill(w, err.Error())
}

// receive reads Hello from a connection, answers it, and serves the session until it closes. The fields of s say who
// the client must be. peer is nil unless the client is a node.
func (ss *SessionServer) receive(nc net.Conn, s *kernel.Session, peer PeerHandshake) error {
	conn := wire.NewConn(nc, 0)
	if ss.Config.OwnProcess {
		conn.UseRawSyscalls()
	}
	s.Begin(conn)
	stop := context.AfterFunc(ss.Ctx, func() { conn.Fail(context.Canceled) })
	defer stop()
	err := ss.hello(s, peer)
	if r, ok := errors.AsType[*kernel.RefusalError](err); ok && isToldOfRefusal(s, ss.Shared) {
		if conn.Send(mobulav1.FrameKind_FRAME_KIND_REFUSED, &mobulav1.Refused{Error: r.Value}) == nil {
			err = errors.Join(err, conn.Flush())
		}
	}
	if err != nil {
		conn.DropFiles()
		_ = conn.Close() // The refusal is the error that matters.
		return err
	}
	ss.Serve(s)
	return nil
}

// Serve handles a session's frames until the connection closes, and then cleans up.
func (ss *SessionServer) Serve(s *kernel.Session) {
	err := ss.read(s)
	if errors.Is(err, io.EOF) && s.Goodbye {
		err = nil
	}
	ss.Loop.AwaitCloseIfLeaseIsOver(s)
	ss.output.SendFinal(s)
	ss.router.SessionEnded(s, err)
	_ = s.Conn.Close() // err says why the session closed.
	s.Conn.DropFiles()
	s.Conn.DropBuffers() // The records of dead actors still refer to the session.
}

// read handles the frames that have arrived, and then waits for more.
func (ss *SessionServer) read(s *kernel.Session) error {
	for { // Frames may have arrived together with Hello.
		in, _ := kernel.Inboxes.Get().(*kernel.Inbox)
		malformed := in.Fill(s.Conn)
		err := cmp.Or(ss.handleAll(s, in), malformed)
		full := in.Full()
		if in.Recycle(); err == nil && !full {
			err = s.Conn.Fill()
		}
		if err != nil {
			return err
		}
	}
}

// UnlockedStep returns the result of a frame's handler, if some work must be done without the lock before the session's
// next frame. The session's reader does that work, and continues unless it fails.
func UnlockedStep(work func() error) error { return unlockedStepError(work) }

// unlockedStepError carries the work of UnlockedStep to the session's reader.
type unlockedStepError func() error

// Error implements error.
func (unlockedStepError) Error() string { return "a frame needs work that is done without the lock" }

// handleAll handles the frames of an inbox. That is one event, unless a frame needs work that is done without the lock.
func (ss *SessionServer) handleAll(s *kernel.Session, in *kernel.Inbox) error {
	for {
		err := ss.handleAsEvent(s, in)
		if step, ok := errors.AsType[unlockedStepError](err); ok {
			err = step()
		}
		if err != nil || in.Peek() == nil {
			return err
		}
		reconnectionOf(s).awaitResume()
	}
}

// handleAsEvent takes the lock, handles frames of an inbox, and flushes the frames that they have caused.
func (ss *SessionServer) handleAsEvent(s *kernel.Session, in *kernel.Inbox) error {
	ss.Loop.BeginEvent()
	// The connection is closed, but frames that were read before may be left.
	if s.Link != nil && (s.Link.PeerDead || ss.Lease.IsOverAt(ss.Loop.Now())) {
		ss.Loop.Unlock()
		return cmp.Or(s.Conn.Err(), kernel.ErrLeaseOver)
	}
	err := ss.router.Frames(s, in)
	ss.Loop.ApplyEffects()
	ss.jobs.Replenish(s)
	if s.Worker != nil {
		ss.Lifecycle.Replenish(&s.Worker.Executor)
		ss.Loop.ApplyLifecycleEffects()
	}
	dirty := ss.Loop.TakeDirty(make([]*kernel.Session, 0, 8))
	caughtUp := ss.overflow.Throttle()
	ss.Loop.Unlock()
	for _, d := range dirty {
		d.Conn.TryFlush()
	}
	if err == nil && caughtUp != nil {
		ss.overflow.Pause(caughtUp)
	}
	return err
}

// OnCallSite registers a source location under the session's next number.
func (ss *SessionServer) OnCallSite(s *kernel.Session, c *mobulav1.CallSite) error {
	if int(c.GetId()) != len(s.CallSites)+1 {
		return &wire.ProtocolError{Reason: fmt.Sprintf("call site %d after %d", c.GetId(), len(s.CallSites))}
	}
	if len(s.CallSites) >= ss.Limits.CallSites {
		return &wire.ProtocolError{Reason: fmt.Sprintf("more than %d call sites", ss.Limits.CallSites)}
	}
	if len(c.GetLocation()) > ss.Limits.MaxCallSite {
		return &wire.ProtocolError{Reason: "call site too long"}
	}
	s.CallSites = append(s.CallSites, c.GetLocation())
	return nil
}
