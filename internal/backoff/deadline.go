package backoff

import "context"

type untilDeadlineKey struct{}

// UntilDeadline marks a context whose caller prefers a late answer to an early failure. The context must have a
// deadline.
func UntilDeadline(ctx context.Context) context.Context {
	return context.WithValue(ctx, untilDeadlineKey{}, true)
}

// IsUntilDeadline reports whether a call should be retried until its context is done.
func IsUntilDeadline(ctx context.Context) bool { return ctx.Value(untilDeadlineKey{}) != nil }

type stopKey struct{}

// StopWhen marks a context whose call must not be tried again once stop returns true.
func StopWhen(ctx context.Context, stop func() bool) context.Context {
	return context.WithValue(ctx, stopKey{}, stop)
}

// MustStop reports whether the condition of StopWhen holds.
func MustStop(ctx context.Context) bool {
	stop, ok := ctx.Value(stopKey{}).(func() bool)
	return ok && stop()
}
