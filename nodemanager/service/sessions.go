package service

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/peercred"
	"github.com/mobula-dev/mobula/internal/platform"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/artifact"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/workerpool"
)

// helloTimeout is how long a client may take to send Hello. A client that exits is noticed at once, so the limit can
// allow for an overloaded machine.
const helloTimeout = time.Minute

var errNoHello = errors.New("the process sent no Hello within a minute: is the machine overloaded?")

// sessionServer opens and reads the sessions of drivers, workers and peers. It checks each client's Hello, attaches the
// session to a job, and then passes the session's frames to Node until the connection closes.
//
// Invariants:
//   - No frame is handled before admit has authenticated the client.
//   - sessionEnded is called exactly once for every session that was opened.
//
// The methods that read from a connection run without the lock, on the session's own goroutine.
type sessionServer struct {
	*shared
	drainer   *drainer
	loop      *eventLoop
	overflow  *overflowStore
	artifacts *artifact.Cache
	activity  *activityRecorder
	storage   *storeDriver
	jobs      *jobTable
	workers   *workerTable
	output    *workerOutput
	follower  *jobFollower
	peers     *peerLinks

	applyEffects func()
	frames       func(s *session, in *inbox) error
	sessionEnded func(s *session, err error)
}

// refusal is an error that is sent to the client whose session is refused.
type refusal struct{ value *mobulav1.ErrorValue }

// Error implements error.
func (r *refusal) Error() string { return r.value.GetMessage() }

// refuse returns a refusal.
func refuse(kind mobulav1.ErrorKind, hint, format string, args ...any) error {
	return &refusal{value: &mobulav1.ErrorValue{Kind: kind, Message: fmt.Sprintf(format, args...), Hint: hint}}
}

// receive reads Hello from a connection, answers it, and serves the session until it closes. The fields of s say who
// the client must be.
func (ss *sessionServer) receive(nc net.Conn, s *session) error {
	conn := wire.NewConn(nc, 0)
	if ss.cfg.OwnProcess {
		conn.UseRawSyscalls()
	}
	s.begin(conn)
	stop := context.AfterFunc(ss.ctx, func() { conn.Fail(context.Canceled) })
	defer stop()
	err := ss.hello(s)
	if r, ok := errors.AsType[*refusal](err); ok && (s.link == nil || !leaseIsOver(ss.shared)) {
		if conn.Send(mobulav1.FrameKind_FRAME_KIND_REFUSED, &mobulav1.Refused{Error: r.value}) == nil {
			err = errors.Join(err, conn.Flush())
		}
	}
	if err != nil {
		conn.DropFiles()
		_ = conn.Close() // The refusal is the error that matters.
		return err
	}
	ss.serve(s)
	return nil
}

// hello reads and checks the first frame, and opens the session.
func (ss *sessionServer) hello(s *session) error {
	timer := time.AfterFunc(ss.limits.hello, func() { s.conn.Fail(errNoHello) })
	kind, payload, err := s.conn.ReadFrame()
	timer.Stop()
	if err != nil {
		return fmt.Errorf("read hello: %w", err)
	}
	if kind != mobulav1.FrameKind_FRAME_KIND_HELLO {
		return &wire.ProtocolError{Reason: fmt.Sprintf("expected Hello, got %v", kind)}
	}
	h := new(mobulav1.Hello)
	if err := h.UnmarshalVT(payload); err != nil {
		return &wire.ProtocolError{Reason: "hello: " + err.Error()}
	}
	var executable *os.File
	if h.GetHasExecutable() {
		if executable, err = s.conn.TakeFile(); err != nil {
			return err
		}
	}
	if err := ss.admit(s, h); err != nil {
		return err
	}
	if s.link != nil {
		if executable, err = ss.peering.prepareLink(ss, s.link, h); err != nil {
			return err
		}
	}
	s.onHello(h)
	s.noDescriptors = (!platform.Linux || ss.cfg.inMemory) && h.GetNoDescriptors()
	ss.loop.beginEvent()
	defer ss.loop.unlock()
	if ss.loop.closing() {
		return refuse(mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, "", "the node is shutting down")
	}
	switch {
	case s.worker != nil:
		err = ss.openWorker(s, h)
	case s.link != nil:
		err = ss.peering.openRemoteJob(ss, s, h, executable)
	default:
		err = ss.openDriver(s, h, executable)
	}
	if err != nil {
		return err
	}
	ss.welcome(s)
	// The peer must not forward tasks over its new link, or calls if this node is about to leave.
	if s.link != nil && !ss.jobs.acceptsJobs() {
		ss.loop.send(s, mobulav1.FrameKind_FRAME_KIND_VACANCY, ss.drainer.notice())
	}
	if s.link != nil {
		ss.peering.linkWelcomed(ss, s.link, h)
	}
	ss.loop.flushEvent()
	return nil
}

