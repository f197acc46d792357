// Package long makes the long tests opt-in. `go test` runs only the quick tests, unless MOBULA_TEST_LONG is 1.
//
// It imports no other package of this module, so every test can use it.
package long

import (
	"os"
	"testing"
)

// Variable is the environment variable that enables the long tests. The stages NAME-long set it.
const Variable = "MOBULA_TEST_LONG"

// Enabled reports whether the long tests run. A test that has a quick form and a long form uses it to choose its size.
func Enabled() bool { return os.Getenv(Variable) == "1" }

// Test skips a test unless the long tests are enabled. The text why says what makes the test long.
func Test(tb testing.TB, why string) {
	tb.Helper()
	if !Enabled() {
		tb.Skipf("%s: set %s=1 to run it", why, Variable)
	}
}

// UnderRace makes a test long if it is built with the race detector, which slows computations down about ten times.
// Without the race detector, the test stays quick.
func UnderRace(tb testing.TB, why string) {
	tb.Helper()
	if raceDetector {
		Test(tb, "under the race detector, "+why)
	}
}

// Size returns the size of a test's quick form, or the size of its long form if the long tests are enabled.
func Size[T any](quick, long T) T {
	if Enabled() {
		return long
	}
	return quick
}
