package workdir

import (
	"os"
	"path/filepath"
	"testing"
)

func TestAScratchDirectoryStaysUntilItsJobAndItsWorkersHaveEnded(t *testing.T) {
	t.Parallel()
	// The steps are Acquire, Release and End. The directory must exist after each capital letter.
	for _, steps := range []string{"ARe", "AEr", "AAERr", "eAr", "ARARe"} {
		s := &Scratch{Path: ScratchPath(t.TempDir(), "job")}
		for i, step := range steps {
			switch step {
			case 'A':
				if err := s.Acquire(); err != nil {
					t.Fatal(err)
				}
				if err := os.MkdirAll(filepath.Join(s.Path, "read-only", "inner"), 0o700); err != nil {
					t.Fatal(err)
				}
				if err := os.Chmod(filepath.Join(s.Path, "read-only"), 0o500); err != nil {
					t.Fatal(err)
				}
			case 'R', 'r':
				s.Release()
			default:
				if s.End() {
					s.Sweep()
				}
			}
			if exists := Usable(s.Path); exists != (step < 'a') {
				t.Errorf("after %s, the directory exists: %t", steps[:i+1], exists)
			}
		}
	}
}
