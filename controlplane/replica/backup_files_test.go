package replica

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/actorfiles"
	"github.com/mobula-dev/mobula/internal/backupfiles"
	"github.com/mobula-dev/mobula/internal/keyspace"
)

// The sample with files has the detached actors "durable" and "plain". They share a program, and each has a state.
const sampleProgram = "a program"

func digestOf(content string) []byte {
	sum := sha256.Sum256([]byte(content))
	return sum[:]
}

func sampleVersion() *mobulav1.CheckpointVersion {
	return &mobulav1.CheckpointVersion{Incarnation: 1, Sequence: 1}
}

func sampleActor(name string) []byte { return digestOf(name)[:16] }

func statePath(name string) string {
	return actorfiles.CheckpointPath(sampleActor(name), sampleVersion())
}

// sampleFiles returns the content of the files of some actors, by path.
func sampleFiles(names ...string) map[string]string {
	files := map[string]string{actorfiles.ProgramPath(digestOf(sampleProgram)): sampleProgram}
	for _, name := range names {
		files[statePath(name)] = "the state of " + name
	}
	return files
}

func (r *rig) createSampleActor(m *machine, name string) {
	hello, err := (&mobulav1.Hello{SendsExecutable: true, ExecutableHash: digestOf(sampleProgram)}).MarshalVT()
	r.must(err)
	spec, err := (&mobulav1.DetachedActor{Hello: hello}).MarshalVT()
	r.must(err)
	aid, content := sampleActor(name), sampleFiles(name)[statePath(name)]
	r.apply(m, &mobulav1.Command{Kind: &mobulav1.Command_CreateActor{CreateActor: &mobulav1.CreateActor{
		ActorId: aid, JobId: id16(2), Class: "C", Name: name, Namespace: "shop", Detached: true, MaxRestarts: -1,
		Node: ref(1, 1),
	}}}, &mobulav1.Command{Kind: &mobulav1.Command_PutKey{PutKey: &mobulav1.PutKey{
		Namespace: keyspace.RestorableActors, Key: hex.EncodeToString(aid), Value: spec,
	}}}, &mobulav1.Command{Kind: &mobulav1.Command_CommitCheckpoint{CommitCheckpoint: &mobulav1.CommitCheckpoint{
		ActorId: aid, Version: sampleVersion(), Durable: name == "durable",
		State: &mobulav1.CheckpointState{
			Version: sampleVersion(), Size: uint64(len(content)), Digest: digestOf(content),
		},
	}}})
}

// fakeFiles is a source that supplies a file only while it is held.
type fakeFiles struct {
	content map[string]string
	held    []string
}

func (f *fakeFiles) Hold(context.Context) backupfiles.Hold    { return f }
func (f *fakeFiles) Narrow(_ context.Context, paths []string) { f.held = paths }
func (f *fakeFiles) Release()                                 { f.held = nil }

func (f *fakeFiles) Read(_ context.Context, file backupfiles.File, w io.Writer) error {
	content, ok := f.content[file.Path]
	if !ok || !slices.Contains(f.held, file.Path) {
		_, err := io.WriteString(w, "a part")
		return errors.Join(errors.New("no node has it"), err)
	}
	_, err := io.WriteString(w, content)
	return err
}

// backUpSample returns a backup of the sample's actors, whose nodes have some files.
func backUpSample(t *testing.T, files map[string]string) []byte {
	t.Helper()
	var backup bytes.Buffer
	synctest.Test(t, func(t *testing.T) {
		r, source := newRig(t), &fakeFiles{content: files}
		m := r.machine()
		m.files = func() backupfiles.Source { return source }
		r.start(m)
		r.apply(m, work(0)...)
		r.createSampleActor(m, "durable")
		r.createSampleActor(m, "plain")
		if r.must(m.process().Backup(t.Context(), &backup)); source.held != nil {
			t.Error("the files are still held")
		}
	})
	return backup.Bytes()
}

func storedBackupWithFiles(tb testing.TB) []byte {
	tb.Helper()
	data, err := os.ReadFile("testdata/version-2.backup")
	if err != nil {
		tb.Fatal(err)
	}
	return data
}

