package replica

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/mobula-dev/mobula/controlplane/shard"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// filesBelow returns the content of each file by its path, except for the locks.
func filesBelow(r *rig, dir string) map[string]string {
	r.t.Helper()
	files := make(map[string]string)
	r.must(filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || strings.HasSuffix(strings.ToLower(path), "lock") {
			return err
		}
		content, err := os.ReadFile(path)
		files[path] = string(content)
		return err
	}))
	return files
}

// The directory that Recover gets may be the last copy of the cluster's data.
func TestRecoveryOfADamagedDirectoryFailsAndChangesNothing(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(dir string) error{
		"first log":   func(dir string) error { return flip(filepath.Join(dir, "shard-0", "raft.db"), "precious") },
		"second log":  func(dir string) error { return flip(filepath.Join(dir, "shard-1", "raft.db"), "Suffrage") },
		"shard":       func(dir string) error { return os.RemoveAll(filepath.Join(dir, "shard-1")) },
		"server.json": func(dir string) error { return os.WriteFile(filepath.Join(dir, serverName), nil, 0o600) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				m := r.cluster(1, 2)[0]
				r.apply(m, append(work(20), put("k", "precious"))...)
				r.kill(m)
				r.must(damage(m.dir))
				before := filesBelow(r, m.dir)
				if report, err := Recover(m.dir, false); !errors.Is(err, ErrDamaged) {
					t.Errorf("Recover returned %v, want ErrDamaged\n%v", err, report)
				}
				if !maps.Equal(filesBelow(r, m.dir), before) {
					t.Error("the directory has changed")
				}
			})
		})
	}
}

func TestRecoveryWithoutServerJSONKeepsAllShards(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		m := r.cluster(1, 3)[0]
		r.apply(m, work(20)...)
		r.kill(m)
		r.must(os.Remove(filepath.Join(m.dir, serverName)))
		_, err := Recover(m.dir, false)
		r.must(err)
		r.start(m)
		r.wantLive(m, mobulav1.Table_TABLE_ACTORS, 20)
	})
}

func TestAServerThatHasReceivedNothingIsNotRecovered(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		first := r.cluster(1, 1)[0]
		r.kill(first)
		empty := r.machine()
		empty.join = []string{first.address}
		r.must(r.open(empty))
		r.kill(empty)
		if report, err := Recover(empty.dir, false); err == nil || !strings.Contains(err.Error(), "another server") {
			t.Errorf("Recover returned %v\n%v", err, report)
		}
	})
}

// If the prepared directory stayed, it would take effect when the server's directory is next set aside.
func TestARecoveryThatWasInterruptedBeforeItsFirstRenameIsDiscarded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		m := r.cluster(1, 1)[0]
		r.apply(m, put("k", "kept"))
		r.kill(m)
		file, err := readDirectory(m.dir)
		r.must(err)
		_, salvaged, err := salvage(m.dir, file)
		r.must(err)
		r.must(prepareNewCluster(m.dir, salvaged, nil))

		r.start(m)

		r.wantKey(m, "k", "kept")
		if server, err := shard.ServerOf(shardDir(m.dir, 0), 0); err != nil || server != file.Server {
			t.Errorf("the directory belongs to server %s (%v), want %s", server, err, file.Server)
		}
		if _, err := os.Stat(m.dir + readySuffix); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the prepared directory stays: %v", err)
		}
	})
}
