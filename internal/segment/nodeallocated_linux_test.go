//go:build !portable

package segment

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func TestANodeAllocatedSegmentCannotBeWrittenOnceItIsFinished(t *testing.T) {
	t.Parallel()
	l, err := AllocateForWriter("mobula-test", PageBytes)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.File().Close() })
	path := fmt.Sprintf("/proc/self/fd/%d", l.File().Fd())
	writer, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer writer.Close() //nolint:errcheck // the test is over
	if _, err := writer.WriteAt([]byte("object"), 0); err != nil {
		t.Fatal(err)
	}
	if err := l.Finish(); err != nil {
		t.Fatal(err)
	}
	if _, err := writer.WriteAt([]byte("other"), 0); !errors.Is(err, unix.EPERM) {
		t.Errorf("its writer can go on: %v", err)
	}
	if late, err := os.OpenFile(path, os.O_RDWR, 0); err == nil {
		if _, err := late.WriteAt([]byte("other"), 0); !errors.Is(err, unix.EPERM) {
			t.Errorf("others can write: %v", err)
		}
		_ = late.Close()
	}
	got := make([]byte, 6)
	if _, err := l.File().ReadAt(got, 0); err != nil || string(got) != "object" {
		t.Errorf("read %q, %v", got, err)
	}
}

func TestANodeAllocatedSegmentThatWasShortenedIsRefused(t *testing.T) {
	t.Parallel()
	l, err := AllocateForWriter("mobula-test", 2*PageBytes)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.File().Close() })
	if err := l.File().Truncate(PageBytes); err != nil {
		t.Fatal(err)
	}
	if err := l.Finish(); !errors.Is(err, ErrUntrusted) {
		t.Errorf("got %v, want ErrUntrusted", err)
	}
	if _, err := AllocateForWriter("mobula-test", 100); err == nil {
		t.Error("a length that is not in whole pages was accepted")
	}
}
