// Package segment is the shared memory of a node: memfd segments that one process writes and others map read-only.
//
// A process that puts objects has one Writer. The Writer asks the node manager for segments and allocates objects
// inside them. When the node manager reports that an object is freed, the Writer reuses its space and pages. A process
// that reads objects has one Mapper, which maps each segment once and returns views. Neither uses the network: a Writer
// reaches its node through a Granter.
//
// A writer cannot crash a reader, because a segment is sealed against shrinking before its descriptor leaves the
// process. The receiver of a descriptor must call Check before it uses the segment.
//
// All pages of an object are backed by memory before its buffer is returned. So if the machine is out of memory, the
// allocation returns an error, and the first access never raises SIGBUS.
//
// No two locks of this package are ever held together. docs/adr/0002-segments.md explains the design.
package segment

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

const (
	// PageBytes is the unit of allocation: every object starts on a page of its own.
	PageBytes = 4 << 10
	// DefaultBytes is the length of a segment that many objects share.
	DefaultBytes = 64 << 20
	// LengthMax is the maximum length of a segment. 1 TiB is more than a segment needs, and sums of such lengths do not
	// overflow.
	LengthMax = 1 << 40
	// pieceBytes is how much memory is allocated at a time. A piece takes 1 to 2 ms, which bounds the wait for it.
	pieceBytes = 4 << 20
	// stepBytes is the unit by which a segment's memory grows. It costs the first small object half a millisecond of
	// page faults.
	stepBytes = 1 << 20
)

var (
	// ErrClosed means that the Writer, Mapper or Segment was closed.
	ErrClosed = errors.New("closed")
	// ErrNoMemory means that the machine has no memory for the object: nothing was allocated.
	ErrNoMemory = errors.New("machine has no memory left for the object store")
	// ErrUntrusted means that a descriptor is not a segment that is safe to read. The peer is faulty or malicious.
	ErrUntrusted = errors.New("descriptor is not a sealed segment of the announced length")
	// ErrUnsupported means that this kernel cannot make segments.
	ErrUnsupported = errors.New("kernel has no sealed shared memory")
)

// Block is the place of an object in a segment.
type Block struct {
	// Segment is the segment's id on its node.
	Segment uint32
	// Offset is the first byte, counted from the start of the segment.
	Offset uint64
	// Size is the length in bytes.
	Size uint64
}

// End returns the offset of the first byte after the block.
func (b Block) End() uint64 { return b.Offset + b.Size }

// String returns the block as segment[offset:end].
func (b Block) String() string { return fmt.Sprintf("%d[%d:%d]", b.Segment, b.Offset, b.End()) }

// RoundUp returns the length of the pages that hold size bytes.
func RoundUp(size uint64) uint64 { return (size + PageBytes - 1) &^ (PageBytes - 1) }

// Segment is a segment in the process that writes it. All methods may be called from any goroutine.
type Segment struct {
	file *os.File
	data []byte
	// backed is the length of the prefix that is backed by memory.
	backed atomic.Uint64

	growMu sync.Mutex // held while memory is allocated or the segment is unmapped
	closed bool       // guarded by growMu
	// back allocates memory for a piece that starts at a page boundary. Tests replace it.
	back func(offset, n uint64) error
}

// Create creates a sealed segment that is not yet backed by memory. The length is rounded up to whole pages. The name
// only identifies the segment in /proc.
func Create(name string, length uint64) (*Segment, error) {
	if length == 0 || length > LengthMax {
		return nil, fmt.Errorf("create segment %s: length %d is not between 1 and %d", name, length, uint64(LengthMax))
	}
	length = RoundUp(length)
	f, err := createFile(name)
	if err != nil {
		return nil, fmt.Errorf("create segment %s: %w", name, err)
	}
	s, err := newSegment(f, length)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("create segment %s: %w", name, err), f.Close())
	}
	return s, nil
}

