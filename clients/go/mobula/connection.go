package mobula

import (
	"context"
	"iter"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
)

// ConnectionState is the state of a program's connection to its cluster.
type ConnectionState string

const (
	// Connected means that calls work. A worker always has this state.
	Connected ConnectionState = core.Connected
	// Draining means that the node is being drained. Calls still work.
	Draining ConnectionState = core.Draining
	// Reconnecting means that the session is lost. Calls fail with NodeLost until the program has a new one.
	Reconnecting ConnectionState = core.Reconnecting
	// Closed means that the program has no session, and does not reconnect.
	Closed ConnectionState = core.Closed
)

// WithReconnect sets whether a program reconnects after it has lost the running node that it had joined. The default is
// true, unless MOBULA_RECONNECT is 0. The context from Init and the handles of detached actors stay valid, but refs
// become invalid. By default, a remote driver with one address first waits up to ten minutes for its connection to
// return. With WithReconnect(true), it waits at most three seconds.
func WithReconnect(on bool) InitOption { return func(c *initConfig) { c.reconnect = &on } }

// ConnectionStateOf returns the state of the connection that calls with ctx use.
func ConnectionStateOf(ctx context.Context) ConnectionState {
	return ConnectionState(latestState(ctx).State)
}

// WatchConnection yields the state that the connection has now, and then each later state. It stops after Closed, or
// when ctx is done.
func WatchConnection(ctx context.Context) iter.Seq[ConnectionState] {
	change := latestState(ctx)
	return func(yield func(ConnectionState) bool) {
		for yield(ConnectionState(change.State)) && change.State != core.Closed {
			select {
			case <-change.Over:
				change = change.Next
			case <-ctx.Done():
				return
			}
		}
	}
}

func latestState(ctx context.Context) *core.StateChange {
	switch rt, _ := core.From(ctx); {
	case rt == nil:
		return &core.StateChange{State: core.Closed}
	case rt.Driver == nil:
		return &core.StateChange{State: core.Connected}
	default:
		return rt.Driver.State()
	}
}
