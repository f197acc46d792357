package files

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestADirectoryKeepsItsLinksAndExecutableFiles(t *testing.T) {
	t.Parallel()
	source, target := t.TempDir(), filepath.Join(t.TempDir(), "copy")
	var archive bytes.Buffer
	err := errors.Join(
		os.MkdirAll(filepath.Join(source, "bin", "empty"), 0o700),
		os.WriteFile(filepath.Join(source, "bin", "run"), []byte("text"), 0o700),
		os.Symlink("bin", filepath.Join(source, "link")), PackDir(&archive, source))
	if err != nil {
		t.Fatal(err)
	}
	for size := range archive.Len() {
		if size%16 == 0 || size > archive.Len()-10 {
			if Unpack(bytes.NewReader(archive.Bytes()[:size]), target) == nil {
				t.Fatalf("the first %d of %d bytes pass for the archive", size, archive.Len())
			}
		}
	}
	for range 2 {
		if err := Unpack(bytes.NewReader(archive.Bytes()), target); err != nil {
			t.Fatal(err)
		}
	}
	info, statErr := os.Stat(filepath.Join(target, "link", "run"))
	link, linkErr := os.Readlink(filepath.Join(target, "link"))
	_, emptyErr := os.Stat(filepath.Join(target, "bin", "empty"))
	if err := errors.Join(statErr, linkErr, emptyErr); err != nil || info.Mode()&0o100 == 0 ||
		info.Size() != 4 || link != "bin" {
		t.Errorf("got %v, %q and %v", info, link, err)
	}
}

func TestABadArchiveLeavesNothing(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		entries []tar.Header
		says    string
	}{
		"a path outside": {[]tar.Header{{Name: "../outside"}}, "escapes"},
		"a path through a link": {
			[]tar.Header{{Name: "up", Typeflag: tar.TypeSymlink, Linkname: ".."}, {Name: "up/outside"}}, "escapes",
		},
		"a pipe":         {[]tar.Header{{Name: "pipe", Typeflag: tar.TypeFifo}}, "special file"},
		"too many bytes": {[]tar.Header{{Name: "large", Size: BytesMax + 1}}, "512 MiB"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var plain, archive bytes.Buffer
			w := tar.NewWriter(&plain)
			for _, h := range c.entries {
				if err := w.WriteHeader(&h); err != nil {
					t.Fatal(err)
				}
			}
			compressed := gzip.NewWriter(&archive)
			_, err := compressed.Write(plain.Bytes())
			if err := errors.Join(err, compressed.Close()); err != nil {
				t.Fatal(err)
			}
			parent := t.TempDir()
			err = Unpack(&archive, filepath.Join(parent, "copy"))
			if left, _ := os.ReadDir(parent); err == nil || !strings.Contains(err.Error(), c.says) || len(left) > 0 {
				t.Errorf("got %v, and %v is left", err, left)
			}
		})
	}
}
