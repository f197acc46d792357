package router

import (
	"context"
	"errors"
	"math/rand/v2"

	"google.golang.org/protobuf/proto"

	"github.com/mobula-dev/mobula/controlplane/shardcore"
	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// editTries limits the attempts of an edit that conflicts with others. Each conflict means that another server's edit
// succeeded, and there are few servers.
const editTries = 4 * state.MaxServers

// Edit changes the layout. The function may be called again, also with a layout that has its change already.
func (r *Router) Edit(ctx context.Context, change func(*mobulav1.Layout) error) error {
	zero := r.shards()[0]
	for try := 1; ; try++ {
		v, err := zero.Linearizable(ctx)
		if err != nil {
			return err
		}
		old := v.Layout()
		if old == nil {
			old = new(mobulav1.Layout)
		}
		next := proto.CloneOf(old)
		if err := change(next); err != nil || proto.Equal(next, old) {
			return err
		}
		next.Version++
		err = ApplyOwn(ctx, zero,
			&mobulav1.Command{Kind: &mobulav1.Command_SetLayout{SetLayout: &mobulav1.SetLayout{Layout: next}}})
		if !errors.Is(err, errConflict) || try == editTries {
			return err
		}
	}
}

// Split moves slots to the first shard of the layout that does not serve yet, or resumes an interrupted move. Package
// state describes the steps.
func (r *Router) Split(ctx context.Context) error {
	shards := r.shards()
	zero, err := shards[0].Linearizable(ctx)
	if err != nil || zero.Shards() > len(zero.Layout().GetShards()) {
		return err
	}
	number := zero.Shards()
	if number >= len(shards) {
		return shardcore.ErrMoving
	}
	parent, child := shards[state.ParentOf(number)], shards[number]
	v, err := child.Linearizable(ctx) // No slot is frozen before the child has a leader.
	if err != nil {
		return err
	}
	if v.Slots() == (state.Slots{}) {
		if err := transferSlots(ctx, parent, child, number); err != nil {
			return err
		}
	}
	if err := ApplyOwn(ctx, parent, splitCommand(number, true)); err != nil {
		return err
	}
	return r.Edit(ctx, func(l *mobulav1.Layout) error {
		l.Shards[number-1].Serving = true
		return nil
	})
}

func splitCommand(child int, adopted bool) *mobulav1.Command {
	return &mobulav1.Command{
		Kind: &mobulav1.Command_Split{Split: &mobulav1.Split{Child: uint32(child), Adopted: adopted}},
	}
}

// transferSlots freezes a child's slots in its parent, and copies their records to the child.
func transferSlots(ctx context.Context, parent, child Shard, number int) error {
	if err := ApplyOwn(ctx, parent, splitCommand(number, false)); err != nil {
		return err
	}
	v, err := parent.Linearizable(ctx)
	if err != nil {
		return err
	}
	for _, part := range state.Adoption(v, number, rand.Uint64()) { //nolint:gosec // It is no secret.
		if err := ApplyOwn(ctx, child, &mobulav1.Command{Kind: &mobulav1.Command_Adopt{Adopt: part}}); err != nil {
			return err
		}
	}
	return nil
}
