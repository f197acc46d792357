package service

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/transfer"
)

// peerLinks opens links to other nodes, sends queries over them, and closes the links to nodes that are declared dead.
// A link belongs to one job, except for a node link (holds_links.go).
//
// Invariant: the opened channel of a link is closed exactly once. By then the link either has a session, or has the
// error refused and has been removed from its job.
//
// dial, openChannel, awaitPredecessors, ask, liveNode and linkTo run without the lock, and may block.
type peerLinks struct {
	*shared
	loop     *eventLoop
	storage  *storeDriver
	jobs     *jobTable
	follower *jobFollower

	spillback excessForwarder
	sessions  sessionReader

	unavailable map[id.Node]string     // the peers that cannot be reached or refuse links, with the reason
	channels    channelPool            // has its own lock; nil on an embedded node
	nodeJob     *job                   // has the node links; nil on an embedded node
	bulk        map[id.Node]bulkClient // the clients for the nodes that other nodes have named as sources of values
}

// bulkClient reads values from a node to which there may be no link. It closes its connections while it is not used.
type bulkClient struct {
	address string
	client  *transfer.Client
}

// excessForwarder is notified when a job has a new link. It is called under the lock.
type excessForwarder interface {
	// forwardAllExcess forwards the job's tasks for which this node has no capacity.
	forwardAllExcess(j *job)
}

// sessionReader reads the frames of a link that this node has opened.
type sessionReader interface {
	// serve handles frames until the session ends. It is called without the lock, on a background goroutine.
	serve(s *session)
}

// dialTimeout is how long it may take to connect to a peer and receive its Welcome.
const dialTimeout = 15 * time.Second // limits.md: dial

// connect starts to open a link for a job, and returns the link at once. hint is the number of tasks for which the peer
// is known to have capacity.
func (pl *peerLinks) connect(j *job, node id.Node, address string, hint uint32) *link {
	l := newLink(node, j)
	l.prepareDial(address, hint)
	return pl.peering.openLink(pl, l)
}

