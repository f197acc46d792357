package serving

import (
	"context"
	"errors"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/clients/go/mobula/serve"
	"github.com/mobula-dev/mobula/tests/framework/fixture"
	"github.com/mobula-dev/mobula/tests/framework/harness"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestMain(m *testing.M) { os.Exit(fixture.Isolated(m.Run)) }

func times(factor int) func(context.Context) ModelHandle {
	return func(ctx context.Context) ModelHandle {
		return NewModelRemote(ctx, factor, mobula.CPU(1), mobula.IsolateProcess())
	}
}

// deploy runs a model that doubles, on a node with room for two.
func deploy(t *testing.T, c serve.Config) (context.Context, *serve.Deployment[ModelHandle]) {
	t.Helper()
	ctx := harness.Open(t, mobula.WithCPUs(2))
	c.Name = "model"
	d, err := serve.Deploy(ctx, c, times(2))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(d.Close)
	return ctx, d
}

func TestOnlyTheCallInsideADyingReplicaFails(t *testing.T) {
	t.Parallel()
	ctx, d := deploy(t, serve.Config{})
	one := serve.Method(d, ModelHandle.OneRemote)
	_, err := one.Call(ctx, -1)
	harness.HasKind(t, err, mobula.ActorDied)
	// A death of which the deployment does not know.
	if err := d.Do(ctx, func(h ModelHandle) error { return mobula.Kill(h) }); err != nil {
		t.Fatal(err)
	}
	if got, err := one.Call(ctx, 4); got != 8 || d.Counts().Lost != 2 {
		t.Errorf("got %d, %v with %+v", got, err, d.Counts())
	}
}

func TestNoCallFailsInAnUpdateOrInOneThatFails(t *testing.T) {
	t.Parallel()
	for _, c := range []serve.Config{{Replicas: 1}, {Replicas: 2, StopFirst: true}} {
		ctx, d := deploy(t, c)
		one := serve.Method(d, ModelHandle.OneRemote)
		var done atomic.Bool
		var caller sync.WaitGroup
		caller.Go(func() {
			for !done.Load() {
				if _, err := one.Call(ctx, 1); err != nil {
					t.Error(err)
					return
				}
			}
		})
		good, bad := d.Update(ctx, times(3)), d.Update(ctx, times(0))
		done.Store(true)
		caller.Wait()
		if got, err := one.Call(ctx, 1); got != 3 || good != nil || !errors.Is(bad, ErrNoFactor) {
			t.Errorf("%+v: got %d, %v after updates that gave %v and %v", c, got, err, good, bad)
		}
	}
}

func TestCallsThatWaitGoTogether(t *testing.T) {
	t.Parallel()
	ctx, d := deploy(t, serve.Config{MaxOngoing: 1})
	many := serve.Batched(d, ModelHandle.ManyRemote, 4)
	var callers sync.WaitGroup
	var sizes atomic.Int64
	err := d.Do(ctx, func(ModelHandle) error {
		for x := range 5 {
			callers.Go(func() {
				got, err := many.Call(ctx, x)
				if sizes.Add(int64(got[1])); got[0] != 2*x || err != nil {
					t.Errorf("%d gives %v, %v", x, got, err)
				}
			})
		}
		wait.Until(t, "two batches wait", func() bool { return d.Counts().Queued == 2 })
		return nil
	})
	if callers.Wait(); err != nil || sizes.Load() != 4*4+1 {
		t.Errorf("the sizes that the calls saw add up to %d (%v), want batches of 4 and 1", sizes.Load(), err)
	}
	if _, err := many.Call(ctx, -1); err == nil || !strings.Contains(err.Error(), "0 results for a batch of 1") {
		t.Error(err)
	}
}

func TestDeploySaysWhatIsWrong(t *testing.T) {
	t.Parallel()
	ctx := harness.Open(t)
	for want, c := range map[string]serve.Config{
		"no factor":       {Name: "m"},
		"needs a Name":    {},
		"negative":        {Name: "m", Replicas: -1},
		"Autoscale needs": {Name: "m", Autoscale: &serve.Autoscale{}},
	} {
		if _, err := serve.Deploy(ctx, c, times(0)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
