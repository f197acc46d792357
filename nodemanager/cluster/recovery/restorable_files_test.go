package recovery_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/nodemanager/cluster/recovery"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

func TestStoredDirectoriesLeaveRoomForOtherKeys(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		w := nodetest.OpenWithCluster(t, func(c *kernel.Config) { c.Address = "unix:" + filepath.Join(dir, "socket") })
		w.Control.Mu.Lock()
		for i := range recovery.StoredPartsMax - 1 {
			key := fmt.Sprint("earlier/digest/", i)
			w.Control.Keys[keyspace.Snapshots+"\x00"+key] = &mobulav1.KeyRecord{Namespace: keyspace.Snapshots, Key: key}
		}
		w.Control.Mu.Unlock()
		store := func(name string) error {
			if err := os.MkdirAll(filepath.Join(dir, "runtime", name), 0o700); err != nil {
				t.Fatal(err)
			}
			return w.N.RestorableFiles.StoreSnapshot(t.Context(), name)
		}
		if err := store("last"); err != nil {
			t.Errorf("the last directory that fits is refused: %v", err)
		}
		if err := store("excess"); err == nil || !strings.Contains(err.Error(), "128 MiB") {
			t.Errorf("for a directory above the limit, the error is %v", err)
		}
	})
}
