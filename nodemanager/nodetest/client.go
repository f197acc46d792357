package nodetest

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
	"unicode"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// Message is what frames carry.
type Message interface {
	wire.Message
	proto.Message
	UnmarshalVT([]byte) error
}

// Peer is a fake client: the client's end of a session, which the test drives frame by frame.
type Peer struct {
	T       testing.TB
	w       *World
	Conn    *wire.Conn
	Served  chan struct{} // closed when the node has dealt with the session's end; nil for a worker
	Welcome *mobulav1.Welcome
	Last    struct{ sequence, task, Query, Sites uint64 }
	Known   map[uint32]*mobulav1.Template // that the node has announced
	Credit  *mobulav1.Credit              // the last that came
	ignored []mobulav1.FrameKind          // the frames that Next passes over
	Process *Proc                         // a worker's
}

// SessionAt returns the node's record of the peer's session. The caller holds the node's lock.
func (p *Peer) SessionAt(n *Node) *kernel.Session {
	return n.Loop.Session(ownership.Session(p.Welcome.GetSessionId()))
}

// FrameKind is the kind of frame that carries the message: they have the same name.
func FrameKind(m Message) mobulav1.FrameKind {
	name := "FRAME_KIND"
	for _, r := range string(m.ProtoReflect().Descriptor().Name()) {
		if unicode.IsUpper(r) {
			name += "_" //nolint:modernize // A change here would change the results of the benchmarks.
		}
		name += strings.ToUpper(string(r))
	}
	return mobulav1.FrameKind(mobulav1.FrameKind_value[name])
}

// HangUp closes the connection without a Goodbye.
func (p *Peer) HangUp() {
	_ = p.Conn.Close() // It may be closed already.
	settle()
}

// HungUp closes the connection and waits until the node has dealt with that.
func (p *Peer) HungUp() {
	p.T.Helper()
	p.HangUp()
	if p.Served != nil {
		p.Wait(p.Served, "the node does not notice the end of the session")
		return
	}
	if p.Process == nil { // A test that plays a link waits for the effect that it needs.
		return
	}
	wait.UntilMet(p.T, func() string {
		p.w.N.Loop.Lock()
		defer p.w.N.Loop.Unlock()
		if x := p.w.N.Workers.Get(p.Process.Spec.Worker); x != nil && x.Session != nil {
			return "the node does not notice the end of the worker's session"
		}
		return ""
	})
}

// Wait waits until c is closed or has a value. If that takes too long, the test fails with the message otherwise.
func (p *Peer) Wait(c <-chan struct{}, otherwise string) {
	p.T.Helper()
	select {
	case <-c:
	case <-time.After(WaitTimeout):
		p.T.Fatal(otherwise)
	}
}

// Send sends frames in one write.
func (p *Peer) Send(messages ...Message) {
	p.T.Helper()
	for _, m := range messages {
		if err := p.Conn.Send(FrameKind(m), m); err != nil {
			p.T.Fatalf("send %T: %v", m, err)
		}
	}
	if err := p.Conn.Flush(); err != nil {
		p.T.Fatalf("send: %v", err)
	}
	settle()
}

// Ignore makes the peer pass over a kind of frame from now on.
func (p *Peer) Ignore(kind mobulav1.FrameKind) { p.ignored = append(p.ignored, kind) }

// Next reads one frame. Credit is noted and passed over, as are templates.
func (p *Peer) Next() (mobulav1.FrameKind, []byte, error) {
	for {
		if err := p.Conn.NetConn().SetReadDeadline(time.Now().Add(WaitTimeout)); err != nil {
			return 0, nil, err
		}
		kind, payload, err := p.Conn.ReadFrame()
		switch {
		case err != nil:
			return 0, nil, err
		case kind == mobulav1.FrameKind_FRAME_KIND_CREDIT:
			p.Credit = new(mobulav1.Credit)
			err = p.Credit.UnmarshalVT(payload)
		case kind == mobulav1.FrameKind_FRAME_KIND_TEMPLATE:
			m := new(mobulav1.Template)
			err = m.UnmarshalVT(payload)
			p.Known[m.GetId()] = m
		case !slices.Contains(p.ignored, kind):
			return kind, payload, nil
		}
		if err != nil {
			return 0, nil, err
		}
	}
}