// admit authenticates a client.
func (ss *sessionServer) admit(s *session, h *mobulav1.Hello) error {
	if h.GetProtocolVersion() != wire.ProtocolVersion {
		return refuse(mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT,
			"build the program with the node's version of Mobula",
			"the client speaks protocol %d (build %s), the node %d (build %s)", h.GetProtocolVersion(), h.GetBuild(),
			wire.ProtocolVersion, ss.cfg.Build)
	}
	if s.link != nil && h.GetRole() == mobulav1.Role_ROLE_NODE {
		return nil // The peer's certificate has authenticated it.
	}
	if err := SamePeer(s.conn.NetConn()); err != nil && !ss.cfg.inMemory {
		return refuse(mobulav1.ErrorKind_ERROR_KIND_PERMISSION_DENIED,
			"run the program as the user who started the node", "%v", err)
	}
	var want []byte
	switch {
	case s.worker != nil && h.GetRole() == mobulav1.Role_ROLE_WORKER:
		secret := s.worker.process.Secret()
		want = secret[:]
	case s.owner && h.GetRole() == mobulav1.Role_ROLE_DRIVER:
		return nil // The driver holds the other end of the connection that the node inherited.
	case s.worker == nil && s.link == nil && h.GetRole() == mobulav1.Role_ROLE_DRIVER:
		want = ss.cfg.Secret
	default:
		return refuse(mobulav1.ErrorKind_ERROR_KIND_PERMISSION_DENIED, "",
			"role %v is not for this connection", h.GetRole())
	}
	if len(want) == 0 || subtle.ConstantTimeCompare(want, h.GetSecret()) != 1 {
		return refuse(mobulav1.ErrorKind_ERROR_KIND_PERMISSION_DENIED, "use the address that mobula up printed",
			"the client's secret does not match the node's")
	}
	return nil
}

// openWorker attaches a session to its worker.
func (ss *sessionServer) openWorker(s *session, h *mobulav1.Hello) error {
	w := s.worker
	if w.process.Orphaned() { // The worker sent its Hello just before it died.
		return refuse(mobulav1.ErrorKind_ERROR_KIND_WORKER_START, "", "the worker cannot be used because %s",
			workerpool.CauseZygote)
	}
	if h.GetLanguage() != w.language {
		err := refuse(mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, "",
			"a %v worker was started, and a %v worker came", w.language, h.GetLanguage())
		ss.workers.startFailed(w.job, err)
		w.refused = true
		return err
	}
	// Such a worker looks up functions by name.
	served := w.language != mobulav1.Language_LANGUAGE_GO || w.job.language != w.language ||
		w.job.workers.envs[w.sched.Env()][envExecutable] != ""
	if stale := staleFunctions(w.job.code.functions, h.GetFunctions()); !served && len(stale) > 0 {
		err := refuse(mobulav1.ErrorKind_ERROR_KIND_STALE_STUBS, "run go generate, build, and start the program again",
			"the driver's stubs do not match what the worker serves: %s", strings.Join(stale, ", "))
		ss.workers.startFailed(w.job, err)
		w.refused = true
		return err
	}
	s.openAsWorker(w)
	w.onSessionOpened(s, h)
	if h.GetUsesPermits() {
		w.UsePermits()
	}
	s.conn.ReadAfterHangUp()
	ss.storage.openSession(s)
	ss.sched.WorkerStarted(w.sched, ss.loop.now())
	return nil
}

// staleFunctions lists at most 20 functions that the driver's stubs call, and that the worker lacks or has with another
// signature.
func staleFunctions(want map[string]uint64, have []*mobulav1.FunctionInfo) []string {
	served := make(map[string]uint64, len(have))
	for _, f := range have {
		served[f.GetName()] = f.GetFingerprint()
	}
	var stale []string
	for name, fingerprint := range want {
		if got, ok := served[name]; !ok {
			stale = append(stale, name+" (missing)")
		} else if got != fingerprint {
			stale = append(stale, name+" (signature changed)")
		}
	}
	slices.Sort(stale)
	const most = 20
	if len(stale) > most {
		stale = append(stale[:most], fmt.Sprintf("and %d more", len(stale)-most))
	}
	return stale
}

