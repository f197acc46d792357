package wait

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// recorder keeps a failure instead of stopping the test.
type recorder struct {
	testing.TB
	failure string
}

func (r *recorder) Fatalf(format string, args ...any) { r.failure = fmt.Sprintf(format, args...) }

func TestAConditionMustHoldWithinTheLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for after, want := range map[time.Duration]string{0: "", Limit: "", Limit + 1: "not within 1m0s: it is late"} {
			r, start := &recorder{TB: t}, time.Now()
			Until(r, "it is late", func() bool { return time.Since(start) >= after })
			if r.failure != want || time.Since(start) != min(after, Limit) {
				t.Errorf("a condition that holds after %v gives %q after %v, want %q", after, r.failure,
					time.Since(start), want)
			}
		}
	})
}

func TestATimeoutReportsTheLastState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, start := &recorder{TB: t}, time.Now()
		UntilMet(r, func() string { return fmt.Sprint("the state at ", time.Since(start)) })
		if want := "waited 1m0s: the state at 1m0s"; r.failure != want {
			t.Errorf("the failure is %q, want %q", r.failure, want)
		}
	})
}
