package peers

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
	"github.com/mobula-dev/mobula/nodemanager/system/channel"
	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
)

// Links opens links to other nodes, sends queries over them, and closes the links to nodes that are declared dead.
// A link belongs to one job, except for a node link (links_node.go).
//
// Invariant: the opened channel of a link is closed exactly once. By then the link either has a session, or has the
// error refused and has been removed from its job.
//
// dial, AskThen and the methods that take a context run without the lock, and may block.
type Links struct {
	*kernel.Shared
	storage  *objects.Storage
	jobs     *kernel.JobTable
	follower *JobFollower

	sessions *execution.SessionServer
	onOpened func(*kernel.Link) // is told that a job has a new link, which this node has opened

	unavailable map[id.Node]string     // the peers that cannot be reached or refuse links, with the reason
	channels    *channel.Pool          // has its own lock
	nodeJob     *kernel.Job            // has the node links
	bulk        map[id.Node]bulkClient // the clients for the nodes that other nodes have named as sources of values
}

// DialTimeout is how long it may take to connect to a peer and receive its Welcome.
const DialTimeout = 15 * time.Second // limits.md: dial

// Connect starts to open a link for a job, and returns the link at once.
func (ls *Links) Connect(j *kernel.Job, node id.Node, address string) *kernel.Link {
	return ls.startDial(newDialedLink(node, address, j))
}

// startDial starts to open a prepared link, and returns it at once.
func (ls *Links) startDial(l *kernel.Link) *kernel.Link {
	j, node, tp := l.Job, l.Node, transportOf(l)
	j.AddLink(l)
	hello := ls.DescribeJob(j)
	hello.ForCalls = tp.forCalls
	self := kernel.DriverNode{Node: ls.ID, Address: ls.Config.NetworkAddress, Epoch: ls.Config.Epoch}
	describeDriverNode(l, hello, self)
	hello.LinkId, hello.LacksExecutable = l.ID, j.Code.Absent != nil
	opened := ls.Loop.GoBackground(func() {
		hello.ExecutableHash = j.Code.Digest()
		s, err := ls.dial(l, hello)
		if err == nil {
			ls.sessions.Serve(s)
			return
		}
		ls.Loop.Locked(func() {
			j.Unlink(l)
			tp.refused = err
			close(tp.opened)
			ls.BackOff(j, node)
			avoidedBy(j).noteRefusal(node, err)
			_, refused := errors.AsType[*kernel.RefusalError](err)
			// The driver's node refuses such a link whenever the job has ended.
			expected := refused && tp.replacesDriverLink
			if !ls.Loop.Closing() && !j.Ended() && !expected && !j.IsNodeJob() {
				ls.noteReachability(l, err)
			}
		})
	})
	if !opened {
		j.Unlink(l)
		tp.refused = kernel.ErrShutdown
		close(tp.opened)
	}
	return l
}

// LinkTo returns a job's link to a node once it is open. It creates the link if there is none.
func (ls *Links) LinkTo(ctx context.Context, j *kernel.Job, node id.Node) (*kernel.Link, error) {
	record, err := ls.LiveNode(ctx, node)
	if err != nil {
		return nil, err
	}
	var l *kernel.Link
	ls.Loop.Locked(func() {
		if i := slices.IndexFunc(j.Links, func(l *kernel.Link) bool { return l.Node == node }); i >= 0 {
			l = j.Links[i]
		} else if !j.Ended() && ls.Config.Network != nil {
			l = ls.Connect(j, node, record.GetAddress())
		}
	})
	return awaitOpen(ctx, l)
}

// LinkForCalls is LinkTo for a link that carries calls or queries. A draining node accepts it. It needs the control
// plane only if the job has no link and address is nil.
func (ls *Links) LinkForCalls(ctx context.Context, j *kernel.Job, node id.Node, address *string) (*kernel.Link, error) {
	var l *kernel.Link
	ls.Loop.Locked(func() {
		if l = j.LinkTo(node); l == nil && address != nil && !j.Ended() && ls.Config.Network != nil {
			l = newDialedLink(node, *address, j)
			transportOf(l).forCalls = true
			ls.startDial(l)
		}
	})
	if l != nil || address != nil {
		return awaitOpen(ctx, l)
	}
	record, err := ls.LiveNode(ctx, node)
	if err != nil {
		return nil, err
	}
	return ls.LinkForCalls(ctx, j, node, &record.Address)
}

