// Package cause says why a context has ended.
package cause

import (
	"context"
	"errors"
	"fmt"
)

// Of returns the reason why ctx is done, or nil. If the program has set its own cause, errors.Is matches both that
// cause and ctx.Err(). Unlike context.Cause, the result therefore shows whether ctx timed out or was cancelled.
func Of(ctx context.Context) error {
	why := context.Cause(ctx)
	if why == nil || errors.Is(why, ctx.Err()) {
		return why
	}
	return fmt.Errorf("%w: %w", ctx.Err(), why)
}
