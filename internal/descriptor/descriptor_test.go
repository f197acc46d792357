//go:build unix

package descriptor

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func create(t *testing.T) *os.File {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "file"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return f
}

func TestNumbersStayWithTheirFilesWhenTheFilesAreClosedDuringUse(t *testing.T) {
	t.Parallel()
	files, texts := []*os.File{create(t), create(t)}, []string{"first", "second"}
	err := UseAll(files, func(fds []int) error {
		err := errors.Join(files[0].Close(), files[1].Close())
		create(t) // This file would reuse the first descriptor number if that number were free.
		for i, fd := range fds {
			_, failed := unix.Write(fd, []byte(texts[i]))
			err = errors.Join(err, failed)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for i, f := range files {
		if got, err := os.ReadFile(f.Name()); err != nil || string(got) != texts[i] {
			t.Errorf("file %d contains %q, %v; want %q", i, got, err, texts[i])
		}
	}
}

func TestClosedFileIsNotUsed(t *testing.T) {
	t.Parallel()
	open, closed := create(t), create(t)
	if err := closed.Close(); err != nil {
		t.Fatal(err)
	}
	err := UseAll([]*os.File{open, closed}, func([]int) error { return errors.New("the function was called") })
	if !errors.Is(err, os.ErrClosed) {
		t.Errorf("got %v, want os.ErrClosed", err)
	}
	if err := Use(nil, func(int) error { return nil }); !errors.Is(err, os.ErrInvalid) {
		t.Errorf("a nil file gives %v, want os.ErrInvalid", err)
	}
}

func TestPipeIsInBlockingModeDuringUse(t *testing.T) {
	t.Parallel()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = r.Close(), w.Close() })
	if flags, err := Fcntl(w, unix.F_GETFL, 0); err != nil || flags&unix.O_NONBLOCK != 0 {
		t.Errorf("the flags are %#x, %v; a worker that inherits this pipe would lose output", flags, err)
	}
}
