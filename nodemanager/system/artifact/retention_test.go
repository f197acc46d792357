package artifact

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/internal/descriptor"
	"github.com/mobula-dev/mobula/internal/id"
)

func TestSweepKeepsOnlySnapshotsThatAreInUseOrRecent(t *testing.T) {
	t.Parallel()
	c := New(Config{NodeDir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)})
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	create := func(i int, age time.Duration) string {
		dir := filepath.Join(c.dir, fmt.Sprintf("%032x", i))
		check(os.MkdirAll(dir, 0o700))
		check(os.Chtimes(dir, time.Now().Add(-age), time.Now().Add(-age)))
		return dir
	}
	running, unclaimed, locked, abandoned := create(1, time.Hour), create(2, 0), create(3, time.Hour),
		create(4, time.Hour)
	c.Pin(id.Job{1}, Environment(running))
	installed := filepath.Join(c.dir, InstalledDir, filepath.Base(abandoned))
	check(os.MkdirAll(installed, 0o700))
	lock, err := os.Create(locked + ".lock")
	check(err)
	defer lock.Close() //nolint:errcheck // it was not written
	check(descriptor.Flock(lock, syscall.LOCK_SH))

	var finished []string
	for i := range 2 * unusedMax {
		dir := create(100+i, time.Second)
		finished = append(finished, dir)
		c.Pin(id.Job{2}, Environment(dir))
		c.Release(id.Job{2})
		c.Sweep()
	}
	exists := func(dir string) bool { _, err := os.Stat(dir); return err == nil }
	for dir, want := range map[string]bool{
		running: true, unclaimed: true, locked: true, abandoned: false, installed: false,
	} {
		if exists(dir) != want {
			t.Errorf("%s exists: %v", dir, !want)
		}
	}
	for i, dir := range finished {
		if want := i >= unusedMax; exists(dir) != want {
			t.Errorf("the snapshot of finished job %d exists: %v", i, !want)
		}
	}
}
