package artifact

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
)

// fakePeer returns the same content for every key.
type fakePeer struct {
	content []byte
	fetches int
}

func (p *fakePeer) Size(context.Context, transfer.Key) (int64, error) {
	return int64(len(p.content)), nil
}

func (p *fakePeer) Fetch(_ context.Context, _ transfer.Key, dst []byte) error {
	p.fetches++
	copy(dst, p.content)
	return nil
}

func TestTheLeastRecentlyUsedProgramIsEvicted(t *testing.T) {
	t.Parallel()
	c := New(Config{NodeDir: t.TempDir(), ProgramBytes: 25})
	for i, run := range []struct {
		content string
		fetched bool
	}{
		{"program 01", true},
		{"program 01", false},
		{"program 02", true},
		{"program 01", false},
		{"program 03", true}, // evicts program 02
		{"program 01", false},
		{"program 02", true},
		{strings.Repeat("x", 26), true},
		{strings.Repeat("x", 26), true}, // larger than the cache
		{"program 02", false},
	} {
		peer := &fakePeer{content: []byte(run.content)}
		hash := sha256.Sum256(peer.content)
		f, err := c.FetchProgram(t.Context(), peer, &mobulav1.Hello{ExecutableHash: hash[:]})
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(io.NewSectionReader(f, 0, 1<<20))
		if err := errors.Join(err, f.Close()); err != nil || string(got) != run.content {
			t.Errorf("job %d: the program is %q, %v", i, got, err)
		}
		if fetched := peer.fetches > 0; fetched != run.fetched {
			t.Errorf("job %d: fetched %v, want %v", i, fetched, run.fetched)
		}
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
}

const (
	snapshotName = "000102030405060708090a0b0c0d0e0f"
	environment  = `{"working_dir": "file:///elsewhere/runtime/` + snapshotName + `/app"}`
)

func TestASnapshotIsCopiedToAnotherNodeOnce(t *testing.T) {
	t.Parallel()
	owner, c := New(Config{NodeDir: t.TempDir(), Archiver: Tar{}}), New(Config{NodeDir: t.TempDir(), Archiver: Tar{}})
	app := filepath.Join(owner.dir, snapshotName, "app")
	if err := errors.Join(os.MkdirAll(app, 0o700),
		os.WriteFile(filepath.Join(app, "main.py"), []byte("pass"), 0o600)); err != nil {
		t.Fatal(err)
	}
	key := transfer.Key{Kind: transfer.KindSnapshot}
	for i := range 16 {
		key.ID[i] = byte(i)
	}
	if _, err := c.OpenSnapshot(key); !errors.Is(err, transfer.ErrGone) {
		t.Errorf("opening an absent snapshot: %v", err)
	}
	source, err := owner.OpenSnapshot(key)
	if err != nil {
		t.Fatal(err)
	}
	peer := new(fakePeer)
	if peer.content, err = io.ReadAll(io.NewSectionReader(source.File, 0, source.Size)); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := c.FetchSnapshots(t.Context(), peer, environment); err != nil || peer.fetches != 1 {
			t.Fatalf("%d fetches, %v", peer.fetches, err)
		}
	}
	local := filepath.Join(c.dir, snapshotName, "app")
	if got, want := c.Localize(environment), `{"working_dir": "file://`+local+`"}`; got != want {
		t.Errorf("the environment is %s, want %s", got, want)
	}
	if got, err := os.ReadFile(filepath.Join(local, "main.py")); err != nil || string(got) != "pass" {
		t.Errorf("the copy has %q, %v", got, err)
	}
}

func TestASnapshotThatCannotBeUnpackedStaysMissing(t *testing.T) {
	t.Parallel()
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	if err := errors.Join(w.WriteHeader(&tar.Header{Name: "a"}), w.WriteHeader(&tar.Header{Name: "../b"}),
		w.Close()); err != nil {
		t.Fatal(err)
	}
	c := New(Config{NodeDir: t.TempDir(), Archiver: Tar{}})
	if err := c.FetchSnapshots(t.Context(), &fakePeer{content: archive.Bytes()}, environment); err == nil {
		t.Error("a file outside the snapshot was accepted")
	}
	if got := c.MissingSnapshots(environment); !slices.Equal(got, []string{snapshotName}) {
		t.Errorf("the missing snapshots are %q", got)
	}
	if left, err := os.ReadDir(c.dir); err != nil || len(left) > 0 {
		t.Errorf("the directory has %v, %v", left, err)
	}
}
