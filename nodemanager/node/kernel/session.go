package kernel

import (
	"fmt"
	"io"
	"iter"
	"maps"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/pure/activity"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// Session is the connection to one driver, worker or peer. The node's lock guards its fields. The connection has its
// own locks.
type Session struct {
	ID     ownership.Session
	Conn   *wire.Conn // nil for an internal session
	PID    int32
	Job    *Job
	Worker *Worker // nil unless the client is a worker
	Link   *Link   // nil unless the client is a peer
	Owner  bool    // the client is the driver for which the node was started

	WantsLogs  bool // the client wants the output of the job's workers
	ReadsFiles bool // the client can map spilled values
	Unpins     bool // the client sends one Unpin for every pin
	Goodbye    bool // the client has announced that it closes the session
	jobEnded   bool // a peer has done so because the job has ended there

	NoDescriptors bool // the client cannot receive descriptors, and this node is portable or simulated

	Stopped *JobStoppedError // set once a driver has been told that its job is stopped
	failure string           // the unhandled error with which a driver has closed the session
	// A driver has closed the session because it exits, and does not know with which status.
	exitStatusUnknown bool

	Templates []*Template     // the templates that the client has registered, by its number minus one
	CallSites []string        // the call sites that the client has registered, by its number minus one
	Sent      map[uint32]bool // the templates that were sent to the worker, by the node's number
	segments  map[uint32]bool // the segments whose descriptors the client has
	Queries   PendingQueries

	fetching map[id.Object]struct{} // the objects whose answers wait for their bytes; nil until there is one

	Sequence uint64 // the number of the last Submit
	Flow     Flow
	dirty    bool        // frames were appended since the last flush
	Held     *HeldFrames // frames that wait behind a commit barrier; nil while frames are sent at once

	nextCollect int64 // until this time, no peer's request for handles is passed on to the session

	Reconnects bool // the client is a driver that may have earlier and later sessions

	Previous []byte // Hello.previous of such a driver; nil once that job is known to have no driver

	NodeSegments Part // of package objects
	Postponed    Part // of package objects
	Reconnection Part // of package execution
}

// String names the session for logs.
func (s *Session) String() string {
	if s.Link != nil {
		return fmt.Sprintf("session %d with %s", s.ID, s.Link.Name())
	}
	if s.Worker != nil {
		return fmt.Sprintf("worker session %d (pid %d)", s.ID, s.PID)
	}
	return fmt.Sprintf("driver session %d (pid %d)", s.ID, s.PID)
}

// RemoteDriver reports whether the session is that of a driver behind the gateway. Such a driver has no process on this
// machine.
func (s *Session) RemoteDriver() bool { return s.PID == 0 && s.Worker == nil && s.Link == nil }

// ChecksAccessItself reports whether the client is a node, which has checked that its own clients may use the objects
// and the actors that it names.
func (s *Session) ChecksAccessItself() bool { return s.Link != nil }

// Begin gives a new session its connection.
func (s *Session) Begin(conn *wire.Conn) {
	s.Conn, s.Sent, s.segments = conn, make(map[uint32]bool), make(map[uint32]bool)
}

// OnHello records the client's process, what the client supports, and its first credit for pushed results.
func (s *Session) OnHello(h *mobulav1.Hello) {
	s.PID, s.WantsLogs, s.Flow.MayPushBytes = h.GetPid(), h.GetWantsLogs(), h.GetResultCreditBytes()
	s.ReadsFiles, s.Unpins = h.GetReadsFiles(), h.GetUnpins()
}

// OpenAsDriver makes the session that of a job's driver.
func (s *Session) OpenAsDriver(j *Job, h *mobulav1.Hello) {
	s.Job, s.Reconnects, s.Previous = j, h.GetReconnects(), h.GetPrevious()
}

// OpenAsWorker makes the session part of its worker's job.
func (s *Session) OpenAsWorker(w *Worker) { s.Job = w.Job }

// OpenAsPeer makes the session that of a link. A peer has unlimited credit for pushed results.
func (s *Session) OpenAsPeer(l *Link) {
	s.Link, s.Job = l, l.Job
	s.ReadsFiles, s.Unpins, s.Flow.MayPushBytes = true, true, 1<<62
	s.Flow.Grant(CreditCount)
}

// InheritLogs makes the session get the workers' output if the session that it replaces did. That session may be nil.
func (s *Session) InheritLogs(replaced *Session) { s.WantsLogs = replaced != nil && replaced.WantsLogs }

// ForgetPrevious notes that the job of the driver's previous session has no driver any more.
func (s *Session) ForgetPrevious() { s.Previous = nil }

// Template returns the template that a session has registered under a number, or nil.
func (s *Session) Template(number uint32) *Template {
	if number == 0 || int(number) > len(s.Templates) {
		return nil
	}
	return s.Templates[number-1]
}

// CallSite returns the source location that the client has registered under a number, or "".
func (s *Session) CallSite(number uint32) string {
	if number == 0 || int(number) > len(s.CallSites) {
		return ""
	}
	return s.CallSites[number-1]
}

// LearnTemplate reports whether a template is new to the worker. If it is, the caller must send it.
func (s *Session) LearnTemplate(t *Template) bool {
	if s.Sent[t.Number] {
		return false
	}
	s.Sent[t.Number] = true
	return true
}

// ForgetTemplate reverses LearnTemplate. The caller must tell the worker.
func (s *Session) ForgetTemplate(t *Template) { delete(s.Sent, t.Number) }

// BeginFetch notes that the client gets an object's value only after its bytes have been pulled or verified.
func (s *Session) BeginFetch(oid id.Object) {
	if s.fetching == nil {
		s.fetching = make(map[id.Object]struct{})
	}
	s.fetching[oid] = struct{}{}
}

// EndFetch reverses BeginFetch.
func (s *Session) EndFetch(oid id.Object) { delete(s.fetching, oid) }

// Fetching yields the objects that are between BeginFetch and EndFetch, in no particular order.
func (s *Session) Fetching() iter.Seq[id.Object] { return maps.Keys(s.fetching) }

// OnGoodbye notes that the client closes the session. It returns io.EOF, which stops the reading of frames.
func (s *Session) OnGoodbye(m *mobulav1.Goodbye) error {
	s.Goodbye, s.failure = true, activity.Shorten(m.GetError().GetMessage(), ActivityTextMax)
	s.exitStatusUnknown, s.jobEnded = m.GetExitStatusUnknown(), m.GetReason() == JobHasEnded
	return io.EOF
}

// JobStoppedError is why the session of a stopped job's driver has closed.
type JobStoppedError struct{ Message string }

// Error implements error.
func (e *JobStoppedError) Error() string { return e.Message }
