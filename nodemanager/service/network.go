package service

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/transfer"
)

// Network reaches other nodes.
type Network interface {
	// Dial connects to a node, whose certificate says that it is that one, to speak a protocol: ProtocolSession, ProtocolBulk or ProtocolState.
	Dial(ctx context.Context, node id.Node, address, protocol string) (net.Conn, error)
}

// What nodes speak with each other, as the names of TLS's protocol negotiation.
const (
	// ProtocolSession carries the frames of a session, for tasks, outcomes and holds.
	ProtocolSession = "mobula-session"
	// ProtocolBulk carries the bytes of values.
	ProtocolBulk = "mobula-bulk"
	// ProtocolState carries gRPC: what nodes ask each other about their state. See State.Register.
	ProtocolState = "mobula-state"
)

// dialTimeout bounds how long it takes to open a connection to another node, until it has said welcome.
const dialTimeout = 15 * time.Second

// ServeNode serves a connection of another node until it ends.
func (n *Node) ServeNode(nc net.Conn, from id.Node, protocol string) error {
	switch protocol {
	case ProtocolSession:
		return n.receive(nc, &session{link: newLink(from, nil)})
	case ProtocolBulk:
		stop := context.AfterFunc(n.ctx, func() { _ = nc.Close() }) // which ends the call below
		defer stop()
		return transfer.Serve(nc, n.source)
	default:
		return errors.Join(fmt.Errorf("a node does not speak %q", protocol), nc.Close())
	}
}

// link is the connection between two nodes for one job: its driver is at the one, and the other runs some of its tasks. Each is client and node to the
// other, and has a session for it. What each knows of the other's objects is in abroad.go, and what each does for the other in errand.go.
type link struct {
	errands
	node    id.Node
	address string // where the bytes of its values are
	job     *job
	session *session // nil until it is open
	bytes   *transfer.Client
	opened  chan struct{} // closed when it is open or was refused
	refused error         // set before that

	draining, quiet bool // the other node is about to leave; it has said that nothing more comes from it
	gaveRefs        bool // to objects that are not this node's: inside values, or of detached actors
	questions       questionsAway
}

func newLink(node id.Node, j *job) *link {
	return &link{node: node, job: j, opened: make(chan struct{}), questions: questionsAway{waiting: make(map[uint64]chan *mobulav1.Reply)}}
}

// name names the other node for people.
func (l *link) name() string { return fmt.Sprintf("node %v", l.node) }

// connect begins to open a link to a node that may run tasks of a job.
func (n *Node) connect(j *job, node id.Node, address string, hint uint32) *link {
	l := newLink(node, j)
	l.address = address
	l.init(l, hint)
	j.links = append(j.links, l)
	hello := n.introduce(j)
	opened := n.aside(func() {
		hello.ExecutableHash = j.digest()
		s, err := n.dial(l, hello)
		if err == nil {
			n.serve(s)
			return
		}
		n.locked(func() {
			j.unlink(l)
			l.refused = err
			close(l.opened)
			n.shun(j, node)
			if !n.closed && !j.Ended() {
				n.reached(l, err)
			}
		})
	})
	if !opened {
		j.unlink(l)
		l.refused = errShutdown
		close(l.opened)
	}
	return l
}

// reached takes note of whether a node could be connected to, of which the log tells when it changes: a job tries again each second.
func (n *Node) reached(l *link, err error) {
	why := ""
	if r, ok := errors.AsType[*refusal](err); ok {
		why = r.value.GetMessage()
	} else if err != nil {
		why = "it cannot be reached" // whatever the error says of ports and times
	}
	if n.unwilling[l.node] == why {
		return
	}
	if why == "" {
		delete(n.unwilling, l.node)
		n.log.Warn("another node takes work again", "node", l.node)
		return
	}
	n.unwilling[l.node] = why
	n.log.Warn("another node does not take work; it is tried again until the cluster gives it up", "node", l.node, "address", l.address, "job", l.job.id, "error", err)
}

