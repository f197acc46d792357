package core

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/session"
	"github.com/mobula-dev/mobula/internal/backoff"
)

const (
	// attemptPauseFirst and attemptPauseMax bound the pause between two rounds of attempts to open a session.
	attemptPauseFirst, attemptPauseMax = 100 * time.Millisecond, 500 * time.Millisecond
	// leaveTimeout limits the wait for calls that were begun before a move. A call whose encoding has panicked is never
	// submitted.
	leaveTimeout = time.Minute
)

// Connection is one session of a driver.
type Connection struct {
	Runtime *Runtime
	// Address is the index of the session's address.
	Address int
	// Drain receives the steps of the node's drain.
	Drain <-chan mobulav1.Notice_Drain
	// Close closes the session and frees what belongs to it. A failure that is not empty fails the job.
	Close func(failure string)
}

// Driver owns the sessions of one call of Init. It replaces a session that is lost or whose node is draining.
type Driver struct {
	// Addresses is empty if the driver never reconnects.
	Addresses []string
	// Open opens a later session. previous is the field of Hello.
	Open func(ctx context.Context, address int, previous []byte) (*Connection, error)
	// Log shows the user a line.
	Log func(line string)

	state   atomic.Pointer[StateChange]
	current atomic.Pointer[Runtime]
	cancel  context.CancelFunc
	failure atomic.Value // the string that Close has got
	running sync.WaitGroup
}

// The states of a driver.
const (
	Connected    = "connected"
	Draining     = "draining"
	Reconnecting = "reconnecting"
	Closed       = "closed"
)

// StateChange is an element of the list of a driver's states. Only readers keep earlier elements in memory.
type StateChange struct {
	State string
	// Over is closed when Next is set.
	Over chan struct{}
	Next *StateChange
}

// Start makes the driver watch its first session.
func (d *Driver) Start(first *Connection) {
	ctx, cancel := context.WithCancel(context.Background())
	d.cancel = cancel
	d.current.Store(first.Runtime)
	d.state.Store(&StateChange{State: Connected, Over: make(chan struct{})})
	d.running.Go(func() {
		for c := first; c != nil; {
			c = d.serve(ctx, c)
		}
		d.setState(Closed, "")
	})
}

// Close closes all sessions, and waits for that.
func (d *Driver) Close(failure string) {
	d.failure.Store(failure)
	d.cancel()
	d.running.Wait()
}

// State returns the latest change of the state.
func (d *Driver) State() *StateChange { return d.state.Load() }

func (d *Driver) setState(state, why string) {
	last := d.state.Load()
	if last.State == state {
		return
	}
	last.Next = &StateChange{State: state, Over: make(chan struct{})}
	d.state.Store(last.Next)
	close(last.Over)
	if why != "" {
		d.Log(state + ": " + why)
	}
}

// serve returns the successor of the current session, or nil when the driver is closed.
func (d *Driver) serve(ctx context.Context, c *Connection) (next *Connection) {
	defer func() { d.running.Go(func() { d.retire(ctx, c, next != nil) }) }()
	for step := mobulav1.Notice_DRAIN_UNSPECIFIED; step < mobulav1.Notice_DRAIN_MOVE; {
		select {
		case step = <-c.Drain:
			d.setState(Draining, "the node at "+d.Addresses[c.Address]+" is being drained")
		case <-c.Runtime.Session.Done():
			return d.replace(ctx, c)
		case <-ctx.Done():
			return nil
		}
	}
	return d.replace(ctx, c)
}

