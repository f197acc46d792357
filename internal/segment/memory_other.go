//go:build !linux || portable

package segment

import (
	"errors"
	"fmt"
	"os"
)

// createFile creates a file in the temporary directory and unlinks it at once. This back end has no seals, so any
// process with the descriptor could truncate or overwrite the file. Safety relies on the file having no name, and on
// the processes of a job trusting each other.
func createFile(name string) (*os.File, error) {
	f, err := os.CreateTemp("", name+"-*")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func seal(*os.File) error { return nil }

func finish(*os.File) error { return nil }

func checkSeals(*os.File) error { return nil }

func advise([]byte) {}

// zeros is what back writes.
var zeros [stepBytes]byte

// back allocates disk space by writing zeros, so that a full disk causes an error instead of a signal.
func back(f *os.File, _ []byte, offset, n uint64) error {
	for n > 0 {
		k, err := f.WriteAt(zeros[:min(n, uint64(len(zeros)))], int64(offset))
		if err != nil {
			return fmt.Errorf("%w, which is in TMPDIR: %w", ErrNoMemory, err)
		}
		offset, n = offset+uint64(k), n-uint64(k)
	}
	return nil
}
