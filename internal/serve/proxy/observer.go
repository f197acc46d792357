package proxy

import (
	"context"
	"time"
)

// Observer is notified of each request, except those for the proxy's own paths. The request's goroutine calls Begin and
// then End, so calls for different requests overlap. Neither method may block. The context has the values of the
// context that was passed to Serve, and may be done.
type Observer interface {
	Begin(ctx context.Context)
	End(ctx context.Context, o Outcome)
}

// Outcome describes a finished request.
type Outcome struct {
	// Name and Path are those of the route. They are empty if no route has matched.
	Name, Path string
	// Method is whatever the client has sent.
	Method string
	// Status is the status that the metrics show.
	Status int
	// Took is the time from the headers of the request to the end of its answer.
	Took time.Duration
}

type observerKey struct{}

// WithObserver returns a context with which Serve reports its requests to o.
func WithObserver(ctx context.Context, o Observer) context.Context {
	return context.WithValue(ctx, observerKey{}, o)
}

// observation is one request as its observer sees it. Without an observer, its methods do nothing.
type observation struct{ observer Observer }

func beginObservation(ctx context.Context) observation {
	o, ok := ctx.Value(observerKey{}).(Observer)
	if ok {
		o.Begin(ctx)
	}
	return observation{o}
}

func (b observation) end(ctx context.Context, found *route, method string, status int, began time.Time) {
	if b.observer == nil {
		return
	}
	outcome := Outcome{Method: method, Status: status, Took: time.Since(began)}
	if found != nil {
		outcome.Name, outcome.Path = found.Name, found.path
	}
	b.observer.End(ctx, outcome)
}