// openDriver starts a job for a driver's session.
func (ss *sessionServer) openDriver(s *session, h *mobulav1.Hello, executable *os.File) error {
	j, err := ss.jobs.create(h)
	if err != nil {
		return err
	}
	j.chooseID()
	if j.namespace == "" {
		j.namespace = "anonymous-" + j.id.String()[:12]
	}
	j.ownsNode = s.owner && h.GetOwnsNode()
	j.attachDriver(s, executable)
	s.openAsDriver(j, h)
	s.conn.ExplainOverflow()
	ss.jobs.add(j)
	ss.storage.openSession(s)
	ss.jobs.recordStart(j, h)
	ss.activity.onDriver(j, h.GetPid())
	ss.workers.prestartFirst(j)
	return nil
}

// welcome answers Hello.
func (ss *sessionServer) welcome(s *session) {
	var root [8]byte
	_, _ = rand.Read(root[:]) // Read never returns an error.
	s.flow.grant(s.frameWindow())
	ss.loop.send(s, mobulav1.FrameKind_FRAME_KIND_WELCOME, &mobulav1.Welcome{
		NodeId:          ss.id[:],
		SessionId:       uint64(s.id),
		JobId:           s.job.id[:],
		IdRoot:          root[:],
		Build:           ss.cfg.Build,
		Namespace:       s.job.namespace,
		Address:         ss.cfg.Address,
		NodePid:         int32(os.Getpid()),
		CreditBytes:     creditWindow,
		CreditCount:     s.flow.grantedCount,
		ItemCreditBytes: lifecycle.ItemWindow,
		NetworkAddress:  ss.cfg.NetworkAddress,
		ClusterId:       ss.cfg.ClusterID,
		BundleSelectors: true,
		SubmitNames:     true,
		Priorities:      true,
		Adopts:          true,
		CollectsItems:   true,
		Portable:        !platform.Linux,
		TimeOptions:     true,
		RetryBackoff:    true,
		Limits: &mobulav1.Limits{
			FrameBytes:   wire.MaxPayload,
			InlineBytes:  inlineBytesMax,
			NameBytes:    uint32(ss.limits.name),
			Args:         uint32(ss.limits.args),
			Returns:      ss.limits.returns,
			RefsPerValue: 40_000,
			JobBytes:     ss.cfg.JobBytes,
			JobTasks:     uint64(ss.cfg.JobTasks),
			StoreBytes:   ss.cfg.StoreBytes,
		},
	})
}

// acceptPause is the pause before a node that has run out of open files accepts again.
const acceptPause = 100 * time.Millisecond

// acceptDrivers serves drivers that connect to the listener until it is closed.
func (ss *sessionServer) acceptDrivers(l net.Listener) error {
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
		ss.loop.lock()
		served := ss.loop.goBackground(func() {
			// A program that looks for a running node connects and closes at once, which gives io.EOF.
			if err := ss.receive(nc, new(session)); err != nil && !errors.Is(err, context.Canceled) &&
				!errors.Is(err, io.EOF) {
				ss.log.Warn("session refused", "error", err)
			}
		})
		ss.loop.unlock()
		if !served {
			return nc.Close()
		}
	}
}

// serve handles a session's frames until the connection closes, and then cleans up.
func (ss *sessionServer) serve(s *session) {
	err := ss.read(s)
	if errors.Is(err, io.EOF) && s.goodbye {
		err = nil
	}
	ss.loop.awaitCloseIfLeaseIsOver(s)
	ss.output.sendFinal(s)
	ss.sessionEnded(s, err)
	_ = s.conn.Close() // err says why the session closed.
	s.conn.DropFiles()
	s.conn.DropBuffers() // The records of dead actors still refer to the session.
}

// read handles the frames that have arrived, and then waits for more.
func (ss *sessionServer) read(s *session) error {
	for { // Frames may have arrived together with Hello.
		in, _ := inboxes.Get().(*inbox)
		malformed := in.fill(s.conn)
		err := cmp.Or(ss.handleAll(s, in), malformed)
		full := in.full()
		if in.recycle(); err == nil && !full {
			err = s.conn.Fill()
		}
		if err != nil {
			return err
		}
	}
}

