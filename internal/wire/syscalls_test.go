package wire

import (
	"errors"
	"io"
	"os"
	"strings"
	"testing"
)

func TestRawSyscallsCarryFramesDescriptorsAndTheEnd(t *testing.T) {
	t.Parallel()
	a, b := pair(t, 0)
	a.UseRawSyscalls()
	b.UseRawSyscalls()
	f, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	if err := a.SendFile(kind, goodbye("file"), f); err != nil {
		t.Fatal(err)
	}
	a.TryFlush()
	if got := read(t, b); got != "file" {
		t.Fatalf("got %q, want the frame with the descriptor", got)
	}
	if f, err = b.TakeFile(); err != nil {
		t.Fatal(err)
	}
	closeFile(f)
	for _, reason := range []string{"short", strings.Repeat("fills the socket", 60_000), "last"} {
		if err := a.Send(kind, goodbye(reason)); err != nil {
			t.Fatal(err)
		}
		a.TryFlush()
		if got := read(t, b); got != reason {
			t.Fatalf("got %d bytes, want %d", len(got), len(reason))
		}
	}
	a.Fail(ErrClosed)
	if _, _, err := b.ReadFrame(); !errors.Is(err, io.EOF) {
		t.Fatalf("got %v after the peer has closed, want EOF", err)
	}
}

func TestReaderThatNeverWaitsReturnsToOrdinarySyscalls(t *testing.T) {
	t.Parallel()
	a, b := pair(t, 0)
	b.UseRawSyscalls()
	for range 2 * rawStreakMax {
		if err := errors.Join(a.Send(kind, goodbye("ready")), a.Flush()); err != nil {
			t.Fatal(err)
		}
		read(t, b)
	}
	if b.reader.streak != rawStreakMax {
		t.Fatalf("the streak is %d after reads that all found data, want %d", b.reader.streak, rawStreakMax)
	}
	err := b.raw.Control(func(fd uintptr) {
		if _, _, err := b.reader.receiveNow(fd, make([]byte, 1), b.rawSyscalls); err == nil || b.reader.streak != 0 {
			t.Errorf("got %v and a streak of %d from an empty socket, want an error and 0", err, b.reader.streak)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
}