// introduce says to another node what its workers for a job must be like.
func (n *Node) introduce(j *job) *mobulav1.Hello {
	h := &mobulav1.Hello{
		ProtocolVersion: wire.ProtocolVersion, Build: n.cfg.Build, Role: mobulav1.Role_ROLE_NODE, Pid: int32(n.cfg.PID), Language: j.language,
		Program: j.program, Namespace: j.namespace, WorkerArgs: j.workerArgs, WorkingDir: j.workingDir, WorkerEnv: j.env,
		WantsLogs: j.driver != nil && j.driver.wantsLogs, ReadsFiles: true, Unpins: true,
		JobId: j.id[:], Address: n.cfg.NetworkAddress, SendsExecutable: j.executable != nil || j.path != "",
	}
	for name, fingerprint := range j.functions {
		h.Functions = append(h.Functions, &mobulav1.FunctionInfo{Name: name, Fingerprint: fingerprint})
	}
	return h
}

// dial connects to the other node of a link and opens the session.
func (n *Node) dial(l *link, hello *mobulav1.Hello) (*session, error) {
	ctx, cancel := context.WithTimeout(n.ctx, dialTimeout)
	defer cancel()
	nc, err := n.cfg.Network.Dial(ctx, l.node, l.address, ProtocolSession)
	if err != nil {
		return nil, err
	}
	conn := wire.NewConn(nc, 0)
	stop := context.AfterFunc(ctx, func() { conn.Fail(context.Cause(ctx)) })
	w, err := greet(conn, hello)
	if err == nil && !stop() {
		err = context.Cause(ctx)
	}
	if err != nil {
		stop()
		_ = conn.Close() // err is what counts
		return nil, err
	}
	s := new(session)
	s.begin(conn)
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed || l.job.Ended() {
		_ = conn.Close() // nothing was asked
		return nil, errShutdown
	}
	n.now = n.clock()
	n.attach(s, l, l.job)
	n.reached(l, nil)
	l.mayBytes, l.mayCount = w.GetCreditBytes(), w.GetCreditCount()
	n.offloadAll(l.job)
	n.settle()
	for _, d := range n.takeDirty(nil) {
		d.conn.TryFlush()
	}
	return s, nil
}

// greet says hello and returns the answer.
func greet(conn *wire.Conn, hello *mobulav1.Hello) (*mobulav1.Welcome, error) {
	if err := conn.Send(mobulav1.FrameKind_FRAME_KIND_HELLO, hello); err != nil {
		return nil, err
	}
	if err := conn.Flush(); err != nil {
		return nil, err
	}
	kind, payload, err := conn.ReadFrame()
	if err != nil {
		return nil, fmt.Errorf("read welcome: %w", err)
	}
	switch kind {
	case mobulav1.FrameKind_FRAME_KIND_WELCOME:
		w := new(mobulav1.Welcome)
		err := w.UnmarshalVT(payload)
		return w, err
	case mobulav1.FrameKind_FRAME_KIND_REFUSED:
		r := new(mobulav1.Refused)
		if err := r.UnmarshalVT(payload); err != nil {
			return nil, err
		}
		return nil, &refusal{value: r.GetError()}
	default:
		return nil, &wire.ProtocolError{Reason: fmt.Sprintf("%v in place of Welcome", kind)}
	}
}

// joinNetwork prepares the node for others, if there can be any.
func (n *Node) joinNetwork() error {
	if n.cfg.Network == nil {
		return nil
	}
	n.sched.Share(true)
	return n.inbound.open(n)
}

// client makes a client for the bytes that lie at another node.
func (n *Node) client(node id.Node, address string) *transfer.Client {
	return transfer.NewClient(func(ctx context.Context) (net.Conn, error) {
		return n.cfg.Network.Dial(ctx, node, address, ProtocolBulk)
	}, transfer.Config{})
}

// attach makes a session the one of a link.
func (n *Node) attach(s *session, l *link, j *job) {
	s.link, s.job, l.session, l.job = l, j, s, j
	s.readsFiles, s.unpins, s.flow.mayPushBytes = true, true, 1<<62
	s.flow.grantedBytes, s.flow.grantedCount = creditWindow, creditCount
	l.bytes = n.client(l.node, l.address)
	close(l.opened)
	n.register(s)
}

