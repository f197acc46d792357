package peer

import (
	"context"
	"io"
	"net"

	"github.com/mobula-dev/mobula/controlplane/state"
	peerv1 "github.com/mobula-dev/mobula/gen/mobula/peer/v1"
)

// maxServed limits the incoming connections.
const maxServed = state.MaxServers * maxCalls

// Serve answers the calls on a connection until it ends, and closes it.
func (m *Mesh) Serve(nc net.Conn) {
	c := newConn(nc)
	defer c.drop()
	if !m.begin() {
		return
	}
	defer m.end()
	defer context.AfterFunc(m.closing, c.drop)()
	from, open := m.welcome(c)
	for open {
		open = m.answer(c, from)
	}
}

func (m *Mesh) begin() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closing.Err() != nil || m.served >= maxServed {
		return false
	}
	m.served++
	m.serving.Add(1)
	return true
}

func (m *Mesh) end() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.served--
	m.serving.Done()
}

// welcome exchanges hellos, and returns the peer's id and whether it was admitted.
func (m *Mesh) welcome(c *conn) (string, bool) {
	c.allow(stepTimeout)
	theirs := new(peerv1.Hello)
	if c.receive(theirs, maxHello) != nil {
		return "", false
	}
	from := theirs.GetServer()
	mine, err := m.hello()
	if err == nil && from != "" {
		err = m.letIn(mine, theirs)
	}
	if err != nil {
		mine = &peerv1.Hello{Protocol: protocol, Refusal: failureOf(err)}
	}
	c.process = theirs.GetProcess()
	return from, c.send(mine) == nil && err == nil && from != ""
}

func (m *Mesh) letIn(mine, theirs *peerv1.Hello) error {
	if err := m.check(mine, theirs); err != nil {
		return err
	}
	if err := m.checkDuplicate(m.closing, theirs); err != nil {
		return err
	}
	return m.admit(theirs)
}

// answer answers one call, and reports whether the connection can carry another.
func (m *Mesh) answer(c *conn, from string) bool {
	c.allow(2 * idleTimeout)
	r := new(peerv1.Request)
	if c.receive(r, maxFrame) != nil || r.GetBodyBytes() > maxBody || !m.speaksFor(from, c.process) {
		return false
	}
	body := &io.LimitedReader{R: paced{c}, N: int64(r.GetBodyBytes())}
	answer, err := m.cfg.Handle(m.closing, from, r, body)
	if err != nil {
		answer = &peerv1.Response{Failure: failureOf(err)}
	}
	// A closing server must not respond: its store may only have pretended to save a vote.
	if m.closing.Err() != nil {
		return false
	}
	if body.N > 0 {
		if _, err := io.Copy(io.Discard, body); err != nil {
			return false
		}
	}
	c.allow(stepTimeout)
	return c.send(answer) == nil
}
