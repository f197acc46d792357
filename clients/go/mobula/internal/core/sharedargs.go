package core

import (
	"context"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/codec"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/session"
)

// putArgument is put for an argument above the inline limit. If a pending call has an equal argument, it returns that
// argument instead of storing another. The caller must drop the result.
func (rt *Runtime) putArgument(ctx context.Context, write func(*codec.Encoder) error) (*session.Argument, error) {
	e := rt.takeEncoder()
	defer giveBack(e)
	if err := write(e); err != nil {
		return nil, err
	}
	value := e.Finish()
	parts, err := codec.StoredParts(value)
	if err != nil {
		return nil, err
	}
	a, err := session.FindArgument(rt.Session, parts)
	if err != nil || a.Object != nil {
		return a, err
	}
	a.Object, err = rt.putWith(ctx, value, func() (*mobulav1.Block, error) {
		if rt.Session.Remote() != nil {
			return a.Upload(ctx, parts)
		}
		return a.Store(ctx, codec.StoredSize(value), func(dst []byte) error {
			return codec.WriteStoredWith(dst, value, copyInto)
		}, Blocker(ctx, rt))
	})
	if err != nil {
		return nil, err
	}
	return a, nil
}
