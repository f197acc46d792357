//go:build !linux || portable

package spill

import (
	"os"

	"github.com/mobula-dev/mobula/internal/descriptor"
)

func createUnnamed(dir string) (*os.File, error) { return createAndUnlink(dir) }

// readOnly and writable duplicate the descriptor, because this system cannot reopen a file that has no name.
func readOnly(f *os.File) (*os.File, error) { return descriptor.Dup(f) }
func writable(f *os.File) (*os.File, error) { return descriptor.Dup(f) }

// OnDisk reports whether a directory exists.
func OnDisk(dir string) bool {
	info, err := os.Stat(dir)
	return err == nil && info.IsDir()
}

func allocate(*os.File, uint64) error      { return nil }
func punch(*os.File, uint64, uint64) error { return nil }
func flush(*os.File)                       {}
func readAhead(*os.File, uint64, uint64)   {}
