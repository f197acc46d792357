package mobula_test

import (
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/demo"
)

func TestOnlyRepeatableTasksTakeExtraAttempts(t *testing.T) {
	t.Setenv("MOBULA_SPECULATIVE_ATTEMPTS", "many")
	if _, _, err := mobula.Init(t.Context()); err == nil || !strings.Contains(err.Error(), "from 0 to 10") {
		t.Fatalf("an invalid default gives %v", err)
	}
	t.Setenv("MOBULA_SPECULATIVE_ATTEMPTS", "2")
	ctx := open(t, mobula.WithAddress(address))
	if got := must(demo.SquareRemote(ctx, 3, mobula.MaxRetries(0)).Get(ctx)); got != 9 {
		t.Errorf("a task to which the default does not apply returns %d", got)
	}
	_, err := demo.SquareRemote(ctx, 3, mobula.MaxRetries(0), mobula.SpeculativeAttempts(1)).Get(ctx)
	if err == nil || !strings.Contains(err.Error(), "max_retries is 0") {
		t.Errorf("a task without retries gives %v", err)
	}
}
