package archive

import (
	"archive/zip"
	"bytes"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// entry is a stored file whose header may lie about its size.
type entry struct {
	name, content string
	mode          fs.FileMode
	claimed       uint64 // 0 is the true size
}

func zipped(tb testing.TB, entries ...entry) []byte {
	tb.Helper()
	var content bytes.Buffer
	w := zip.NewWriter(&content)
	for _, e := range entries {
		size := uint64(len(e.content))
		h := &zip.FileHeader{
			Name:               e.name,
			CRC32:              crc32.ChecksumIEEE([]byte(e.content)),
			CompressedSize64:   size,
			UncompressedSize64: size,
		}
		if e.claimed != 0 {
			h.UncompressedSize64 = e.claimed
		}
		h.SetMode(e.mode)
		f, err := w.CreateRaw(h)
		if err == nil {
			_, err = f.Write([]byte(e.content))
		}
		if err != nil {
			tb.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		tb.Fatal(err)
	}
	return content.Bytes()
}

// unpack unpacks an archive, and fails the test if anything appears beside the target.
func unpack(t *testing.T, content []byte) (target string, err error) {
	t.Helper()
	dir := t.TempDir()
	file, target := filepath.Join(dir, "a.zip"), filepath.Join(dir, "target")
	if err := os.WriteFile(file, content, 0o600); err != nil {
		t.Fatal(err)
	}
	err = Unpack(file, target)
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if e.Name() != "a.zip" && e.Name() != "target" {
			t.Errorf("%s was created outside the target", e.Name())
		}
	}
	return target, err
}

func TestFilesKeepTheirContentAndOnlyTheOwnersPermissions(t *testing.T) {
	t.Parallel()
	target, err := unpack(t, zipped(t, entry{name: "bin/run", content: "#!", mode: 0o777 | fs.ModeSetuid},
		entry{name: "data"}, entry{name: "empty/"}))
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]fs.FileMode{"bin/run": 0o700, "data": 0o600, "empty": fs.ModeDir | 0o700} {
		// A directory may inherit setgid.
		if info, err := os.Stat(filepath.Join(target, name)); err != nil || info.Mode()&^fs.ModeSetgid != want {
			t.Errorf("%s: %v, %v; want the mode %v", name, info, err, want)
		}
	}
	if text, err := os.ReadFile(filepath.Join(target, "bin", "run")); string(text) != "#!" {
		t.Errorf("the content is %q, %v", text, err)
	}
}

func TestHarmfulArchivesAreRefused(t *testing.T) {
	t.Parallel()
	for want, entries := range map[string][]entry{
		`"../up" points outside`:      {{name: "../up"}},
		`"a/../../up" points outside`: {{name: "a/../../up"}},
		`"/abs" points outside`:       {{name: "/abs"}},
		"is a link":                   {{name: "link", content: "..", mode: fs.ModeSymlink}, {name: "link/up"}},
		"more than 512 MiB":           {{name: "a", claimed: BytesMax}, {name: "b", content: "x"}},
		`unpack "liar"`:               {{name: "liar", content: "much longer", claimed: 1}},
	} {
		if _, err := unpack(t, zipped(t, entries...)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want an error with %q", err, want)
		}
	}
	if err := check(make([]*zip.File, EntriesMax+1)); err == nil {
		t.Error("too many entries are accepted")
	}
}

func FuzzUnpack(f *testing.F) {
	f.Add(zipped(f, entry{name: "a/b", content: "text"}, entry{name: "c/"}))
	f.Add(zipped(f, entry{name: "../up"}))
	f.Fuzz(func(t *testing.T, content []byte) { _, _ = unpack(t, content) })
}
