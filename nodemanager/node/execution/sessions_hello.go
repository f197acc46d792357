package execution

import (
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/option"
	"github.com/mobula-dev/mobula/internal/peercred"
	"github.com/mobula-dev/mobula/internal/platform"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/system/runtimeenv"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

var errNoHello = errors.New("the process sent no Hello within a minute: is the machine overloaded?")

// PeerHandshake has the steps that open the session of a peer.
type PeerHandshake interface {
	// Prepare does what must precede the answer to the peer's Hello, and returns the job's program or nil. It runs
	// without the lock.
	Prepare(l *kernel.Link, h *mobulav1.Hello) (*os.File, error)
	// Attach gives the session its job, or returns an error that refuses the session.
	Attach(s *kernel.Session, h *mobulav1.Hello, executable *os.File) error
	// Welcomed is called once the Welcome is on its way, so that other frames may follow.
	Welcomed(l *kernel.Link, h *mobulav1.Hello)
}

// hello reads and checks the first frame, and opens the session.
func (ss *SessionServer) hello(s *kernel.Session, peer PeerHandshake) error {
	timer := time.AfterFunc(ss.Limits.Hello, func() { s.Conn.Fail(errNoHello) })
	kind, payload, err := s.Conn.ReadFrame()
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
		if executable, err = s.Conn.TakeFile(); err != nil {
			return err
		}
	}
	if err := ss.admit(s, h); err != nil {
		return err
	}
	if s.Link != nil {
		if executable, err = peer.Prepare(s.Link, h); err != nil {
			return err
		}
	}
	s.OnHello(h)
	s.NoDescriptors = (!platform.Linux || ss.Config.InMemory) && h.GetNoDescriptors()
	ss.Loop.BeginEvent()
	defer ss.Loop.Unlock()
	if ss.Loop.Closing() {
		return kernel.Refuse(mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, "", "the node is shutting down")
	}
	switch {
	case s.Worker != nil:
		err = ss.openWorker(s, h)
	case s.Link != nil:
		err = peer.Attach(s, h, executable)
	default:
		err = ss.openDriver(s, h, executable)
	}
	if err != nil {
		return err
	}
	ss.welcome(s)
	if s.Link != nil {
		peer.Welcomed(s.Link, h)
	}
	ss.Loop.FlushEvent()
	return nil
}

// admit authenticates a client.
func (ss *SessionServer) admit(s *kernel.Session, h *mobulav1.Hello) error {
	if h.GetProtocolVersion() != wire.ProtocolVersion {
		return kernel.Refuse(mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT,
			"build the program with the node's version of Mobula",
			"the client speaks protocol %d (build %s), the node %d (build %s)", h.GetProtocolVersion(), h.GetBuild(),
			wire.ProtocolVersion, ss.Config.Build)
	}
	if s.Link != nil && h.GetRole() == mobulav1.Role_ROLE_NODE {
		return nil // The peer's certificate has authenticated it.
	}
	if err := SamePeer(s.Conn.NetConn()); err != nil && !ss.Config.InMemory {
		return kernel.Refuse(mobulav1.ErrorKind_ERROR_KIND_PERMISSION_DENIED,
			"run the program as the user who started the node", "%v", err)
	}
	var want []byte
	switch {
	case s.Worker != nil && h.GetRole() == mobulav1.Role_ROLE_WORKER:
		secret := s.Worker.Process.Secret()
		want = secret[:]
	case s.Owner && h.GetRole() == mobulav1.Role_ROLE_DRIVER:
		return nil // The driver holds the other end of the connection that the node inherited.
	case s.Worker == nil && s.Link == nil && h.GetRole() == mobulav1.Role_ROLE_DRIVER:
		want = ss.Config.Secret
	default:
		return kernel.Refuse(mobulav1.ErrorKind_ERROR_KIND_PERMISSION_DENIED, "",
			"role %v is not for this connection", h.GetRole())
	}
	if len(want) == 0 || subtle.ConstantTimeCompare(want, h.GetSecret()) != 1 {
		return kernel.Refuse(mobulav1.ErrorKind_ERROR_KIND_PERMISSION_DENIED, "use the address that mobula up printed",
			"the client's secret does not match the node's")
	}
	return nil
}

// SamePeer checks that the process at the other end of a Unix socket belongs to the same user as this process.
func SamePeer(nc net.Conn) error { return peercred.Check(nc, os.Geteuid()) }