// startDial starts to open a prepared link, and returns it at once.
func (pl *peerLinks) startDial(l *link) *link {
	j, node := l.job, l.node
	j.addLink(l)
	hello := pl.describeJob(j)
	hello.ForCalls = l.forCalls
	l.describeDriverNode(hello, driverNode{node: pl.id, address: pl.cfg.NetworkAddress, epoch: pl.cfg.Epoch})
	hello.LinkId, hello.LacksExecutable = l.id, j.code.absent != nil
	opened := pl.loop.goBackground(func() {
		hello.ExecutableHash = j.code.digest()
		s, err := pl.dial(l, hello)
		if err == nil {
			pl.sessions.serve(s)
			return
		}
		pl.loop.locked(func() {
			j.unlink(l)
			l.refused = err
			close(l.opened)
			pl.backOff(j, node)
			j.noteRefusal(node, err)
			_, refused := errors.AsType[*refusal](err)
			// The driver's node refuses such a link whenever the job has ended.
			expected := refused && l.replacesDriverLink
			if !pl.loop.closing() && !j.Ended() && !expected && !j.isNodeJob() {
				pl.noteReachability(l, err)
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

// forgetRefusals lets the job try the peers again that have refused it.
func (j *job) forgetRefusals() { clear(j.spillback.selection.refusedJob) }

// noteRefusal records whether a peer has refused a link because it can never start the job's workers. err is the result
// of the attempt.
func (j *job) noteRefusal(node id.Node, err error) {
	s := &j.spillback.selection
	delete(s.refusedJob, node)
	if r, ok := errors.AsType[*refusal](err); ok && r.value.GetKind() == mobulav1.ErrorKind_ERROR_KIND_WORKER_START {
		if s.refusedJob == nil {
			s.refusedJob = make(map[id.Node]*mobulav1.ErrorValue)
		}
		r.value.Execution = mobulav1.Execution_EXECUTION_NOT_EXECUTED
		s.refusedJob[node] = r.value
	}
}

// noteReachability records the result of an attempt to connect to a peer. It logs only changes, because a job tries
// again every second.
func (pl *peerLinks) noteReachability(l *link, err error) {
	why := ""
	if r, ok := errors.AsType[*refusal](err); ok {
		why = r.value.GetMessage()
	} else if err != nil {
		why = "it cannot be reached" // The error itself contains ports and times, which change with each attempt.
	}
	if pl.unavailable[l.node] == why {
		return
	}
	if why == "" {
		delete(pl.unavailable, l.node)
		pl.log.Warn("a peer is available again", "node", l.node)
		return
	}
	pl.unavailable[l.node] = why
	pl.log.Warn("a peer is unavailable; retrying until it is declared dead", "node", l.node, "address", l.address,
		"job", l.job.id, "error", err)
}

// whyUnavailable returns why the latest attempt to connect to a peer has failed, or "" if it has not.
func (pl *peerLinks) whyUnavailable(node id.Node) string { return pl.unavailable[node] }

// describeJob returns the Hello that tells a peer how to start workers for a job.
func (pl *peerLinks) describeJob(j *job) *mobulav1.Hello {
	h := &mobulav1.Hello{
		ProtocolVersion: wire.ProtocolVersion,
		Build:           pl.cfg.Build,
		Role:            mobulav1.Role_ROLE_NODE,
		Pid:             int32(pl.cfg.PID),
		Language:        j.language,
		Program:         j.program,
		Namespace:       j.namespace,
		WorkerArgs:      j.workers.args,
		WorkingDir:      j.workers.driverDir,
		WorkerEnv:       j.workers.env,
		WantsLogs:       j.driver != nil && j.driver.wantsLogs,
		ReadsFiles:      true,
		Unpins:          true,
		LanguageVersion: j.workers.host.version,
		JobId:           j.id[:],
		Address:         pl.cfg.NetworkAddress,
		SendsExecutable: j.code.executable != nil || j.code.path != "" || j.code.absent != nil,
		Priority:        j.budget.priority,
	}
	for name, fingerprint := range j.code.functions {
		h.Functions = append(h.Functions, &mobulav1.FunctionInfo{Name: name, Fingerprint: fingerprint})
	}
	return h
}

// dial connects to the peer of a link, and opens the link's session.
func (pl *peerLinks) dial(l *link, hello *mobulav1.Hello) (*session, error) {
	// The stored Hello of a durable actor lacks it, so that a draining node does not restart the actor.
	hello.Reconnects = l.job.spillback.reconnects
	ctx, cancel := context.WithTimeout(pl.ctx, dialTimeout)
	defer cancel()
	ch, conn, w, err := pl.openChannel(ctx, l, hello)
	if err != nil && ch != nil && ch.ConnectionLost() { // An idle connection may have been broken for a while.
		ch, conn, w, err = pl.openChannel(ctx, l, hello)
	}
	if err != nil {
		return nil, err
	}
	if err := pl.awaitPredecessors(ctx, l.job.id, l.node); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	s := new(session)
	s.begin(conn)
	pl.loop.beginEvent()
	defer pl.loop.unlock()
	if pl.loop.closing() || l.job.Ended() {
		_ = conn.Close() // No work has been sent, so an error does not matter.
		return nil, errShutdown
	}
	l.onWelcome(w) // The callers of linkTo read the link without the lock, as soon as attach has opened it.
	l.useChannel(ch)
	if err := pl.checkChannel(l); err != nil {
		_ = conn.Close() // No work has been sent, so an error does not matter.
		return nil, err
	}
	pl.attach(s, l, l.job)
	pl.follower.onLinkOpened(l)
	pl.noteReachability(l, nil)
	l.job.noteRefusal(l.node, nil)
	pl.spillback.forwardAllExcess(l.job)
	pl.loop.flushEvent()
	return s, nil
}

// greet sends the Hello, and returns the peer's Welcome or its refusal.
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
		return nil, &wire.ProtocolError{Reason: fmt.Sprintf("expected Welcome, got %v", kind)}
	}
}

// attach opens a link, with s as its session.
func (pl *peerLinks) attach(s *session, l *link, j *job) {
	l.onOpened(s, j)
	s.openAsPeer(l)
	// Reads from other nodes fail early, and then fall back to this client. It is closed with its link.
	l.bytes = newTransferClient(pl.shared, l.node, l.address, transfer.Config{Outage: pl.cfg.ExtraLease})
	close(l.opened)
	pl.storage.openSession(s)
}

// backOff makes a job avoid a node for the duration of nodeBackoff.
func (pl *peerLinks) backOff(j *job, node id.Node) {
	if j.spillback.selection.unavailableUntil == nil {
		j.spillback.selection.unavailableUntil = make(map[id.Node]int64)
	}
	maps.DeleteFunc(j.spillback.selection.unavailableUntil, func(_ id.Node, until int64) bool {
		return until < pl.loop.now()
	})
	j.spillback.selection.unavailableUntil[node] = pl.loop.now() + int64(nodeBackoff)
}

// bulkClient returns the client that reads values from a node.
func (pl *peerLinks) bulkClient(node id.Node, address string) *transfer.Client {
	if c, ok := pl.bulk[node]; ok && c.address == address {
		return c.client
	}
	pl.dropBulkClient(node)
	c := pl.transferClient(node, address)
	pl.bulk[node] = bulkClient{address: address, client: c}
	return c
}

// dropBulkClient closes the client for a node, which fails the pulls that read from it.
func (pl *peerLinks) dropBulkClient(node id.Node) {
	if c, ok := pl.bulk[node]; ok && pl.loop.goBackground(func() { _ = c.client.Close() }) { // Close never fails.
		delete(pl.bulk, node)
	}
}

// closeBulkClients closes all those clients. It is called without the lock, after all pulls have ended.
func (pl *peerLinks) closeBulkClients() {
	pl.loop.lock()
	clients := maps.Clone(pl.bulk)
	pl.loop.unlock()
	for _, c := range clients {
		_ = c.client.Close() // Close never fails.
	}
}
