package worker

import (
	"context"
	"errors"
	"fmt"
	"sync"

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

// saver saves the checkpoints of one actor.
type saver struct {
	hooks   checkpointer // nil if the actor does not save its state
	durable bool         // the node must learn of each state that is not saved
	// The node keeps the checkpoint that arrives last. So turn is held from reading a state until it has been sent.
	// It guards no data, and only the calls of this actor wait for it.
	turn sync.Mutex
}

// save saves the state of an actor after a call, before the call's outcome is sent.
func (s *saver) save(ctx context.Context, rt *core.Runtime, aid id.Actor) {
	if s.hooks == nil {
		return
	}
	s.turn.Lock()
	defer s.turn.Unlock()
	err := errInterrupted // It stays if the hook panics.
	if s.durable {
		ctx = context.WithoutCancel(ctx) // A cancelled call has had its effect too.
		defer func() {
			if err != nil {
				rt.CheckpointFailed(aid, err)
			}
		}()
	}
	state, err := s.hooks.Checkpoint(ctx)
	if err == nil && state != nil {
		err = rt.Checkpoint(context.WithoutCancel(ctx), aid, state)
	}
	if err != nil && !s.durable {
		core.Warn(fmt.Sprintf(
			"the state of actor %v was not saved; if the actor restarts, it gets the previously saved state: %v", aid,
			err,
		))
	}
}

// errInterrupted is the error of a Checkpoint method that has not returned.
var errInterrupted = errors.New("it has panicked, or has exited its goroutine")

// runMethod runs a method of an actor, and then saves the actor's state. A durable call also saves it after a panic,
// because later calls see what the method has changed until then.
func (a *actor) runMethod(ctx context.Context, rt *core.Runtime, c *call, in *core.Args, out *core.Results) error {
	if a.saver.durable {
		defer a.saver.save(ctx, rt, c.task.Actor)
		return c.f.Method(ctx, a.state, in, out)
	}
	err := c.f.Method(ctx, a.state, in, out)
	a.saver.save(ctx, rt, c.task.Actor)
	return err
}