// openGuest starts a job whose driver is at another node, or connects one that is here already to one more.
func (n *Node) openGuest(s *session, h *mobulav1.Hello, executable *os.File) error {
	l := s.link
	jid, err := id.FromBytes[id.Job](h.GetJobId())
	if err != nil {
		return refuse(mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, "", "%v", err)
	}
	l.address = h.GetAddress()
	l.init(l, 0)
	l.mayBytes, l.mayCount = creditWindow, creditCount
	if j := n.jobs[jid]; j != nil && !j.Ended() && j.home != nil && j.home.node != l.node { // it is a guest at both nodes
		j.links = append(j.links, l)
		n.attach(s, l, j)
		return nil
	}
	if n.jobs[jid] != nil {
		return refuse(mobulav1.ErrorKind_ERROR_KIND_ALREADY_EXISTS, "", "job %v is at this node already", jid)
	}
	j, err := n.jobFromAfar(h, executable)
	if err != nil {
		return err
	}
	j.id, j.home, j.driver, j.links = jid, l, s, []*link{l}
	n.enterJob(j)
	n.attach(s, l, j)
	return nil
}

// jobFromAfar is newJob for what another node has said of a job.
func (n *Node) jobFromAfar(h *mobulav1.Hello, executable *os.File) (*job, error) {
	if env := h.GetWorkerEnv(); env[envRuntime] != "" {
		env[envRuntime] = n.localize(env[envRuntime])
	}
	j, err := n.newJob(h)
	if err != nil {
		return nil, err
	}
	j.executable = executable
	if _, err := os.Stat(j.workingDir); err != nil {
		j.workingDir = n.directory() // that of the driver's machine is not here
	}
	return j, nil
}

// linkFrame handles the frames that only nodes send each other, and reports whether the frame is one.
func (n *Node) linkFrame(s *session, kind mobulav1.FrameKind, payload []byte) (bool, error) {
	switch kind {
	case mobulav1.FrameKind_FRAME_KIND_RESULT:
		return true, handle(n, s, payload, (*Node).onResult)
	case mobulav1.FrameKind_FRAME_KIND_VACANCY:
		return true, handle(n, s, payload, (*Node).onVacancy)
	case mobulav1.FrameKind_FRAME_KIND_ACTOR_GONE:
		return true, handle(n, s, payload, (*Node).onActorGone)
	case mobulav1.FrameKind_FRAME_KIND_CREDIT:
		return true, handle(n, s, payload, (*Node).onErrandCredit)
	case mobulav1.FrameKind_FRAME_KIND_NOTICE:
		return true, handle(n, s, payload, func(n *Node, s *session, m *mobulav1.Notice) error {
			n.send(s.job.driver, mobulav1.FrameKind_FRAME_KIND_NOTICE, m)
			return nil
		})
	case mobulav1.FrameKind_FRAME_KIND_REPLY:
		return true, handle(n, s, payload, (*Node).onReply)
	case mobulav1.FrameKind_FRAME_KIND_COLLECT:
		return true, handle(n, s, payload, (*Node).onCollect)
	default:
		return false, nil
	}
}

// linkEnded deals with the end of a link: with what the other node had to do, with what lay there, and with its wills if it may have left any.
func (n *Node) linkEnded(l *link, testate bool, err error) {
	j, s := l.job, l.session
	j.unlink(l)
	l.session = nil
	n.shun(j, l.node)
	for _, answer := range l.questions.waiting {
		close(answer)
	}
	cause := l.lost(err)
	if l.draining {
		for _, a := range l.Actors() {
			actorOf(a).drained = true
		}
	}
	if testate {
		n.succeed(l, s, cause)
	}
	n.errandsGone(l, cause)
	n.abroadGone(l, cause)
	n.partsLost(l)
	n.aside(func() { _ = l.bytes.Close() }) // it waits for what is under way, which fails
	if j.home == l {
		n.driverGone(j, err)
	}
}

// lost is what the end of a link means for what depends on it.
func (l *link) lost(err error) *mobulav1.ErrorValue {
	e := &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_NODE_LOST, Message: l.name() + " has ended", Node: l.node.String(),
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
	}
	if err != nil {
		e.Message = fmt.Sprintf("%s was lost: %v", l.name(), err)
	}
	if l.draining {
		e.Message += "; it was drained"
	}
	return e
}

// unlink takes a link off a job.
func (j *job) unlink(l *link) { j.links = without(j.links, l) }
