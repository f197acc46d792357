package shardcore

import (
	"context"
	"crypto/rand"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/topic"
)

// Local is this process's copy of a shard: a shard.Shard or a [Memory]. Its methods may be called from any goroutine.
type Local interface {
	// Apply applies a batch, and returns when that is as durable as the shard can make it.
	Apply(ctx context.Context, batch *mobulav1.Batch) (*mobulav1.BatchResult, error)
	// Stale returns what this copy has applied. It works without a leader.
	Stale() *state.View
	// Linearizable returns a view with everything that was acknowledged before the call, provided that the shard has no
	// other copy.
	Linearizable(ctx context.Context) (*state.View, error)
	// Changed returns a channel that is closed when the next entry is applied. Look at the state after calling it, not
	// before.
	Changed() <-chan struct{}
	// Changes returns the changes of a table after a revision whose keys begin with prefix (see [state.Prefix]), whole
	// revisions up to about maxBytes, and the revision up to which they are complete. It returns ErrForgotten if the
	// revision is too old or unknown.
	Changes(after uint64, table mobulav1.Table, prefix string, maxBytes int) ([]*mobulav1.RecordEvent, uint64, error)
	// Subscribe is like Changed for the entries that concern some topics (see [Signal.Subscribe]).
	Subscribe(topics []topic.Topic) (changed <-chan struct{}, cancel func())
	// ChangesOf is like Changes for the changes of some topics up to the revision through. It returns ErrForgotten only
	// if one of these topics may have lost a change.
	ChangesOf(topics []topic.Topic, after, through uint64, maxBytes int) ([]*mobulav1.RecordEvent, uint64, error)
	// Status returns this copy's progress and role.
	Status() Status
	// Closing returns a channel that is closed when the shard begins to close.
	Closing() <-chan struct{}
}

// Status is the progress and role of a copy of a shard, as GetShard reports it.
type Status struct {
	Applied uint64 // Index of the last entry applied here.
	Term    uint64
	Leader  bool
}

// SetLimits changes the limits of a standalone shard, unless limits is nil or the shard has them already.
func SetLimits(ctx context.Context, s Local, limits *mobulav1.StateLimits) error {
	if limits == nil || proto.Equal(s.Stale().Limits(), limits) {
		return nil
	}
	client := []byte(rand.Text()[:16])
	result, err := s.Apply(ctx, &mobulav1.Batch{ClientId: client, Acked: 0, Commands: []*mobulav1.Command{{
		Sequence: 1, Kind: &mobulav1.Command_SetLimits{SetLimits: &mobulav1.SetLimits{Limits: limits}},
	}}})
	if err != nil {
		return fmt.Errorf("set limits: %w", err)
	}
	if r := result.GetResults()[0]; r.GetCode() != mobulav1.ResultCode_RESULT_CODE_OK {
		return fmt.Errorf("set limits: %s", r.GetMessage())
	}
	return nil
}
