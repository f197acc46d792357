package spill

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/mobula-dev/mobula/internal/segment"
)

func TestValuesAreReadBackFromAnUnnamedFile(t *testing.T) {
	t.Parallel()
	source := make([]byte, 3<<20)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(source)
	parts := []Part{
		{From: segment.Block{Offset: 64, Size: 100_001}, To: segment.Block{Offset: 0, Size: 100_001}},
		{From: segment.Block{Offset: 1 << 20, Size: 2 << 20}, To: segment.Block{Offset: 102_400, Size: 2 << 20}},
	}
	dir := filepath.Join(t.TempDir(), "made", "when needed")
	f, sums, err := At(dir).Write(bytes.NewReader(source), 102_400+2<<20, parts)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close() //nolint:errcheck // it was only read
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("files with names: %v, %v", left, err)
	}
	for i, p := range parts {
		got := make([]byte, p.To.Size)
		if _, err := f.Descriptor().ReadAt(got, int64(p.To.Offset)); err != nil ||
			!bytes.Equal(got, source[p.From.Offset:p.From.End()]) {
			t.Errorf("part %d is not what was written: %v", i, err)
		}
		if ok, err := f.Intact(p.To, sums[i]); !ok || err != nil {
			t.Errorf("part %d is said to be damaged: %v", i, err)
		}
	}
	if _, err := f.Descriptor().WriteAt([]byte{1}, 0); err == nil {
		t.Error("who reads the file can write it")
	}
	if err := f.Punch([]segment.Block{parts[0].To}); err != nil {
		t.Fatal(err)
	}
	if ok, _ := f.Intact(parts[0].To, sums[0]); ok {
		t.Error("what was given back is there")
	}
	if ok, err := f.Intact(parts[1].To, sums[1]); !ok || err != nil {
		t.Errorf("its neighbour went with it: %v", err)
	}
}

func TestAFullDiskReturnsErrFull(t *testing.T) {
	t.Parallel()
	if _, _, err := At(t.TempDir()).Write(bytes.NewReader(nil), 1<<60, nil); !errors.Is(err, ErrFull) {
		t.Errorf("an exbibyte: %v", err)
	}
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, _, err := At(file).Write(bytes.NewReader(nil), 1<<20, nil); err == nil || errors.Is(err, ErrFull) {
		t.Errorf("a file in place of the directory: %v", err)
	}
}

func TestTheReserveOfALargeDiskIsLimited(t *testing.T) {
	t.Parallel()
	const mib, gib = 1 << 20, 1 << 30
	for _, c := range []struct {
		free, total uint64
		want        error
	}{
		{free: 4 * gib, total: 250 * gib},
		{free: gib + mib, total: 250 * gib},
		{free: gib, total: 250 * gib, want: ErrFull},
		{free: 101 * mib, total: 2000 * mib},
		{free: 100 * mib, total: 2000 * mib, want: ErrFull},
	} {
		dir := At(t.TempDir())
		dir.space = func(string) (uint64, uint64, error) { return c.free, c.total, nil }
		file, _, err := dir.Write(bytes.NewReader(nil), mib, nil)
		if !errors.Is(err, c.want) {
			t.Errorf("with %d of %d bytes free, writing 1 MiB gave %v, want %v", c.free, c.total, err, c.want)
		}
		if err == nil {
			_ = file.Close()
		}
	}
}
