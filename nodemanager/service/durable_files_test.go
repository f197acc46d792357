package service

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/keyspace"
)

func TestStoredDirectoriesLeaveRoomForOtherKeys(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		w := open(t, func(c *Config) { c.Address = "unix:" + filepath.Join(dir, "socket") })
		w.control.mu.Lock()
		for i := range storedPartsMax - 1 {
			key := fmt.Sprint("earlier/digest/", i)
			w.control.keys[keyspace.Snapshots+"\x00"+key] = &mobulav1.KeyRecord{Namespace: keyspace.Snapshots, Key: key}
		}
		w.control.mu.Unlock()
		store := func(name string) error {
			if err := os.MkdirAll(filepath.Join(dir, "runtime", name), 0o700); err != nil {
				t.Fatal(err)
			}
			return w.n.durableFiles.storeSnapshot(t.Context(), name)
		}
		if err := store("last"); err != nil {
			t.Errorf("the last directory that fits is refused: %v", err)
		}
		if err := store("excess"); err == nil || !strings.Contains(err.Error(), "128 MiB") {
			t.Errorf("for a directory above the limit, the error is %v", err)
		}
	})
}
