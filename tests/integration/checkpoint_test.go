package integration

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/framework/harness"
	"github.com/mobula-dev/mobula/tests/integration/work"
)

func TestActorGoesOnWhereItWas(t *testing.T) {
	t.Parallel()
	ctx := harness.Open(t)
	ledger := work.NewLedgerRemote(ctx)
	sum := 0
	for range 3 {
		for n := range 10 {
			sum += n
			if got, err := ledger.AddRemote(ctx, n).Get(ctx); err != nil || got != sum {
				t.Fatalf("sum = %d, %v, want %d", got, err, sum)
			}
		}
		if _, err := ledger.DieRemote(ctx).Get(ctx); err == nil {
			t.Fatal("a call that ends the process has succeeded")
		}
	}
}

func TestADurableCallThatIsRetriedAfterAnErrorOrAPanicTakesEffectOnce(t *testing.T) {
	t.Parallel()
	ctx, dir := harness.Open(t), t.TempDir()
	ledger := work.NewLedgerRemote(ctx, mobula.Durable())
	for i, panics := range []bool{false, true, false} {
		retried := ledger.AddAndFailOnceRemote(ctx, 10, filepath.Join(dir, fmt.Sprint(i)), panics,
			mobula.RetryErrors(), mobula.MaxTaskRetries(1), mobula.RetryDelay(time.Millisecond))
		for _, ref := range []mobula.Ref[int]{retried, ledger.AddRemote(ctx, 1)} {
			if _, err := ref.Get(ctx); err != nil {
				t.Fatal(err)
			}
		}
	}
	if got, err := ledger.AddRemote(ctx, 0).Get(ctx); err != nil || got != 33 {
		t.Errorf("sum = %d, %v, want 33", got, err)
	}
}
