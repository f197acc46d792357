package replica

import (
	"archive/zip"
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

func TestDirectoryOfFormat1GetsServersAndShards(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		stored, err := zip.OpenReader("testdata/format-1.zip")
		r.must(err)
		r.must(errors.Join(os.CopyFS(filepath.Join(r.root, "a"), stored), stored.Close()))
		all := r.cluster(3, 4)
		r.converge()
		r.kill(all[0])
		r.roles()
		r.wantKey(all[1], "in the snapshot", "1")
		r.wantKey(all[1], "in the log", "2")
		r.wantLive(all[2], mobulav1.Table_TABLE_ACTORS, 20)
	})
}

// copyOf stops a server, copies its directory, and starts it again.
func (r *rig) copyOf(m *machine) string {
	r.t.Helper()
	r.kill(m)
	r.must(os.CopyFS(m.dir+"-copy", os.DirFS(m.dir)))
	r.start(m)
	return m.dir + "-copy"
}

// wantRefused starts a server that must not get ready.
func (r *rig) wantRefused(m *machine, want error) {
	r.t.Helper()
	err := r.open(m)
	if err == nil {
		err = r.ready(m)
		r.kill(m)
	}
	if !errors.Is(err, want) {
		r.t.Fatalf("%s starts with %v, want: %v", m.name, err, want)
	}
}

// rejoin does what the errors advise.
func (r *rig) rejoin(m *machine) {
	r.t.Helper()
	_, err := SetAside(m.dir)
	r.must(err)
	m.join = r.addresses()
	r.start(m)
}

// TestOldDirectoryGetsNoVote sets up the one majority that could lose a write: a server that missed it, and one that
// has forgotten it.
func TestOldDirectoryGetsNoVote(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		all := r.cluster(3, 1)
		old := r.copyOf(all[2])
		all[1].process().hanging.Store(true)
		r.apply(all[0], put("k", "v"))
		time.Sleep(time.Second)
		r.kill(all...)
		r.must(r.open(all[1]))
		all[2].dir = old
		r.wantRefused(all[2], ErrOldDirectory)
		r.start(all[0])
		r.rejoin(all[2])
		r.wantKey(all[2], "k", "v")
	})
}

func TestSecondServerWithOneIdentityIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		all := r.cluster(3, 1)
		duplicate := r.machine()
		duplicate.dir = r.copyOf(all[2])
		r.wantRefused(duplicate, ErrDuplicate)
		r.kill(all[1]) // The first of the two still counts.
		r.apply(all[2], put("k", "v"))
	})
}

func TestDirectoryOfAnotherClusterIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		ours, theirs := r.machine(), r.machine()
		theirs.join = nil
		r.start(ours, theirs)
		r.kill(theirs)
		theirs.join = []string{ours.address}
		r.wantRefused(theirs, ErrOtherCluster)
		r.apply(ours, put("k", "v"))
	})
}

// flip damages each copy of a text in the files that match a pattern, in place.
func flip(pattern, text string) error {
	paths, err := filepath.Glob(pattern)
	found := false
	for _, path := range paths {
		data, readErr := os.ReadFile(path)
		f, openErr := os.OpenFile(path, os.O_WRONLY, 0)
		for at := bytes.LastIndex(data, []byte(text)); at >= 0 &&
			err == nil; at = bytes.LastIndex(data[:at], []byte(text)) {
			_, err = f.WriteAt([]byte{text[0] ^ 1}, int64(at))
			found = true
		}
		err = errors.Join(err, readErr, openErr, f.Close())
	}
	if !found {
		return fmt.Errorf("%q is not in %s", text, pattern)
	}
	return err
}

func TestDamagedServerRefusesToStartAndHealsFromTheOthers(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(dir string) error{
		"bit of a command": func(dir string) error {
			return flip(filepath.Join(dir, "shard-0", "raft.db"), "precious")
		},
		"bit of a configuration": func(dir string) error {
			return flip(filepath.Join(dir, "shard-1", "raft.db"), "Suffrage")
		},
		"shard removed":       func(dir string) error { return os.RemoveAll(filepath.Join(dir, "shard-1")) },
		"server.json removed": func(dir string) error { return os.Remove(filepath.Join(dir, serverName)) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				all := r.cluster(3, 2)
				r.apply(all[0], put("k", "precious"))
				r.kill(all[0])
				r.must(damage(all[0].dir))
				r.wantRefused(all[0], ErrDamaged)
				r.rejoin(all[0])
				r.wantKey(all[0], "k", "precious")
			})
		})
	}
}

func TestLeaderPassesNoDamageOn(t *testing.T) {
	t.Parallel()
	for file, writes := range map[string]int{"raft.db": 12, "snapshots/*/state.bin": 150} {
		t.Run(filepath.Base(file), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				all := r.cluster(3, 1)
				r.kill(all[2])
				time.Sleep(time.Second) // What the leader keeps trying to send is from before.
				r.apply(all[0], put("k", "precious"))
				for range writes {
					r.apply(all[0], put("other", "v"))
				}
				time.Sleep(time.Second)
				r.must(flip(filepath.Join(all[0].dir, "shard-0", file), "precious"))
				r.start(all[2])
				r.wantKey(all[2], "k", "precious")
				r.eventually("the damaged server says so", func() bool {
					return errors.Is(all[0].process().Err(), ErrDamaged)
				})
			})
		})
	}
}
