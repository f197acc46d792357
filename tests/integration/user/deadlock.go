package user

import (
	"context"
	"sync"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

// Friend is an actor that knows others, itself perhaps.
//
//mobula:actor
type Friend struct{ knows []FriendHandle }

// Meet tells it of another.
func (f *Friend) Meet(other FriendHandle) { f.knows = append(f.knows, other) }

// Ask asks its friends that many times over, and waits for their answers.
func (f *Friend) Ask(ctx context.Context, hops int) (int, error) {
	if hops == 0 {
		return 1, nil
	}
	sum := 0
	for _, other := range f.knows {
		n, err := other.AskRemote(ctx, hops-1).Get(ctx)
		if err != nil {
			return 0, err
		}
		sum += n
	}
	return sum, nil
}

// AskLater does what Ask does in a goroutine that names no call.
func (f *Friend) AskLater(hops int) (n int, err error) {
	var wg sync.WaitGroup
	wg.Go(func() { n, err = f.Ask(context.Background(), hops) })
	wg.Wait()
	return n, err
}

// AskByTask has a task ask another friend, and waits for it.
func (f *Friend) AskByTask(ctx context.Context) (int, error) {
	return AskForRemote(ctx, f.knows[0]).Get(ctx)
}

// AskAny waits for the first answer of a friend or of a task that ends.
func (f *Friend) AskAny(ctx context.Context, gate mobula.Ref[int]) (int, error) {
	refs := []mobula.Ref[int]{f.knows[0].AskRemote(ctx, 0), gate}
	ready, _, err := mobula.Wait(ctx, refs, 1, 0)
	if err != nil {
		return 0, err
	}
	return ready[0].Get(ctx)
}

// AskFor asks a friend and waits for the answer.
//
//mobula:remote
func AskFor(ctx context.Context, f FriendHandle) (int, error) { return f.AskRemote(ctx, 0).Get(ctx) }
