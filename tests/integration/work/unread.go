package work

import (
	"context"
	"errors"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

// FailWith returns an error with a text.
//
//mobula:remote
func FailWith(text string) (int, error) { return 0, errors.New(text) }

// LeaveErrors makes three calls that fail. It reads the error "read", returns the ref of "returned", and drops the ref
// of "dropped".
//
//mobula:remote
func LeaveErrors(ctx context.Context) (mobula.Ref[int], error) {
	returned := FailWithRemote(ctx, "returned")
	if _, err := FailWithRemote(ctx, "read").Get(ctx); err == nil {
		return returned, errors.New("the call has not failed")
	}
	FailWithRemote(ctx, "dropped")
	return returned, nil
}
