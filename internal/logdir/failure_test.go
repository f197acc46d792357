package logdir

import (
	"os"
	"strings"
	"testing"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fill writes a line of 80 bytes.
func fill(f *File) error {
	_, err := f.Write([]byte(strings.Repeat("x", 79) + "\n"))
	return err
}

// A log that stayed live would keep its followers waiting, and newer logs would be deleted in its place.
func TestALogWhoseRotationHasFailedIsStillClosed(t *testing.T) {
	t.Parallel()
	d := openDir(t, Limits{FileBytes: 100, Files: 1})
	f := d.Create("failed.out")
	must(t, fill(f))
	must(t, os.Mkdir(d.file("failed.out"+oldSuffix), 0o700))
	if fill(f) == nil {
		t.Fatal("the rotation has succeeded")
	}
	must(t, os.Remove(d.file("failed.out"+oldSuffix)))

	must(t, f.Close())

	if page, err := d.Read(Query{Name: "failed.out", Tail: -1}); err != nil || page.Live {
		t.Errorf("the closed log is %+v, %v", page, err)
	}
	newer := d.Create("newer.out")
	must(t, fill(newer))
	must(t, newer.Close())
	if files, err := d.List(""); err != nil || len(files) != 1 || files[0].Name != "newer.out" {
		t.Errorf("the older log has not made room for the newer log: %v", err)
	}
}

func TestLogsThatAreBeingWrittenAreNeverDeleted(t *testing.T) {
	t.Parallel()
	d := openDir(t, Limits{FileBytes: 100, Files: 1, TotalBytes: 100})
	for _, name := range []string{"a.out", "b.out", "c.out"} {
		f := d.Create(name)
		must(t, fill(f))
		t.Cleanup(func() { must(t, f.Close()) })
	}
	if files, err := d.List(""); err != nil || len(files) != 3 {
		t.Errorf("%d of 3 logs are left, %v", len(files), err)
	}
}

// A node can crash, or its disk can fill, between the renaming of a file and the creation of the next file.
func TestALogIsReadFromItsOldFileIfTheNewFileIsMissing(t *testing.T) {
	t.Parallel()
	d := openDir(t, Limits{})
	f := d.Create("w.out")
	must(t, fill(f))
	must(t, f.rotate())
	if text, _ := all(t, d, Query{Name: "w.out", Tail: -1}); len(text) != 80 {
		t.Errorf("the log has %q", text)
	}

	// The node restarts, and continues the log.
	d, err := Open(d.Path(), Limits{})
	must(t, err)
	f = d.Create("w.out")
	must(t, fill(f))
	must(t, f.Close())
	if text, _ := all(t, d, Query{Name: "w.out", Tail: -1}); len(text) != 160 {
		t.Errorf("the continued log has %q", text)
	}
}
