package segment

import (
	"errors"
	"fmt"
	"os"
)

// NodeAllocated is a segment that a node creates for a process that can write files but cannot create or map a segment.
// It holds a single object. Before Finish, its length can change and only its writer knows about it. After Finish, it
// is as safe to read as any other segment.
type NodeAllocated struct {
	file   *os.File
	length uint64
	onDisk bool
}

// OnDisk returns a file on disk as a node-allocated segment. Such a file cannot be sealed.
func OnDisk(f *os.File, length uint64) NodeAllocated {
	return NodeAllocated{file: f, length: length, onDisk: true}
}

// AllocateForWriter creates a segment of a length in whole pages. It takes no memory before it is written.
func AllocateForWriter(name string, length uint64) (NodeAllocated, error) {
	if length == 0 || length > LengthMax || length != RoundUp(length) {
		return NodeAllocated{}, fmt.Errorf("allocate segment %s: length %d is not in whole pages, or more than %d",
			name, length, uint64(LengthMax))
	}
	f, err := createFile(name)
	if err != nil {
		return NodeAllocated{}, fmt.Errorf("allocate segment %s: %w", name, err)
	}
	if err := f.Truncate(int64(length)); err != nil {
		return NodeAllocated{}, errors.Join(fmt.Errorf("allocate segment %s: %w", name, err), f.Close())
	}
	return NodeAllocated{file: f, length: length}, nil
}

// File returns the segment's descriptor. Closing it releases the segment.
func (l NodeAllocated) File() *os.File { return l.file }

// Finish seals the segment, so that no process can change it, including its writer. If the segment's length has changed
// since its creation, the error wraps ErrUntrusted.
func (l NodeAllocated) Finish() error {
	if l.onDisk {
		return checkFile(l.file, l.length)
	}
	if err := finish(l.file); err != nil {
		return fmt.Errorf("finish a node-allocated segment: %w", err)
	}
	return Check(l.file, l.length)
}
