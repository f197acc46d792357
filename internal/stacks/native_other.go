//go:build !linux || portable

package stacks

import (
	"context"
	"errors"
)

const supported = false

// ReadBlocked is only implemented on Linux.
func ReadBlocked(context.Context, int) (*Snapshot, error) { return nil, errors.ErrUnsupported }
