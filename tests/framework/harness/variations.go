package harness

import (
	"testing"

	"github.com/mobula-dev/mobula/internal/platform"
)

// SkipIfRemote skips a test in "make remote-test-go". The text why says what the test needs that such a run lacks.
func SkipIfRemote(t *testing.T, why string) {
	t.Helper()
	if remoteBuild {
		t.Skipf("not in a remote run: %s", why)
	}
}

// SkipIfPortable skips a test on the portable back end. The text why says what the test needs that this back end lacks.
func SkipIfPortable(t *testing.T, why string) {
	t.Helper()
	if !platform.Linux {
		t.Skipf("not on the portable back end: %s", why)
	}
}
