package core

import (
	"context"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/codec"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/session"
)

// store puts a large value into the object store. A remote driver uploads the value, and any other process writes it to
// shared memory.
func (rt *Runtime) store(ctx context.Context, e codec.Encoded) (*mobulav1.Block, error) {
	remote := rt.Session.Remote()
	if remote == nil {
		return rt.Session.Store(ctx, codec.StoredSize(e), func(dst []byte) error {
			return codec.WriteStoredWith(dst, e, copyInto)
		}, Blocker(ctx, rt))
	}
	parts, err := codec.StoredParts(e)
	if err != nil {
		return nil, err
	}
	return remote.Upload(ctx, parts)
}

// openRemote is Open for a remote driver, which downloads a stored value.
func (rt *Runtime) openRemote(
	ctx context.Context, remote *session.Remote, o *session.Object, encoded []byte,
) (Opened, error) {
	var m mobulav1.Value
	if m.UnmarshalVTUnsafe(encoded) != nil || m.GetBlock() == nil ||
		m.GetFormat() != mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK {
		return rt.Open(encoded)
	}
	stored, err := remote.Download(ctx, m.GetBlock())
	if err != nil && ctx.Err() != nil {
		return Opened{}, rt.waitError(ctx, o, err)
	}
	if err != nil {
		return Opened{}, err
	}
	e, err := codec.OpenStored(stored)
	if err != nil {
		return Opened{}, fmt.Errorf("read stored value: %w", err)
	}
	e.Refs = heldRefs(&m, e.Refs)
	return Opened{Encoded: e}, nil
}
