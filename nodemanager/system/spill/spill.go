// Package spill writes values to disk when the object store has no space for them.
//
// Values that are spilled together share one file. As in a shared memory segment, each value starts on its own page,
// and readers map the file. The file has no name. It disappears when the last process that has it open closes it or
// dies, and other programs cannot truncate or delete it by name.
package spill

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"sync"

	"github.com/mobula-dev/mobula/internal/segment"
)

// reserve returns how much of a disk is left free, because a full disk harms every program on the machine. It is 5 %,
// but at most 1 GiB, so that a large disk that is mostly full can still be used.
func reserve(total uint64) uint64 {
	const divisor = 20   // limits.md: diskReserveDivisor
	const most = 1 << 30 // limits.md: diskReserve
	return min(total/divisor, most)
}

// ErrFull means that the disk has no space for the values.
var ErrFull = errors.New("the disk is full")

// Dir is a directory for spill files.
type Dir struct {
	path      string
	space     func(path string) (free, total uint64, err error)
	writeback sync.Mutex // held while StartWriteback queues a file
}

// At returns the Dir for a path. The directory is created when it is first needed.
func At(path string) *Dir { return &Dir{path: path, space: diskSpace} }

// Path returns the directory's path.
func (d *Dir) Path() string { return d.path }

// Part is the location of one value in its source (From) and in the spill file (To).
type Part struct{ From, To segment.Block }

// File is a spill file. Its descriptor is for reading only.
type File struct{ file *os.File }

// Descriptor returns the file's descriptor, which belongs to the File.
func (f *File) Descriptor() *os.File { return f.file }

// Close closes the file.
func (f *File) Close() error { return f.file.Close() }

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	buffers    = sync.Pool{New: func() any { return new([pieceBytes]byte) }}
)

// pieceBytes fits into a core's cache, so the checksum and the copy read each byte from memory only once.
const pieceBytes = 256 << 10

// Write copies parts of a source into a new file of the given length. It returns the file and the checksum of each
// part. The error wraps ErrFull if the disk has too little space beyond its reserve.
func (d *Dir) Write(source io.ReaderAt, length uint64, parts []Part) (*File, []uint32, error) {
	f, err := d.create(length)
	if err != nil {
		return nil, nil, fmt.Errorf("spill values to %s: %w", d.path, err)
	}
	sums, err := copyParts(f, source, parts)
	if err == nil {
		var file *os.File
		if file, err = readOnly(f); err == nil {
			return &File{file: file}, sums, f.Close()
		}
	}
	return nil, nil, errors.Join(fmt.Errorf("spill values to %s: %w", d.path, wrapFull(err)), f.Close())
}

// Create returns an empty file of the given length that a client may write. The error wraps ErrFull if the disk has too
// little space.
func (d *Dir) Create(length uint64) (*os.File, error) {
	f, err := d.create(length)
	if err != nil {
		return nil, fmt.Errorf("create a file for values in %s: %w", d.path, err)
	}
	return f, nil
}

// StartWriteback starts writing a file to disk, so that the kernel can soon drop it from the page cache. It blocks
// while the disk is busy, so nothing may wait for it. A concurrent call returns at once and leaves its file for the
// kernel to write later.
func (d *Dir) StartWriteback(f *File) {
	if d.writeback.TryLock() {
		defer d.writeback.Unlock()
		flush(f.file)
	}
}

func (d *Dir) create(length uint64) (*os.File, error) {
	if err := os.MkdirAll(d.path, 0o700); err != nil {
		return nil, err
	}
	free, total, err := d.space(d.path)
	if err != nil {
		return nil, err
	}
	if least := reserve(total); free < length+least {
		return nil, fmt.Errorf("%w: it has %d bytes free, %d are needed, and %d must stay free", ErrFull,
			free, length, least)
	}
	f, err := createUnnamed(d.path)
	if err != nil {
		return nil, wrapFull(err)
	}
	if err := errors.Join(f.Truncate(int64(length)), allocate(f, length)); err != nil {
		return nil, errors.Join(wrapFull(err), f.Close())
	}
	return f, nil
}

// createAndUnlink creates a file and removes its name.
func createAndUnlink(dir string) (*os.File, error) {
	f, err := os.CreateTemp(dir, "values-")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func copyParts(f *os.File, source io.ReaderAt, parts []Part) ([]uint32, error) {
	sums := make([]uint32, len(parts))
	for i, p := range parts {
		at := p.To.Offset
		err := pieces(source, p.From, func(piece []byte) error {
			sums[i] = crc32.Update(sums[i], castagnoli, piece)
			_, err := f.WriteAt(piece, int64(at))
			at += uint64(len(piece))
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return sums, nil
}

// pieces reads a block piece by piece.
func pieces(r io.ReaderAt, b segment.Block, do func([]byte) error) error {
	buffer, _ := buffers.Get().(*[pieceBytes]byte)
	defer buffers.Put(buffer)
	for done := uint64(0); done < b.Size; {
		piece := buffer[:min(pieceBytes, b.Size-done)]
		if _, err := r.ReadAt(piece, int64(b.Offset+done)); err != nil {
			return err
		}
		if err := do(piece); err != nil {
			return err
		}
		done += uint64(len(piece))
	}
	return nil
}

// Intact reads a value, which also loads it into the page cache, and reports whether its checksum matches.
func (f *File) Intact(b segment.Block, sum uint32) (bool, error) {
	readAhead(f.file, b.Offset, b.Size)
	got := uint32(0)
	err := pieces(f.file, b, func(piece []byte) error {
		got = crc32.Update(got, castagnoli, piece)
		return nil
	})
	return got == sum, err
}

// Punch releases the disk space of removed values.
func (f *File) Punch(blocks []segment.Block) error {
	w, err := writable(f.file)
	if err != nil {
		return err
	}
	for _, b := range blocks {
		err = errors.Join(err, punch(w, b.Offset, segment.RoundUp(b.Size)))
	}
	return errors.Join(err, w.Close())
}

// Resolve returns the directory's path with symbolic links resolved, for use in messages.
func (d *Dir) Resolve() string {
	if p, err := filepath.EvalSymlinks(d.path); err == nil {
		return p
	}
	return d.path
}
