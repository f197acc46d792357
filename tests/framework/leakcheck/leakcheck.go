// Package leakcheck fails a test binary whose tests leave goroutines behind.
package leakcheck

import (
	"fmt"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"
)

// exitLimit is how long the goroutines of the last test may take to return. goleak alone waits for less than half a
// second, which a single system call can exceed on a busy machine.
const exitLimit = 10 * time.Second

// Main runs the tests, and exits with a failure if a goroutine is left. It is the body of a TestMain.
func Main(m *testing.M) {
	code := m.Run()
	if code == 0 { // A test that has failed may not have cleaned up.
		if err := find(exitLimit); err != nil {
			fmt.Fprintln(os.Stderr, "goleak:", err)
			code = 1
		}
	}
	os.Exit(code) //nolint:forbidigo // TestMain is the main function of a test binary.
}

// find describes the goroutines that are still running when the limit has passed.
func find(limit time.Duration) error {
	deadline := time.Now().Add(limit)
	for {
		if err := goleak.Find(); err == nil || time.Now().After(deadline) { // Find pauses between its own attempts.
			return err
		}
	}
}
