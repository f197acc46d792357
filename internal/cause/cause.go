// Package cause says why a context has ended.
package cause

import (
	"context"
	"errors"
	"fmt"
)

// Of returns why ctx has ended, or nil. Where the program has given a cause of its own, errors.Is finds that and what
// context.Cause hides: whether it was a deadline or a cancellation.
func Of(ctx context.Context) error {
	why := context.Cause(ctx)
	if why == nil || errors.Is(why, ctx.Err()) {
		return why
	}
	return fmt.Errorf("%w: %w", ctx.Err(), why)
}
