package checkpointfiles

import "context"

// slots limits how many goroutines do something at a time. It has an element for each of them.
type slots chan struct{}

// take waits for a slot. If it succeeds, the caller must call release.
func (s slots) take(ctx context.Context) error {
	select {
	case s <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (s slots) release() { <-s }
