package integration

import (
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/framework/harness"
	"github.com/mobula-dev/mobula/tests/framework/wait"
	"github.com/mobula-dev/mobula/tests/integration/work"
)

func TestAnIdleWorkerWarnsOnlyOfTheErrorThatItDropped(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		var out output
		ctx, stop := harness.OpenUntil(t, mobula.WithCPUs(1), mobula.WithOutput(&out))
		defer stop()
		if _, err := harness.Get(t, work.LeaveErrorsRemote(ctx)).Get(ctx); err == nil {
			t.Error("the returned ref has no error")
		}
		wait.Until(t, "the worker's warning arrives", func() bool { return out.has("dropped") })
		stop()
		out.mu.Lock()
		defer out.mu.Unlock()
		if text := out.b.String(); strings.Count(text, "Unhandled error") != 1 {
			t.Errorf("the output is %q, want one warning", text)
		}
	})
}