// handleAll handles the frames of an inbox. That is one event, unless a frame needs work that is done without the lock.
func (ss *sessionServer) handleAll(s *session, in *inbox) error {
	for {
		err := ss.handleAsEvent(s, in)
		if needed, ok := errors.AsType[*digestNeededError](err); ok {
			needed.fill(ss.loop, ss.jobs)
			err = nil
		} else if needed, ok := errors.AsType[*programNeededError](err); ok {
			err = ss.peering.copyProgram(ss, s.link, needed)
		}
		if err != nil || in.peek() == nil {
			return err
		}
		s.reconnection.awaitResume()
	}
}

// handleAsEvent takes the lock, handles frames of an inbox, and flushes the frames that they have caused.
func (ss *sessionServer) handleAsEvent(s *session, in *inbox) error {
	ss.loop.beginEvent()
	// The connection is closed, but frames that were read before may be left.
	if s.link != nil && (s.link.peerDead || ss.lease.isOverAt(ss.loop.now())) {
		ss.loop.unlock()
		return cmp.Or(s.conn.Err(), errLeaseOver)
	}
	err := ss.frames(s, in)
	ss.applyEffects()
	ss.jobs.replenish(s)
	if s.worker != nil {
		ss.lifecycle.Replenish(&s.worker.Executor)
		ss.loop.applyLifecycleEffects()
	}
	dirty := ss.loop.takeDirty(make([]*session, 0, 8))
	caughtUp := ss.overflow.throttle()
	ss.loop.unlock()
	for _, d := range dirty {
		d.conn.TryFlush()
	}
	if err == nil && caughtUp != nil {
		ss.overflow.pause(caughtUp)
	}
	return err
}

// onCallSite registers a source location under the session's next number.
func (ss *sessionServer) onCallSite(s *session, c *mobulav1.CallSite) error {
	if int(c.GetId()) != len(s.callSites)+1 {
		return &wire.ProtocolError{Reason: fmt.Sprintf("call site %d after %d", c.GetId(), len(s.callSites))}
	}
	if len(s.callSites) >= ss.limits.callSites {
		return &wire.ProtocolError{Reason: fmt.Sprintf("more than %d call sites", ss.limits.callSites)}
	}
	if len(c.GetLocation()) > ss.limits.maxCallSite {
		return &wire.ProtocolError{Reason: "call site too long"}
	}
	s.callSites = append(s.callSites, c.GetLocation())
	return nil
}

// SamePeer checks that the process at the other end of a Unix socket belongs to the same user as this process.
func SamePeer(nc net.Conn) error { return peercred.Check(nc, os.Geteuid()) }

// welcomeWorker opens and serves the session of a worker process that is ready.
func (ss *sessionServer) welcomeWorker(p process) {
	ss.loop.lock()
	w := ss.workers.get(p.Worker())
	if w != nil {
		w.onProcessStarted(p)
	}
	ss.loop.unlock()
	if w == nil {
		_ = p.Conn().Close() // The worker has exited already.
		return
	}
	if err := ss.receive(p.Conn(), &session{worker: w}); err != nil && !errors.Is(err, context.Canceled) {
		ss.loop.locked(func() {
			if !ss.loop.closing() && !w.job.Ended() {
				ss.log.Warn("worker refused", "pid", p.PID(), "error", err)
			}
			ss.refuseWorker(w, err)
		})
	}
}

// refuseWorker stops a worker whose session was not opened. If the node has refused the session, err becomes the reason
// why the worker did not start. Otherwise the worker has closed its connection, and its own exit explains more.
func (ss *sessionServer) refuseWorker(w *worker, err error) {
	_, refused := errors.AsType[*refusal](err)
	_, malformed := errors.AsType[*wire.ProtocolError](err)
	if !refused && !malformed && !errors.Is(err, errNoHello) {
		ss.workers.killSoon(w)
		return
	}
	if !w.refused {
		w.refused = true
		// The task's error has the kind WORKER_START, whatever the worker was told.
		ss.workers.startFailed(w.job, errors.New(err.Error()))
	}
	ss.workers.kill(w, err.Error())
}
