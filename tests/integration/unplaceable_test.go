package integration

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/framework/harness"
	"github.com/mobula-dev/mobula/tests/integration/work"
)

// told hands on what the driver is shown.
type told chan string

func (w told) Write(b []byte) (int, error) {
	w <- string(b)
	return len(b), nil
}

func TestWhatNoNodeCanRunWaitsAndTheDriverIsTold(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		output := make(told, 100)
		ctx := harness.Open(t, mobula.WithCPUs(2), mobula.WithOutput(output))
		big := work.AddRemote(ctx, 1, 2, mobula.CPU(100))
		if got := harness.Get(t, work.AddRemote(ctx, 1, 2)); got != 3 {
			t.Errorf("a task beside it returned %d", got)
		}
		if text := <-output; !strings.Contains(text, "it needs CPU 100, and this node has CPU 2") ||
			!strings.Contains(text, "unplaceable_test.go:") {
			t.Errorf("the driver is told %q", text)
		}
		brief, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
		defer cancel()
		if _, err := big.Get(brief); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a get with a time limit returned %v", err)
		}
	})
}
