package jobs

import (
	"context"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/services/jobs/internal/supervisor"
)

// supervisorNames is the namespace of the names of detached supervisors.
const supervisorNames = keyspace.Submissions

// connection is an owner's session with one supervisor. It can be used again after close.
type connection struct {
	run          *run
	session      context.Context // is nil while the connection is closed
	closeSession func()
	actor        supervisor.Handle
	tokenID      string // of the token that this node has issued for the entrypoint
}

// detached reports whether the supervisor outlives the session. That is so if it may run on another node than its
// owner.
func (c *connection) detached() bool { return c.run.record.Request.HasDemand() }

func (c *connection) open(ctx context.Context) error {
	if c.session != nil {
		return nil
	}
	session, closeSession, err := c.run.connect(ctx)
	if err == nil {
		c.session, c.closeSession = session, closeSession
	}
	return err
}

// within returns a context of the open session that is canceled with ctx.
func (c *connection) within(ctx context.Context) (context.Context, context.CancelFunc) {
	bound, cancel := context.WithCancel(c.session)
	release := context.AfterFunc(ctx, cancel)
	return bound, func() {
		release()
		cancel()
	}
}

// find looks up a detached supervisor.
func (c *connection) find(ctx context.Context, name string) error {
	if err := c.open(ctx); err != nil {
		return err
	}
	bound, release := c.within(ctx)
	defer release()
	bound, cancel := context.WithTimeout(bound, pollTimeout)
	defer cancel()
	actor, err := supervisor.Find(bound, name, mobula.Namespace(supervisorNames))
	if err == nil {
		c.actor = actor
	}
	return err
}

// kill kills the supervisor and whatever it has left, and closes the connection.
func (c *connection) kill() {
	if c.detached() && c.session != nil {
		_ = mobula.Kill(c.actor) // If this fails, the sweeper kills the supervisor.
	}
	c.close()
}

// close closes the session, which kills a supervisor that is not detached.
func (c *connection) close() {
	if c.session != nil {
		c.closeSession()
	}
	c.run.service.host.Tokens.Release(c.tokenID)
	*c = connection{run: c.run}
}