// newSegment sizes, maps and seals a file. The order matters: a sealed file cannot be sized, and a file that is sealed
// against future writing cannot be mapped writable.
func newSegment(f *os.File, length uint64) (*Segment, error) {
	if err := f.Truncate(int64(length)); err != nil {
		return nil, err
	}
	data, err := mapShared(f, length, unix.PROT_READ|unix.PROT_WRITE)
	if err != nil {
		return nil, os.NewSyscallError("mmap", err)
	}
	advise(data)
	if err := seal(f); err != nil {
		return nil, errors.Join(err, os.NewSyscallError("munmap", unix.Munmap(data)))
	}
	return withMapping(f, data), nil
}

// openFile maps a file on disk that the node has created for a writer. It takes ownership of the descriptor, even if it
// fails.
func openFile(f *os.File, length uint64) (*Segment, error) {
	var data []byte
	err := checkFile(f, length)
	if err == nil {
		data, err = mapShared(f, length, unix.PROT_READ|unix.PROT_WRITE)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("map a file for values: %w", err), f.Close())
	}
	return withMapping(f, data), nil
}

func withMapping(f *os.File, data []byte) *Segment {
	s := &Segment{file: f, data: data}
	s.back = func(offset, n uint64) error { return back(f, data, offset, n) }
	return s
}

// File returns the segment's descriptor, which can be sent to other processes. The segment owns it, and Close closes
// it.
func (s *Segment) File() *os.File { return s.file }

// Len returns the length in bytes.
func (s *Segment) Len() uint64 { return uint64(len(s.data)) }

// Backed returns the length of the prefix that is backed by memory.
func (s *Segment) Backed() uint64 { return s.backed.Load() }

// bytes returns [offset, offset+size) as a slice without spare capacity. The caller may write to it once Back has
// covered the range.
func (s *Segment) bytes(offset, size uint64) []byte {
	return s.data[offset : offset+size : offset+size]
}

// Back allocates memory for at least the first n bytes of the segment. A long range is split between threads, because
// page faults limit the speed. If the machine is out of memory, the error wraps ErrNoMemory and the segment stays
// usable.
func (s *Segment) Back(n uint64) error {
	if n <= s.backed.Load() {
		return nil
	}
	s.growMu.Lock()
	defer s.growMu.Unlock()
	if s.closed {
		return ErrClosed
	}
	from, to := s.backed.Load(), min((n+stepBytes-1)&^(stepBytes-1), s.Len())
	if from >= to {
		return nil
	}
	pieces := int((to - from + pieceBytes - 1) / pieceBytes)
	var failed atomic.Pointer[error]
	parallel(pieces, func(i int) {
		if failed.Load() != nil {
			return
		}
		at := from + uint64(i)*pieceBytes
		if err := s.back(at, min(pieceBytes, to-at)); err != nil {
			failed.CompareAndSwap(nil, &err)
		}
	})
	if err := failed.Load(); err != nil {
		return fmt.Errorf("back %d bytes of a segment: %w", to-from, *err)
	}
	s.backed.Store(to)
	return nil
}

// Close unmaps the segment and closes its descriptor. Its bytes must not be used afterwards. The kernel frees the
// memory when no process has a mapping or a descriptor of the segment.
func (s *Segment) Close() error {
	s.growMu.Lock()
	defer s.growMu.Unlock()
	if s.closed {
		return nil
	}
	s.closed = true
	return errors.Join(os.NewSyscallError("munmap", unix.Munmap(s.data)), s.file.Close())
}

// Check verifies that a descriptor from another process is a segment of exactly the given length, and that it is safe
// to map and read. If it is not, the error wraps ErrUntrusted.
func Check(f *os.File, length uint64) error {
	if err := checkFile(f, length); err != nil {
		return err
	}
	return checkSeals(f)
}

// checkFile checks the type and the length of a file.
func checkFile(f *os.File, length uint64) error {
	if length == 0 || length > LengthMax || length%PageBytes != 0 {
		return fmt.Errorf("%w: length %d", ErrUntrusted, length)
	}
	info, err := f.Stat()
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUntrusted, err)
	}
	if !info.Mode().IsRegular() {
		return fmt.Errorf("%w: it is %v", ErrUntrusted, info.Mode().Type())
	}
	if uint64(info.Size()) != length {
		return fmt.Errorf("%w: it has %d bytes, but %d were announced", ErrUntrusted, info.Size(), length)
	}
	return nil
}
