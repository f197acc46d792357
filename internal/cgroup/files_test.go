package cgroup

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestANewNodeWaitsOnlyForTheDirectoryOfADeadNode(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		what, name      string
		locked, removed bool
		abandoned       bool
		wait            time.Duration
	}{
		{what: "an ordinary group", name: "unit"},
		{what: "a live node", name: topPrefix + "A", locked: true},
		{what: "a dead node", name: topPrefix + "A", removed: true, abandoned: true, wait: time.Second},
		{what: "a dead node without a guard", name: topPrefix + "A", abandoned: true, wait: cleanUpTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), c.name)
			held, err := createLocked(dir)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = held.Close() })
			if !c.locked {
				// Close would not release the lock while another test starts a process, which has a copy of the file.
				if err := syscall.Flock(int(held.Fd()), syscall.LOCK_UN); err != nil {
					t.Fatal(err)
				}
			}
			if c.removed {
				time.AfterFunc(time.Second, func() { _ = os.Remove(dir) })
			}
			began := time.Now()
			abandoned := awaitRemovalIfAbandoned(dir)
			if waited := time.Since(began); abandoned != c.abandoned || (waited-c.wait).Abs() > 100*time.Millisecond {
				t.Errorf("%s: the result is %t after %v", c.what, abandoned, waited)
			}
		})
	}
}
