package integration

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/framework/harness"
	"github.com/mobula-dev/mobula/tests/framework/harness/gate"
	"github.com/mobula-dev/mobula/tests/integration/user"
	"github.com/mobula-dev/mobula/tests/integration/work"
)

// A program may say why it ends a context. Its errors must still tell a deadline from a cancellation.
func TestWaitsThatEndForAReasonOfTheProgramsOwnSayHowTheyEnded(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		ctx, why := harness.Open(t), errors.New("had enough")
		late, cancel := context.WithTimeoutCause(ctx, time.Millisecond, why)
		defer cancel()
		ended, end := context.WithCancelCause(ctx)
		end(why)
		ref := work.MeasureRemote(ctx, gate.New(t).Address(), "never", nil)
		for _, c := range []struct {
			ctx  context.Context
			kind mobula.ErrorKind
			is   error
		}{{late, mobula.DeadlineExceeded, context.DeadlineExceeded}, {ended, mobula.Cancelled, context.Canceled}} {
			<-c.ctx.Done()
			_, get := ref.Get(c.ctx)
			_, _, wait := mobula.Wait(c.ctx, []mobula.Ref[int]{ref}, 1, -1)
			_, call := work.AddRemote(c.ctx, 1, 2).Get(ctx)
			_, _, start := mobula.Init(c.ctx)
			for what, err := range map[string]error{"Get": get, "Wait": wait, "a call": call, "Init": start} {
				if e := harness.Kind(t, err, c.kind); !errors.Is(e, c.is) {
					t.Errorf("%s: %v", what, e)
				}
			}
		}
	})
}

func TestNestedWaitsWithAnyContextGoOn(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		ctx := harness.Open(t, mobula.WithCPUs(2))
		const depth, leaves = 6, 1 << 6
		for _, how := range []string{user.ByGet, user.ByView, user.ByWait, user.ByGoroutines} {
			t.Run(how, func(t *testing.T) {
				if got := harness.Get(t, user.LeavesRemote(ctx, depth, how)); got != leaves {
					t.Errorf("got %d leaves, want %d", got, leaves)
				}
			})
			t.Run(how+" in actors", func(t *testing.T) {
				refs := make([]mobula.Ref[int], 3)
				for i := range refs {
					refs[i] = user.NewForestRemote(ctx, 2).LeavesRemote(ctx, depth-2, how)
				}
				for _, r := range refs {
					if got := harness.Get(t, r); got != leaves/2 {
						t.Errorf("got %d leaves, want %d", got, leaves/2)
					}
				}
			})
		}
	})
}
