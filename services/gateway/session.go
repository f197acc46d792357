package gateway

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/services/gateway/internal/link"
)

// session connects the link of one relay to a session at the node.
//
// Invariants:
//   - At most one connection runs the link. A connection replaces those with lower attempts, so a delayed request does
//     no harm.
//   - The node's frames are always read, also while there is no connection.
//   - When the link closes, so does the session at the node.
type session struct {
	cfg     Config
	machine *machine
	tokenID string
	log     *slog.Logger
	link    *link.Link
	values  *values
	reading sync.WaitGroup

	connected sync.Mutex // is held while a connection runs the link; guards the fields below
	node      *wire.Conn // nil until Hello has been passed on
	greeted   bool       // whether Hello has arrived
	snapshots *snapshots

	mu         sync.Mutex // guards the fields below; is never held while connected is taken
	attempt    uint64
	disconnect context.CancelFunc // stops the connection of attempt
	grace      *time.Timer        // runs while there is no connection
}

func newSession(cfg Config, m *machine, tokenID string, log *slog.Logger) *session {
	l := link.New()
	s := &session{
		cfg:       cfg,
		machine:   m,
		tokenID:   tokenID,
		log:       log,
		link:      l,
		values:    newValues(l),
		snapshots: &snapshots{machine: m, link: l},
	}
	s.disconnect = func() {}
	s.grace = time.AfterFunc(cfg.Grace, func() {
		l.Close(link.Closed(mobulav1.ErrorKind_ERROR_KIND_NODE_LOST, "",
			"the driver was disconnected for more than %v, so the node has stopped its job", cfg.Grace))
	})
	s.grace.Stop() // The caller connects at once.
	return s
}

// connect runs the link on a connection, until that connection fails or is replaced.
func (s *session) connect(ws link.Socket, attempt uint64) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	s.mu.Lock()
	if attempt <= s.attempt {
		s.mu.Unlock()
		return
	}
	s.disconnect()
	s.attempt, s.disconnect = attempt, cancel
	s.grace.Stop()
	s.mu.Unlock()

	s.connected.Lock()
	if ctx.Err() == nil {
		s.log.Debug("a remote driver has disconnected", "reason", s.link.Run(ctx, ws, s))
	}
	s.connected.Unlock()

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.attempt == attempt && s.link.Reason() == nil {
		s.grace.Reset(s.cfg.Grace)
	}
}

// wait waits until the link has closed, releases everything, and returns the reason.
func (s *session) wait() *link.ClosedError {
	<-s.link.Context().Done()
	s.connected.Lock()
	defer s.connected.Unlock()
	s.mu.Lock()
	s.grace.Stop()
	s.mu.Unlock()
	if s.node != nil {
		_ = s.node.Close() // It never fails.
	}
	s.reading.Wait()
	s.snapshots.close()
	s.values.close()
	s.log.Info("the session of a remote driver has closed", "reason", fmt.Sprintf("%.500s", s.link.Reason().Message))
	return s.link.Reason()
}

// Frame implements link.Receiver.
func (s *session) Frame(kind mobulav1.FrameKind, payload []byte) error {
	if s.link.Backlog() > s.cfg.BacklogBytesMax { // The relay asks, and does not read the answers.
		s.overflow()
		return nil
	}
	switch kind {
	case mobulav1.FrameKind_FRAME_KIND_HELLO:
		return s.onHello(payload)
	case link.KindOffer:
		return s.snapshots.onOffer(string(payload))
	case link.KindArchive:
		return s.snapshots.onPiece(payload)
	case link.KindWrite:
		return s.values.onWrite(payload)
	case link.KindRead:
		return s.values.onRead(payload)
	case link.KindEnd:
		s.onEnd()
		return nil
	default:
		return s.toNode(kind, payload)
	}
}

// Flush implements link.Receiver.
func (s *session) Flush() {
	if s.node != nil {
		s.node.TryFlush()
	}
}

func (s *session) toNode(kind mobulav1.FrameKind, payload []byte) error {
	if s.node == nil {
		return &wire.ProtocolError{Reason: fmt.Sprintf("%v before Welcome", kind)}
	}
	if err := s.values.fromDriver(kind, payload); err != nil {
		return err
	}
	_ = s.node.Send(kind, link.Raw(payload)) // readNode reports a failure.
	return nil
}