// Expect reads the next frame, which must be an M.
func Expect[M interface {
	*T
	Message
}, T any](p *Peer) M {
	p.T.Helper()
	m := M(new(T))
	kind, payload, err := p.Next()
	if err != nil {
		p.T.Fatalf("waiting for %T: %v", m, err)
	}
	if kind != FrameKind(m) {
		p.T.Fatalf("the node sends %v in place of %T", kind, m)
	}
	if err := m.UnmarshalVT(payload); err != nil {
		p.T.Fatalf("read %T: %v", m, err)
	}
	return m
}

// Silence checks that the node has handled all frames of the peer, and that it has no frame to send to the peer.
func (p *Peer) Silence() {
	p.T.Helper()
	p.Last.Query++
	p.Send(&mobulav1.Query{Id: p.Last.Query, Kind: &mobulav1.Query_Resources{Resources: &mobulav1.ResourcesQuery{}}})
	if r := Expect[*mobulav1.Reply](p); r.GetId() != p.Last.Query {
		p.T.Fatalf("reply %d to query %d", r.GetId(), p.Last.Query)
	}
}

// CutOff makes sure that the node ends the session.
func (p *Peer) CutOff() {
	p.T.Helper()
	for {
		if kind, _, err := p.Next(); err != nil {
			var timeout net.Error
			if errors.As(err, &timeout) && timeout.Timeout() {
				p.T.Fatal("the node does not end the session")
			}
			p.HungUp()
			return
		} else if kind != mobulav1.FrameKind_FRAME_KIND_RESULT && kind != mobulav1.FrameKind_FRAME_KIND_GOODBYE {
			p.T.Fatalf("the node sends %v in place of ending the session", kind)
		}
	}
}

// Task makes an id as a client does.
func (p *Peer) Task() id.Task {
	p.Last.task++
	var t id.Task
	copy(t[:8], p.Welcome.GetIdRoot())
	binary.BigEndian.PutUint64(t[8:], p.Last.task)
	return t
}

// SilenceOrResult passes over results until the node has handled all that the peer has sent.
func (p *Peer) SilenceOrResult() {
	p.T.Helper()
	p.Last.Query++
	p.Send(&mobulav1.Query{Id: p.Last.Query, Kind: &mobulav1.Query_Resources{Resources: &mobulav1.ResourcesQuery{}}})
	for {
		kind, _, err := p.Next()
		if err != nil {
			p.T.Fatal(err)
		}
		if kind == mobulav1.FrameKind_FRAME_KIND_REPLY {
			return
		}
	}
}

// Ask sends a query and returns its reply.
func (p *Peer) Ask(q *mobulav1.Query) *mobulav1.Reply {
	p.T.Helper()
	p.Last.Query++
	q.Id = p.Last.Query
	p.Send(q)
	r := Expect[*mobulav1.Reply](p)
	if r.GetId() != q.GetId() {
		p.T.Fatalf("reply %d to query %d", r.GetId(), q.GetId())
	}
	return r
}

// Goodbye closes the session gracefully and waits until the node has handled that.
func (p *Peer) Goodbye() {
	p.T.Helper()
	p.Send(&mobulav1.Goodbye{})
	p.CutOff()
}

// Crash ends the worker's process as a crash of the program does.
func (p *Peer) Crash() {
	_ = p.Conn.Close() // It may be closed already.
	p.Process.Exit(workerpool.ExitReason{
		Kind: workerpool.Signaled, Signal: syscall.SIGSEGV, Code: -1, LastLines: []string{"its last line"},
	})
	wait.UntilMet(p.T, func() string { // what the test sends next must not come before
		p.w.N.Loop.Lock()
		defer p.w.N.Loop.Unlock()
		if p.w.N.Workers.Get(p.Process.Spec.Worker) != nil {
			return "the node does not notice the end of the process"
		}
		return ""
	})
}

// Order returns the node's next request to stop or kill the process.
func (p *Peer) Order() string {
	p.T.Helper()
	select {
	case r := <-p.Process.Orders:
		return fmt.Sprint(r.Cause)
	case <-time.After(WaitTimeout):
		p.T.Fatal("the node does not end the process")
		return ""
	}
}
