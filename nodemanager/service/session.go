package service

import (
	"fmt"
	"io"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/activity"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// session is the connection to one driver, worker or peer. The node's lock guards its fields. The connection has its
// own locks.
type session struct {
	id     ownership.Session
	conn   *wire.Conn // nil for an internal session
	pid    int32
	job    *job
	worker *worker // nil unless the client is a worker
	link   *link   // nil unless the client is a peer
	owner  bool    // the client is the driver for which the node was started

	wantsLogs  bool // the client wants the output of the job's workers
	readsFiles bool // the client can map spilled values
	unpins     bool // the client sends one Unpin for every pin
	goodbye    bool // the client has announced that it closes the session
	jobEnded   bool // a peer has done so because the job has ended there

	noDescriptors bool // the client cannot receive descriptors, and this node is portable or simulated

	stopped *jobStoppedError // set once a driver has been told that its job is stopped
	failure string           // the unhandled error with which a driver has closed the session
	// A driver has closed the session because it exits, and does not know with which status.
	exitStatusUnknown bool

	templates    []*template     // the templates that the client has registered, by its number minus one
	callSites    []string        // the call sites that the client has registered, by its number minus one
	sent         map[uint32]bool // the templates that were sent to the worker, by the node's number
	segments     map[uint32]bool // the segments whose descriptors the client has
	nodeSegments nodeSegments
	queries      pendingQueries

	sequence uint64 // the number of the last Submit
	flow     flow
	dirty    bool        // frames were appended since the last flush
	held     *heldFrames // frames that wait behind a commit barrier; nil while frames are sent at once

	postponed    postponedAnswers
	reconnection *reconnection // nil unless the client is a driver that reconnects
}

// remoteDriver reports whether the session is that of a driver behind the gateway. Such a driver has no process on this
// machine.
func (s *session) remoteDriver() bool { return s.pid == 0 && s.worker == nil && s.link == nil }

// begin gives a new session its connection.
func (s *session) begin(conn *wire.Conn) {
	s.conn, s.sent, s.segments = conn, make(map[uint32]bool), make(map[uint32]bool)
}

// onHello records the client's process, what the client supports, and its first credit for pushed results.
func (s *session) onHello(h *mobulav1.Hello) {
	s.pid, s.wantsLogs, s.flow.mayPushBytes = h.GetPid(), h.GetWantsLogs(), h.GetResultCreditBytes()
	s.readsFiles, s.unpins = h.GetReadsFiles(), h.GetUnpins()
}

// openAsDriver makes the session that of a job's driver.
func (s *session) openAsDriver(j *job, h *mobulav1.Hello) {
	s.job, s.reconnection = j, newReconnection(h)
}

// openAsWorker makes the session part of its worker's job.
func (s *session) openAsWorker(w *worker) { s.job = w.job }

// openAsPeer makes the session that of a link. A peer has unlimited credit for pushed results.
func (s *session) openAsPeer(l *link) {
	s.link, s.job = l, l.job
	s.readsFiles, s.unpins, s.flow.mayPushBytes = true, true, 1<<62
	s.flow.grant(creditCount)
}

// inheritLogs makes the session get the workers' output if the session that it replaces did. That session may be nil.
func (s *session) inheritLogs(replaced *session) { s.wantsLogs = replaced != nil && replaced.wantsLogs }

// raisePushCredit applies the client's credit for pushed results. Credit is a total, so it never decreases.
func (s *session) raisePushCredit(total uint64) {
	s.flow.mayPushBytes = max(s.flow.mayPushBytes, total)
}

// learnTemplate reports whether a template is new to the worker. If it is, the caller must send it.
func (s *session) learnTemplate(t *template) bool {
	if s.sent[t.number] {
		return false
	}
	s.sent[t.number] = true
	return true
}

// forgetTemplate reverses learnTemplate. The caller must tell the worker.
func (s *session) forgetTemplate(t *template) { delete(s.sent, t.number) }

// onGoodbye notes that the client closes the session. It returns io.EOF, which stops the reading of frames.
func (s *session) onGoodbye(m *mobulav1.Goodbye) error {
	s.goodbye, s.failure = true, activity.Shorten(m.GetError().GetMessage(), activityTextMax)
	s.exitStatusUnknown, s.jobEnded = m.GetExitStatusUnknown(), m.GetReason() == jobHasEnded
	return io.EOF
}

// flow counts credit in both directions, in totals since the session began.
type flow struct {
	receivedBytes, receivedCount uint64 // the Submit and Put frames that the client has sent
	grantedBytes, grantedCount   uint64 // what the client may send
	ackedSequence                uint64 // the last Submit that was acknowledged
	pushedBytes, mayPushBytes    uint64 // the results that were pushed to the client, and its credit for them
	starved                      bool   // the session waits for room in the job's budget
}

// grant lets the client send a full window of bytes, and the given number of frames, beyond what it has sent.
func (f *flow) grant(frames uint64) {
	f.grantedBytes, f.grantedCount = f.receivedBytes+creditWindow, f.receivedCount+frames
}

// String names the session for logs.
func (s *session) String() string {
	if s.link != nil {
		return fmt.Sprintf("session %d with %s", s.id, s.link.name())
	}
	if s.worker != nil {
		return fmt.Sprintf("worker session %d (pid %d)", s.id, s.pid)
	}
	return fmt.Sprintf("driver session %d (pid %d)", s.id, s.pid)
}

// callSite returns the source location that the client has registered under a number, or "".
func (s *session) callSite(number uint32) string {
	if number == 0 || int(number) > len(s.callSites) {
		return ""
	}
	return s.callSites[number-1]
}