// replace tries the addresses in turn, and makes the new session the current one.
func (d *Driver) replace(ctx context.Context, old *Connection) *Connection {
	reported := make([]bool, len(d.Addresses))
	for pause, i := backoff.New(attemptPauseFirst, attemptPauseMax), 1; ; i++ {
		failure := session.Failure(old.Runtime.Session)
		if failure != nil && (len(d.Addresses) == 0 || failure.GetKind() != mobulav1.ErrorKind_ERROR_KIND_NODE_LOST) {
			d.setState(Closed, failure.GetMessage())
			return nil
		} else if failure != nil {
			d.setState(Reconnecting, failure.GetMessage())
		}
		at := (old.Address + i) % len(d.Addresses)
		if at != old.Address || failure != nil {
			next, err := d.attempt(ctx, at, old.Runtime.Session)
			if err == nil {
				d.current.Store(next.Runtime)
				d.setState(Connected, fmt.Sprintf("job %v has started at %s",
					next.Runtime.Session.Job(), d.Addresses[at]))
				return next
			}
			if !reported[at] && ctx.Err() == nil {
				reported[at] = true
				d.Log("no new session yet: " + err.Error())
			}
		}
		if ctx.Err() != nil || at == old.Address && !pause.Wait(ctx) {
			return nil
		}
	}
}

func (d *Driver) attempt(ctx context.Context, at int, old *session.Session) (*Connection, error) {
	if old.Err() != nil {
		return d.Open(ctx, at, nil)
	}
	next, err := d.Open(ctx, at, slices.Concat(old.Welcome().GetNodeId(), old.Welcome().GetJobId()))
	if err != nil {
		return nil, err
	}
	if w := next.Runtime.Session.Welcome(); !w.GetAdopts() ||
		!bytes.Equal(w.GetClusterId(), old.Welcome().GetClusterId()) {
		next.Close("")
		return nil, errors.New("the node at " + d.Addresses[at] +
			" belongs to another cluster, or has an earlier version")
	}
	return next, nil
}

// retire closes a session. If the session was replaced, that happens when its node needs it no more, and otherwise when
// the driver is closed.
func (d *Driver) retire(ctx context.Context, c *Connection, replaced bool) {
	if rt := c.Runtime; replaced {
		for pause, start := backoff.New(time.Millisecond, attemptPauseFirst), time.Now(); rt.submitting.Load() > 0; {
			if time.Since(start) > leaveTimeout || !pause.Wait(ctx) {
				break
			}
		}
		// It fails only if one of the cases below is ready.
		_, _ = rt.Session.Query(ctx, &mobulav1.Query{Kind: &mobulav1.Query_Leave{Leave: true}})
		select {
		case <-c.Drain:
		case <-rt.Session.Done():
		case <-ctx.Done():
		}
	} else {
		<-ctx.Done()
	}
	c.Runtime.watch.stopAll()
	failure, _ := d.failure.Load().(string)
	c.Close(failure)
}

// latest returns the runtime for new work. While a driver reconnects, that is the runtime of the lost session. rt may
// be nil.
func (rt *Runtime) latest() *Runtime {
	if rt == nil || rt.Driver == nil {
		return rt
	}
	return rt.Driver.current.Load()
}

// beginSubmit returns the runtime for a call or a put. The driver does not leave that runtime's node before endSubmit.
func (rt *Runtime) beginSubmit() *Runtime {
	for rt.mayMove() {
		if rt.submitting.Add(1); rt == rt.latest() {
			break
		}
		rt.endSubmit()
		rt = rt.latest()
	}
	return rt
}

func (rt *Runtime) endSubmit() {
	if rt.mayMove() {
		rt.submitting.Add(-1)
	}
}

func (rt *Runtime) mayMove() bool {
	return rt != nil && rt.Driver != nil && len(rt.Driver.Addresses) > 1
}

// Follow returns an actor's handle in the current session of the handle's driver.
func Follow(ctx context.Context, a *session.Actor) (*session.Actor, error) {
	if rt, ok := a.Object.Session().Owner().(*Runtime); ok {
		return adoptActor(ctx, rt.latest(), a)
	}
	return a, nil
}

func adoptActor(ctx context.Context, rt *Runtime, a *session.Actor) (*session.Actor, error) {
	if a.Object.Session() == rt.Session {
		return a, nil
	}
	o, err := session.Adopt(ctx, rt.Session, a.Object, true)
	return &session.Actor{Object: o, Class: a.Class}, err
}