// wantFiles compares all files below a node's directory.
func wantFiles(t *testing.T, dir string, want map[string]string) {
	t.Helper()
	got := make(map[string]string)
	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		content, err := os.ReadFile(filepath.Join(dir, path))
		got[path] = string(content)
		return err
	})
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("the directory has %q (%v), want %q", got, err, want)
	}
}

func TestARestoreKeepsTheDurableActorsAndPutsTheirFilesInPlace(t *testing.T) {
	t.Parallel()
	for _, backup := range [][]byte{backUpSample(t, sampleFiles("durable", "plain")), storedBackupWithFiles(t)} {
		for _, kept := range [][]string{{"durable"}, {"durable", "plain"}} {
			synctest.Test(t, func(t *testing.T) {
				r, nodeDir, restore := newRig(t), t.TempDir(), Restore
				if len(kept) > 1 {
					restore = RestoreWithDetached
				}
				m := r.machine()
				info, err := restore(m.dir, nodeDir, bytes.NewReader(backup))
				r.must(err)
				if info.Included != 1+len(kept) || len(info.Files) > 0 || !slices.Equal(info.Durable, kept[:1]) {
					t.Errorf("the restore of %q reports %+v", kept, *info)
				}
				wantFiles(t, nodeDir, sampleFiles(kept...))
				r.start(m)
				for _, name := range []string{"durable", "plain"} {
					aid := sampleActor(name)
					actor, err := get(t.Context(), m, &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_ACTORS, Id: aid})
					r.must(err)
					saved, err := get(t.Context(), m,
						&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_CHECKPOINTS, Id: aid})
					r.must(err)
					if want := slices.Contains(kept, name); actor.GetActor().GetWaiting() != want ||
						(saved.GetCheckpoint() != nil) != want {
						t.Errorf("after the restore of %q, %s has the records %v and %v", kept, name, actor, saved)
					}
				}
			})
		}
	}
}

func TestAMissingFileOfAnActorThatIsNotDurableLeavesABackupComplete(t *testing.T) {
	t.Parallel()
	info, err := CheckBackup(bytes.NewReader(backUpSample(t, sampleFiles("durable"))))
	if err != nil || info.IsIncomplete() || len(info.Files) == 0 {
		t.Errorf("the backup is described as %#v: %v", info, err)
	}
}

func TestABackupSaysWhichFileItLacks(t *testing.T) {
	t.Parallel()
	backup, nodeDir := backUpSample(t, sampleFiles("plain")), t.TempDir()
	want := []ActorFile{{Path: statePath("durable"), Actor: "durable", Problem: "no node has it", Durable: true}}
	if info, err := CheckBackup(bytes.NewReader(backup)); err != nil || !info.IsIncomplete() ||
		!slices.Equal(info.Files, want) {
		t.Errorf("the backup is described as %#v: %v", info, err)
	}
	if _, err := RestoreWithDetached(t.TempDir(), nodeDir, bytes.NewReader(backup)); err != nil {
		t.Fatal(err)
	}
	wantFiles(t, nodeDir, sampleFiles("plain"))
}

func TestABackupWithADamagedFileIsRefused(t *testing.T) {
	t.Parallel()
	whole := storedBackupWithFiles(t)
	wantDamageFound(t, whole, func(int) int { return 1 })

	files := sampleFiles("durable", "plain")
	files[statePath("plain")] = "another state"
	head := bytes.Index(whole, []byte(actorfiles.Programs+"/")) - frameHead
	withPath := func(path string) []byte {
		backup := bytes.NewBuffer(slices.Clone(whole[:head]))
		(&sectionWriter{w: backup}).text(path)
		return backup.Bytes()
	}
	for want, backup := range map[string][]byte{
		"does not match its digest": backUpSample(t, files),
		"unexpected EOF":            whole[:len(whole)-1],
		"no actor needs":            withPath("../authority"),
		"lacks 3 files":             withPath(""),
	} {
		nodeDir := t.TempDir()
		_, err := RestoreWithDetached(filepath.Join(nodeDir, "control"), nodeDir, bytes.NewReader(backup))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the restore returns %v, want %q", err, want)
		}
		wantFiles(t, nodeDir, nil)
	}
}
