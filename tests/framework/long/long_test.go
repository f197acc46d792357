package long

import (
	"fmt"
	"testing"
)

// skipRecorder records a skip instead of stopping the test.
type skipRecorder struct {
	testing.TB
	reason string
}

func (r *skipRecorder) Skipf(format string, args ...any) { r.reason = fmt.Sprintf(format, args...) }

func TestOnlyTheVariableEnablesLongTests(t *testing.T) { //nolint:paralleltest // It sets a variable of the process.
	const skipped = "it waits: set MOBULA_TEST_LONG=1 to run it" // .ci/allowed-skips.toml depends on these words.
	for _, c := range []struct{ value, size, reason string }{
		{"", "quick", skipped}, {"0", "quick", skipped}, {"1", "long", ""},
	} {
		t.Setenv(Variable, c.value)
		r := &skipRecorder{TB: t}
		Test(r, "it waits")
		if size := Size("quick", "long"); size != c.size || r.reason != c.reason {
			t.Errorf("%s=%s gives the size %q and the skip %q, want %q and %q", Variable, c.value, size,
				r.reason, c.size, c.reason)
		}
	}
}
