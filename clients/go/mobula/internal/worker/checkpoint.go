package worker

import (
	"context"
	"fmt"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
	"github.com/mobula-dev/mobula/internal/id"
)

// checkpointer is an actor whose state survives the death of its process.
type checkpointer interface {
	Checkpoint(ctx context.Context) ([]byte, error)
	Restore(ctx context.Context, state []byte) error
}

// checkpointerOf returns an actor's checkpoint hooks. It returns nil if the actor has none, or is never restarted.
func checkpointerOf(c *call, state any) checkpointer {
	if k, ok := state.(checkpointer); ok && c.tmpl.frame.GetOptions().GetMaxRestarts() != 0 {
		return k
	}
	return nil
}

// restore gives an actor the state that its previous incarnation saved.
func (w *Worker) restore(ctx context.Context, c *call, k checkpointer) error {
	saved := c.frame.GetCheckpoint()
	if k == nil || saved == nil {
		return nil
	}
	state, err := w.rt.Checkpointed(saved)
	if err != nil {
		return fmt.Errorf("read the state that the actor saved: %w", err)
	}
	return k.Restore(ctx, state)
}

// save saves the state of an actor after a call, before the call's outcome is sent.
func (w *Worker) save(ctx context.Context, aid id.Actor, k checkpointer) {
	if k == nil {
		return
	}
	state, err := k.Checkpoint(ctx)
	if err == nil && state != nil {
		err = w.rt.Checkpoint(context.WithoutCancel(ctx), aid, state)
	}
	if err != nil {
		core.Warn(fmt.Sprintf(
			"the state of actor %v was not saved; if the actor restarts, it gets the previously saved state: %v", aid,
			err,
		))
	}
}
