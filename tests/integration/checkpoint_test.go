package integration

import (
	"testing"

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
