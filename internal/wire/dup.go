package wire

import (
	"fmt"
	"os"

	"github.com/mobula-dev/mobula/internal/descriptor"
)

// Dup returns another descriptor of a file, for SendFile.
func Dup(f *os.File) (*os.File, error) {
	dup, err := descriptor.Dup(f)
	if err != nil {
		return nil, fmt.Errorf("duplicate descriptor: %w", err)
	}
	return dup, nil
}