// openWorker attaches a session to its worker.
func (ss *SessionServer) openWorker(s *kernel.Session, h *mobulav1.Hello) error {
	w := s.Worker
	if w.Process.Orphaned() { // The worker sent its Hello just before it died.
		return kernel.Refuse(mobulav1.ErrorKind_ERROR_KIND_WORKER_START, "", "the worker cannot be used because %s",
			workerpool.CauseZygote)
	}
	if h.GetLanguage() != w.Language {
		err := kernel.Refuse(mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, "",
			"a %v worker was started, and a %v worker came", w.Language, h.GetLanguage())
		ss.workers.StartFailed(w.Job, err)
		w.Refused = true
		return err
	}
	// Such a worker looks up functions by name.
	served := w.Language != mobulav1.Language_LANGUAGE_GO || w.Job.Language != w.Language ||
		w.Job.Workers.Envs[w.Sched.Env()][runtimeenv.ExecutableVariable] != ""
	if stale := staleFunctions(w.Job.Code.Functions, h.GetFunctions()); !served && len(stale) > 0 {
		err := kernel.Refuse(
			mobulav1.ErrorKind_ERROR_KIND_STALE_STUBS,
			"run go generate, build, and start the program again",
			"the driver's stubs do not match what the worker serves: %s",
			strings.Join(stale, ", "),
		)
		ss.workers.StartFailed(w.Job, err)
		w.Refused = true
		return err
	}
	s.OpenAsWorker(w)
	w.OnSessionOpened(s, h)
	if h.GetUsesPermits() {
		w.UsePermits()
	}
	s.Conn.ReadAfterHangUp()
	ss.storage.OpenSession(s)
	ss.Sched.WorkerStarted(w.Sched, ss.Loop.Now())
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
func (ss *SessionServer) openDriver(s *kernel.Session, h *mobulav1.Hello, executable *os.File) error {
	j, err := ss.jobs.Create(h)
	if err != nil {
		return err
	}
	j.ChooseID()
	if j.Namespace == "" {
		j.Namespace = "anonymous-" + j.ID.String()[:12]
	}
	j.OwnsNode = s.Owner && h.GetOwnsNode()
	j.AttachDriver(s, executable)
	s.OpenAsDriver(j, h)
	beginReconnection(s, h)
	s.Conn.ExplainOverflow()
	ss.jobs.Add(j)
	ss.storage.OpenSession(s)
	ss.jobs.RecordStart(j, h)
	ss.activity.OnDriver(j, h.GetPid())
	ss.workers.PrestartFirst(j)
	return nil
}

// welcome answers Hello.
func (ss *SessionServer) welcome(s *kernel.Session) {
	var root [8]byte
	_, _ = rand.Read(root[:]) // Read never returns an error.
	s.Flow.Grant(s.FrameWindow())
	ss.Loop.Send(s, mobulav1.FrameKind_FRAME_KIND_WELCOME, option.Announce(&mobulav1.Welcome{
		NodeId:          ss.ID[:],
		SessionId:       uint64(s.ID),
		JobId:           s.Job.ID[:],
		IdRoot:          root[:],
		Build:           ss.Config.Build,
		Namespace:       s.Job.Namespace,
		Address:         ss.Config.Address,
		NodePid:         int32(os.Getpid()),
		CreditBytes:     kernel.CreditWindow,
		CreditCount:     s.Flow.GrantedCount,
		ItemCreditBytes: lifecycle.ItemWindow,
		NetworkAddress:  ss.Config.NetworkAddress,
		ClusterId:       ss.Config.ClusterID,
		BundleSelectors: true,
		SubmitNames:     true,
		Adopts:          true,
		CollectsItems:   true,
		DurableCalls:    true,
		Portable:        !platform.Linux,
		Limits: &mobulav1.Limits{
			FrameBytes:   wire.MaxPayload,
			InlineBytes:  kernel.InlineBytesMax,
			NameBytes:    uint32(ss.Limits.Name),
			Args:         uint32(ss.Limits.Args),
			Returns:      ss.Limits.Returns,
			RefsPerValue: 40_000,
			JobBytes:     ss.Config.JobBytes,
			JobTasks:     uint64(ss.Config.JobTasks),
			StoreBytes:   ss.Config.StoreBytes,
		},
	}))
}
