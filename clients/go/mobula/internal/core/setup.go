package core

import "context"

// WorkerSetup runs the set-up functions of a program. It is an interface so that programs without such functions do not
// link the code.
type WorkerSetup interface {
	// Start runs the functions that have not succeeded yet, unless that is under way. It returns at once. When all have
	// succeeded, it calls ready once, before the attempt is done.
	Start(rt *Runtime, ready func()) *SetupAttempt
	// TearDown undoes the functions that have succeeded, and returns when ctx is done at the latest.
	TearDown(ctx context.Context)
}

// SetupAttempt is one attempt to set a worker up. Context and Err may be read once Done is closed.
type SetupAttempt struct {
	Done chan struct{}
	// Context has the values that the contexts of all calls get.
	Context context.Context //nolint:containedctx // It is a result.
	Err     error
}

// SetupOr returns the program's set-up. If there is none yet, fresh becomes it. fresh may be nil.
func SetupOr(fresh WorkerSetup) WorkerSetup {
	registry.mu.Lock()
	defer registry.mu.Unlock()
	if registry.setup == nil {
		registry.setup = fresh
	}
	return registry.setup
}

// Middleware runs around a call. It calls next at most once, and returns nil only if next has returned nil.
type Middleware func(ctx context.Context, next func(context.Context) error) error

type middlewareKey struct{}

// WithMiddleware returns a context that carries m, instead of any other middleware.
func WithMiddleware(ctx context.Context, m Middleware) context.Context {
	return context.WithValue(ctx, middlewareKey{}, m)
}

// MiddlewareOf returns the middleware of a context, or nil.
func MiddlewareOf(ctx context.Context) Middleware {
	m, _ := ctx.Value(middlewareKey{}).(Middleware)
	return m
}