func (s *session) onHello(payload []byte) error {
	hello := new(mobulav1.Hello)
	if err := hello.UnmarshalVT(payload); err != nil {
		return err
	}
	if s.greeted {
		return &wire.ProtocolError{Reason: "a second Hello"}
	}
	s.greeted = true
	node, err := s.machine.open(s.link.Context(), hello)
	if err != nil {
		refused, ok := errors.AsType[*link.ClosedError](err)
		if !ok {
			refused = link.Closed(mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, "",
				"the gateway cannot open a session at its node: %v", err)
		}
		s.link.Send(mobulav1.FrameKind_FRAME_KIND_REFUSED, link.Encode(&mobulav1.Refused{Error: refused.Value()}))
		s.link.SendNow(link.KindEnd, nil)
		return nil
	}
	s.node = node
	context.AfterFunc(s.link.Context(), func() { node.Fail(wire.ErrClosed) }) // It interrupts the Flush in onEnd.
	s.reading.Go(func() { s.readNode(node) })
	return nil
}

// onEnd tells the node that the driver has closed its connection. The node's last frames still reach the relay.
func (s *session) onEnd() {
	if s.node == nil {
		s.link.SendNow(link.KindEnd, nil)
		return
	}
	_ = s.node.Flush() // readNode reports a failure.
	if socket, ok := s.node.NetConn().(*net.UnixConn); ok {
		_ = socket.CloseWrite() // It fails only if the session has closed already.
	}
}

func (s *session) overflow() {
	s.link.Close(link.Closed(mobulav1.ErrorKind_ERROR_KIND_NODE_LOST, "get fewer values at a time",
		"more than %d MiB were waiting for the driver, so the node has stopped its job", s.cfg.BacklogBytesMax>>20))
}

// readNode passes the node's frames to the relay, until the node closes the session.
func (s *session) readNode(node *wire.Conn) {
	defer node.DropFiles()
	output := outputFilter{link: s.link, backlogMax: s.cfg.BacklogBytesMax / 8}
	for node.Fill() == nil {
		backlog := s.link.Backlog()
		if backlog > s.cfg.BacklogBytesMax {
			s.overflow()
			return
		}
		output.setBacklog(backlog)
		if err := s.fromNode(node, &output); err != nil {
			s.link.Close(link.Closed(mobulav1.ErrorKind_ERROR_KIND_INTERNAL, "",
				"the gateway cannot pass on the node's frames: %v", err))
			return
		}
		s.link.Flush()
	}
	s.link.SendNow(link.KindEnd, nil)
}

// fromNode handles the frames that have arrived from the node.
func (s *session) fromNode(node *wire.Conn, output *outputFilter) error {
	for {
		kind, payload, ok, err := node.Next()
		if !ok {
			return err
		}
		pass := true
		switch kind {
		case mobulav1.FrameKind_FRAME_KIND_NOTICE:
			pass = output.admits(payload)
		case mobulav1.FrameKind_FRAME_KIND_WELCOME:
			var m mobulav1.Welcome
			err = m.UnmarshalVT(payload)
			s.log.Info("a remote driver has started a job", "job", fmt.Sprintf("%x", m.GetJobId()))
		default:
			pass, err = s.values.fromNode(node, kind, payload)
		}
		if err != nil {
			return err
		}
		if pass {
			s.link.Send(kind, payload)
		}
	}
}

// outputFilter drops the output of workers while a relay is far behind, and afterwards says how much it has dropped.
type outputFilter struct {
	link       *link.Link
	backlogMax int
	dropping   bool
	dropped    int // lines that have not been reported
}

func (f *outputFilter) setBacklog(bytes int) {
	if f.dropping = bytes > f.backlogMax; f.dropping || f.dropped == 0 {
		return
	}
	f.link.Send(
		mobulav1.FrameKind_FRAME_KIND_NOTICE,
		link.Encode(&mobulav1.Notice{Kind: mobulav1.Notice_KIND_WARNING, Lines: []string{
			fmt.Sprintf("%d lines of worker output were not sent, because the connection was down or too slow; "+
				"they are in the cluster's logs", f.dropped),
		}}),
	)
	f.dropped = 0
}

// admits reports whether a Notice is passed on.
func (f *outputFilter) admits(payload []byte) bool {
	var n mobulav1.Notice
	if !f.dropping || n.UnmarshalVT(payload) != nil || n.GetKind() == mobulav1.Notice_KIND_WARNING {
		return true
	}
	f.dropped += len(n.GetLines())
	return false
}
