package peer

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/mobula-dev/mobula/controlplane/shardcore"
	peerv1 "github.com/mobula-dev/mobula/gen/mobula/peer/v1"
)

// Call sends a request to a server and waits for the response. ctx must be canceled eventually. body has r.BodyBytes
// bytes, and may be nil if that is 0. After any error except ErrUnreached, the request may have been handled.
func (m *Mesh) Call(ctx context.Context, server string, r *peerv1.Request, body io.Reader) (*peerv1.Response, error) {
	m.mu.Lock()
	to := m.remotes[server]
	m.mu.Unlock()
	if to == nil || m.closing.Err() != nil {
		return nil, fmt.Errorf("%w: no route to server %s", ErrUnreached, server)
	}
	select {
	case to.calls <- struct{}{}:
		defer func() { <-to.calls }()
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", ErrUnreached, context.Cause(ctx))
	}
	c, address := m.take(to)
	if c == nil {
		var err error
		if c, err = m.connect(ctx, server, address); err != nil {
			// Do not wrap: callers must not mistake that server's error for their own.
			return nil, fmt.Errorf("%w at %s: %s", ErrUnreached, address, err.Error())
		}
	}
	answer := new(peerv1.Response)
	if err := m.during(ctx, c, func() error { return c.exchange(r, body, answer) }); err != nil {
		m.hangUp(server) // The other connections are probably dead too, and each would fail one call.
		return nil, fmt.Errorf("call the server at %s: %w", address, err)
	}
	m.keep(server, c)
	if f := answer.GetFailure(); f != nil {
		return nil, errorOf(f)
	}
	return answer, nil
}

func (c *conn) exchange(r *peerv1.Request, body io.Reader, answer *peerv1.Response) error {
	if err := c.send(r); err != nil {
		return err
	}
	if n := r.GetBodyBytes(); n > 0 {
		if _, err := io.CopyN(paced{c}, body, int64(n)); err != nil {
			return err
		}
		if err := c.SetDeadline(time.Time{}); err != nil {
			return err
		}
	}
	return c.receive(answer, maxFrame)
}

// during calls use, and closes the connection if use fails, ctx is done or the mesh stops.
func (m *Mesh) during(ctx context.Context, c *conn, use func() error) error {
	inTime, running := context.AfterFunc(ctx, c.drop), context.AfterFunc(m.closing, c.drop)
	err := use()
	if !inTime() {
		err = context.Cause(ctx)
	}
	if !running() {
		err = shardcore.ErrClosed
	}
	if err != nil {
		c.drop()
	}
	return err
}

// take returns an idle connection to a server, or nil, and the server's address.
func (m *Mesh) take(r *remote) (c *conn, address string) {
	var stale []*conn
	m.mu.Lock()
	for len(r.idle) > 0 && (r.idle[0].process != r.process || time.Since(r.idle[0].used) > idleTimeout) {
		stale, r.idle = append(stale, r.idle[0]), r.idle[1:]
	}
	if n := len(r.idle); n > 0 {
		c, r.idle = r.idle[n-1], r.idle[:n-1]
	}
	address = r.Address
	m.mu.Unlock()
	for _, old := range stale {
		old.drop()
	}
	return c, address
}

// keep returns a connection to the idle pool.
func (m *Mesh) keep(server string, c *conn) {
	m.mu.Lock()
	r := m.remotes[server]
	wanted := r != nil && r.process == c.process && m.closing.Err() == nil
	if wanted {
		c.used, r.idle = time.Now(), append(r.idle, c)
	}
	m.mu.Unlock()
	if !wanted {
		c.drop()
	}
}

// hangUp drops the idle connections to a server.
func (m *Mesh) hangUp(server string) {
	var idle []*conn
	m.mu.Lock()
	if r := m.remotes[server]; r != nil {
		idle, r.idle = r.idle, nil
	}
	m.mu.Unlock()
	for _, c := range idle {
		c.drop()
	}
}
