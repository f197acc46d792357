// Package dirlock lets tests take turns, also across the processes in which go test runs the packages.
package dirlock

import (
	"os"
	"syscall"
	"testing"

	"github.com/mobula-dev/mobula/internal/descriptor"
)

// Do calls do while it holds an exclusive lock on the existing directory dir. It waits for any other holder. The lock
// writes no file, and it is released if the process dies.
func Do(tb testing.TB, dir string, do func()) {
	tb.Helper()
	f, err := os.Open(dir)
	if err != nil {
		tb.Fatal(err)
	}
	defer f.Close() //nolint:errcheck // Nothing was written.
	if err := descriptor.Flock(f, syscall.LOCK_EX); err != nil {
		tb.Fatalf("lock %s: %v", dir, err)
	}
	do()
}