// awaitOpen waits until a link, which may be nil, is open or was refused.
func awaitOpen(ctx context.Context, l *kernel.Link) (*kernel.Link, error) {
	if l == nil {
		return nil, errors.New("this node cannot connect to other nodes")
	}
	tp := transportOf(l)
	select {
	case <-tp.opened:
		return l, tp.refused
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// LiveNode returns the record of a node. If the node is unknown or dead, it returns a *kernel.NoNodeError.
func (ls *Links) LiveNode(ctx context.Context, node id.Node) (*mobulav1.NodeRecord, error) {
	resp, err := ls.Config.ControlPlane.GetRecords(ctx,
		&mobulav1.GetRecordsRequest{Keys: []*mobulav1.RecordKey{{Table: mobulav1.Table_TABLE_NODES, Id: node[:]}}})
	if err != nil {
		return nil, err
	}
	record := resp.GetRecords()[0].GetNode()
	if record == nil || record.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DEAD {
		return nil, &kernel.NoNodeError{Node: node}
	}
	return record, nil
}

// WithAddress adds the address from a node's record, unless the node is dead. The caller must not hold the lock.
func (ls *Links) WithAddress(ctx context.Context, p peerref.Ref) (peerref.Ref, error) {
	record, err := ls.LiveNode(ctx, p.Node)
	return peerref.Ref{Node: p.Node, Address: record.GetAddress(), Epoch: p.Epoch}, err
}

// noteReachability records the result of an attempt to connect to a peer. It logs only changes, because a job tries
// again every second.
func (ls *Links) noteReachability(l *kernel.Link, err error) {
	why := ""
	if r, ok := errors.AsType[*kernel.RefusalError](err); ok {
		why = r.Value.GetMessage()
	} else if err != nil {
		why = "it cannot be reached" // The error itself contains ports and times, which change with each attempt.
	}
	if ls.unavailable[l.Node] == why {
		return
	}
	if why == "" {
		delete(ls.unavailable, l.Node)
		ls.Log.Warn("a peer is available again", "node", l.Node)
		return
	}
	ls.unavailable[l.Node] = why
	ls.Log.Warn("a peer is unavailable; retrying until it is declared dead", "node", l.Node, "address", l.Address,
		"job", l.Job.ID, "error", err)
}

// WhyUnavailable returns why the latest attempt to connect to a peer has failed, or "" if it has not.
func (ls *Links) WhyUnavailable(node id.Node) string { return ls.unavailable[node] }

// DescribeJob returns the Hello that tells a peer how to start workers for a job.
func (ls *Links) DescribeJob(j *kernel.Job) *mobulav1.Hello {
	h := &mobulav1.Hello{
		ProtocolVersion: wire.ProtocolVersion,
		Build:           ls.Config.Build,
		Role:            mobulav1.Role_ROLE_NODE,
		Pid:             int32(ls.Config.PID),
		Language:        j.Language,
		Program:         j.Program,
		Namespace:       j.Namespace,
		WorkerArgs:      j.Workers.Args,
		WorkingDir:      j.Workers.DriverDir,
		WorkerEnv:       j.Workers.Env,
		WantsLogs:       j.Driver != nil && j.Driver.WantsLogs,
		ReadsFiles:      true,
		Unpins:          true,
		LanguageVersion: j.Workers.Version,
		JobId:           j.ID[:],
		Address:         ls.Config.NetworkAddress,
		SendsExecutable: j.Code.Executable != nil || j.Code.Path != "" || j.Code.Absent != nil,
		Priority:        j.Budget.Priority,

		SpeculativeAttempts: j.Budget.SpeculativeAttempts,
	}
	for name, fingerprint := range j.Code.Functions {
		h.Functions = append(h.Functions, &mobulav1.FunctionInfo{Name: name, Fingerprint: fingerprint})
	}
	return h
}

// dial connects to the peer of a link, and opens the link's session.
func (ls *Links) dial(l *kernel.Link, hello *mobulav1.Hello) (*kernel.Session, error) {
	// The stored Hello of a restorable actor lacks Reconnects, so that a draining node does not restart the actor.
	hello.Reconnects = l.Job.Reconnects
	ctx, cancel := context.WithTimeout(ls.Ctx, DialTimeout)
	defer cancel()
	ch, conn, w, err := ls.openChannel(ctx, l, hello)
	if err != nil && ch != nil && ch.ConnectionLost() { // An idle connection may have been broken for a while.
		ch, conn, w, err = ls.openChannel(ctx, l, hello)
	}
	if err != nil {
		return nil, err
	}
	if err := ls.awaitPredecessors(ctx, l.Job.ID, l.Node); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	s := new(kernel.Session)
	s.Begin(conn)
	ls.Loop.BeginEvent()
	defer ls.Loop.Unlock()
	if ls.Loop.Closing() || l.Job.Ended() {
		_ = conn.Close() // No work has been sent, so an error does not matter.
		return nil, kernel.ErrShutdown
	}
	// The callers of LinkTo read the link without the lock, as soon as attach has opened it.
	RaiseCredit(l, w.GetCreditBytes(), w.GetCreditCount())
	useChannel(l, ch)
	if err := ls.checkChannel(l); err != nil {
		_ = conn.Close() // No work has been sent, so an error does not matter.
		return nil, err
	}
	ls.attach(s, l, l.Job)
	ls.follower.onLinkOpened(l)
	ls.noteReachability(l, nil)
	avoidedBy(l.Job).noteRefusal(l.Node, nil)
	ls.onOpened(l)
	ls.Loop.FlushEvent()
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
		return nil, &kernel.RefusalError{Value: r.GetError()}
	default:
		return nil, &wire.ProtocolError{Reason: fmt.Sprintf("expected Welcome, got %v", kind)}
	}
}

// attach opens a link, with s as its session.
func (ls *Links) attach(s *kernel.Session, l *kernel.Link, j *kernel.Job) {
	l.OnOpened(s, j)
	s.OpenAsPeer(l)
	tp := transportOf(l)
	// Reads from other nodes fail early, and then fall back to this client. It is closed with its link.
	tp.bytes = kernel.NewTransferClient(ls.Shared, l.Node, l.Address, transfer.Config{Outage: ls.Config.ExtraLease})
	close(tp.opened)
	ls.storage.OpenSession(s)
}

// OnClosed ends a link whose session has closed, and fails its open queries. The job then avoids the peer for a while.
func (ls *Links) OnClosed(l *kernel.Link) {
	l.OnClosed()
	tp := transportOf(l)
	close(tp.closed)
	ls.BackOff(l.Job, l.Node)
	for _, answer := range tp.queries.waiting {
		close(answer)
	}
}

// StopPulls fails the pulls that read from the peer of a closed link.
func (ls *Links) StopPulls(l *kernel.Link) {
	ls.Loop.GoBackground(func() { _ = transportOf(l).bytes.Close() }) // Close waits for the pulls, and never fails.
}
