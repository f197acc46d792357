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
	"github.com/mobula-dev/mobula/nodemanager/channel"
	"github.com/mobula-dev/mobula/nodemanager/execution"
	"github.com/mobula-dev/mobula/nodemanager/kernel"
	"github.com/mobula-dev/mobula/nodemanager/objects"
	"github.com/mobula-dev/mobula/nodemanager/peerref"
	"github.com/mobula-dev/mobula/nodemanager/transfer"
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
	onOpened func(*kernel.Job) // is told that a job has a new link, which this node has opened

	unavailable map[id.Node]string     // the peers that cannot be reached or refuse links, with the reason
	channels    *channel.Pool          // has its own lock
	nodeJob     *kernel.Job            // has the node links
	bulk        map[id.Node]bulkClient // the clients for the nodes that other nodes have named as sources of values
}

// DialTimeout is how long it may take to connect to a peer and receive its Welcome.
const DialTimeout = 15 * time.Second // limits.md: dial

// Connect starts to open a link for a job, and returns the link at once.
func (pl *Links) Connect(j *kernel.Job, node id.Node, address string) *kernel.Link {
	return pl.startDial(newDialedLink(node, address, j))
}

// startDial starts to open a prepared link, and returns it at once.
func (pl *Links) startDial(l *kernel.Link) *kernel.Link {
	j, node, tp := l.Job, l.Node, transportOf(l)
	j.AddLink(l)
	hello := pl.DescribeJob(j)
	hello.ForCalls = tp.forCalls
	self := kernel.DriverNode{Node: pl.ID, Address: pl.Config.NetworkAddress, Epoch: pl.Config.Epoch}
	describeDriverNode(l, hello, self)
	hello.LinkId, hello.LacksExecutable = l.ID, j.Code.Absent != nil
	opened := pl.Loop.GoBackground(func() {
		hello.ExecutableHash = j.Code.Digest()
		s, err := pl.dial(l, hello)
		if err == nil {
			pl.sessions.Serve(s)
			return
		}
		pl.Loop.Locked(func() {
			j.Unlink(l)
			tp.refused = err
			close(tp.opened)
			pl.BackOff(j, node)
			avoidedBy(j).noteRefusal(node, err)
			_, refused := errors.AsType[*kernel.RefusalError](err)
			// The driver's node refuses such a link whenever the job has ended.
			expected := refused && tp.replacesDriverLink
			if !pl.Loop.Closing() && !j.Ended() && !expected && !j.IsNodeJob() {
				pl.noteReachability(l, err)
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
func (pl *Links) LinkTo(ctx context.Context, j *kernel.Job, node id.Node) (*kernel.Link, error) {
	record, err := pl.LiveNode(ctx, node)
	if err != nil {
		return nil, err
	}
	var l *kernel.Link
	pl.Loop.Locked(func() {
		if i := slices.IndexFunc(j.Links, func(l *kernel.Link) bool { return l.Node == node }); i >= 0 {
			l = j.Links[i]
		} else if !j.Ended() && pl.Config.Network != nil {
			l = pl.Connect(j, node, record.GetAddress())
		}
	})
	return awaitOpen(ctx, l)
}

// LinkForCalls is LinkTo for a link that carries calls or queries. A draining node accepts it. It needs the control
// plane only if the job has no link and address is nil.
func (pl *Links) LinkForCalls(ctx context.Context, j *kernel.Job, node id.Node, address *string) (*kernel.Link, error) {
	var l *kernel.Link
	pl.Loop.Locked(func() {
		if l = j.LinkTo(node); l == nil && address != nil && !j.Ended() && pl.Config.Network != nil {
			l = newDialedLink(node, *address, j)
			transportOf(l).forCalls = true
			pl.startDial(l)
		}
	})
	if l != nil || address != nil {
		return awaitOpen(ctx, l)
	}
	record, err := pl.LiveNode(ctx, node)
	if err != nil {
		return nil, err
	}
	return pl.LinkForCalls(ctx, j, node, &record.Address)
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
func (pl *Links) LiveNode(ctx context.Context, node id.Node) (*mobulav1.NodeRecord, error) {
	resp, err := pl.Config.ControlPlane.GetRecords(ctx,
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
func (pl *Links) WithAddress(ctx context.Context, p peerref.Ref) (peerref.Ref, error) {
	record, err := pl.LiveNode(ctx, p.Node)
	return peerref.Ref{Node: p.Node, Address: record.GetAddress(), Epoch: p.Epoch}, err
}

// noteReachability records the result of an attempt to connect to a peer. It logs only changes, because a job tries
// again every second.
func (pl *Links) noteReachability(l *kernel.Link, err error) {
	why := ""
	if r, ok := errors.AsType[*kernel.RefusalError](err); ok {
		why = r.Value.GetMessage()
	} else if err != nil {
		why = "it cannot be reached" // The error itself contains ports and times, which change with each attempt.
	}
	if pl.unavailable[l.Node] == why {
		return
	}
	if why == "" {
		delete(pl.unavailable, l.Node)
		pl.Log.Warn("a peer is available again", "node", l.Node)
		return
	}
	pl.unavailable[l.Node] = why
	pl.Log.Warn("a peer is unavailable; retrying until it is declared dead", "node", l.Node, "address", l.Address,
		"job", l.Job.ID, "error", err)
}

// WhyUnavailable returns why the latest attempt to connect to a peer has failed, or "" if it has not.
func (pl *Links) WhyUnavailable(node id.Node) string { return pl.unavailable[node] }

// DescribeJob returns the Hello that tells a peer how to start workers for a job.
func (pl *Links) DescribeJob(j *kernel.Job) *mobulav1.Hello {
	h := &mobulav1.Hello{
		ProtocolVersion: wire.ProtocolVersion,
		Build:           pl.Config.Build,
		Role:            mobulav1.Role_ROLE_NODE,
		Pid:             int32(pl.Config.PID),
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
		Address:         pl.Config.NetworkAddress,
		SendsExecutable: j.Code.Executable != nil || j.Code.Path != "" || j.Code.Absent != nil,
		Priority:        j.Budget.Priority,
	}
	for name, fingerprint := range j.Code.Functions {
		h.Functions = append(h.Functions, &mobulav1.FunctionInfo{Name: name, Fingerprint: fingerprint})
	}
	return h
}

// dial connects to the peer of a link, and opens the link's session.
func (pl *Links) dial(l *kernel.Link, hello *mobulav1.Hello) (*kernel.Session, error) {
	// The stored Hello of a durable actor lacks it, so that a draining node does not restart the actor.
	hello.Reconnects = l.Job.Reconnects
	ctx, cancel := context.WithTimeout(pl.Ctx, DialTimeout)
	defer cancel()
	ch, conn, w, err := pl.openChannel(ctx, l, hello)
	if err != nil && ch != nil && ch.ConnectionLost() { // An idle connection may have been broken for a while.
		ch, conn, w, err = pl.openChannel(ctx, l, hello)
	}
	if err != nil {
		return nil, err
	}
	if err := pl.awaitPredecessors(ctx, l.Job.ID, l.Node); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	s := new(kernel.Session)
	s.Begin(conn)
	pl.Loop.BeginEvent()
	defer pl.Loop.Unlock()
	if pl.Loop.Closing() || l.Job.Ended() {
		_ = conn.Close() // No work has been sent, so an error does not matter.
		return nil, kernel.ErrShutdown
	}
	// The callers of LinkTo read the link without the lock, as soon as attach has opened it.
	RaiseCredit(l, w.GetCreditBytes(), w.GetCreditCount())
	useChannel(l, ch)
	if err := pl.checkChannel(l); err != nil {
		_ = conn.Close() // No work has been sent, so an error does not matter.
		return nil, err
	}
	pl.attach(s, l, l.Job)
	pl.follower.onLinkOpened(l)
	pl.noteReachability(l, nil)
	avoidedBy(l.Job).noteRefusal(l.Node, nil)
	pl.onOpened(l.Job)
	pl.Loop.FlushEvent()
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
func (pl *Links) attach(s *kernel.Session, l *kernel.Link, j *kernel.Job) {
	l.OnOpened(s, j)
	s.OpenAsPeer(l)
	tp := transportOf(l)
	// Reads from other nodes fail early, and then fall back to this client. It is closed with its link.
	tp.bytes = kernel.NewTransferClient(pl.Shared, l.Node, l.Address, transfer.Config{Outage: pl.Config.ExtraLease})
	close(tp.opened)
	pl.storage.OpenSession(s)
}

// OnClosed ends a link whose session has closed, and fails its open queries. The job then avoids the peer for a while.
func (pl *Links) OnClosed(l *kernel.Link) {
	l.OnClosed()
	tp := transportOf(l)
	close(tp.closed)
	pl.BackOff(l.Job, l.Node)
	for _, answer := range tp.queries.waiting {
		close(answer)
	}
}

// StopPulls fails the pulls that read from the peer of a closed link.
func (pl *Links) StopPulls(l *kernel.Link) {
	pl.Loop.GoBackground(func() { _ = transportOf(l).bytes.Close() }) // Close waits for the pulls, and never fails.
}
