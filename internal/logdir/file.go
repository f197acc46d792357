package logdir

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
)

// File is a log that is being written. The first write creates its file, so a log without output leaves no file. It is
// not safe for concurrent use.
type File struct {
	dir   *Dir
	name  string
	file  *os.File // nil before the first write
	entry *entry
	size  int64
	base  int64  // the offset of the file's first byte in the whole log
	mark  []byte // the current task mark, which is repeated at the start of the next file
	job   string // empty unless writes are timed
	named bool   // the file has its job's mark
	timed []byte // the buffer of a timed write
}

// Create returns the log with the given name. If a previous epoch of the node left such a log, it is continued.
func (d *Dir) Create(name string) *File { return &File{dir: d, name: name} }

// CreateTimed is Create for the output of a job. Its lines get times, so Search finds them.
func (d *Dir) CreateTimed(name, job string) *File { return &File{dir: d, name: name, job: job} }

// SetMark sets the task mark that applies from the next write on. mark is a line from TaskMark, which the caller has
// written or is about to write. The File keeps the slice.
func (f *File) SetMark(mark []byte) { f.mark = mark }

// Write appends whole lines. An error leaves the log usable: the disk may have room again later.
func (f *File) Write(lines []byte) (int, error) {
	if f.file != nil && f.size+int64(len(lines)) > f.dir.limits.FileBytes {
		if err := f.rotate(); err != nil {
			return 0, err
		}
	}
	if f.file == nil {
		if err := f.open(); err != nil {
			return 0, err
		}
		f.named = false
	}
	if f.job == "" {
		return f.append(lines)
	}
	if f.timed = f.timed[:0]; !f.named {
		f.timed = appendMark(f.timed, "job "+f.job)
	}
	at := f.dir.reserve(len(lines))
	defer f.dir.release(at)
	f.timed = appendMark(f.timed, "time "+strconv.FormatInt(at, 10))
	marks := len(f.timed)
	f.timed = append(f.timed, lines...)
	n, err := f.append(f.timed)
	f.named = f.named || n >= marks
	return max(0, n-marks), err
}

func (f *File) append(lines []byte) (int, error) {
	n, err := f.file.Write(lines)
	f.size += int64(n)
	f.dir.grew(f.entry, int64(n))
	if err != nil {
		return n, fmt.Errorf("write log: %w", err)
	}
	return n, nil
}

// open opens the file before the first write, and after a rotation. If a new file continues the log, open writes a
// first line with the file's offset in the whole log.
func (f *File) open() error {
	file, err := os.OpenFile(f.dir.file(f.name), os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return fmt.Errorf("open log: %w", err)
	}
	s, err := newSegment(file)
	if err != nil {
		return errors.Join(fmt.Errorf("open log: %w", err), file.Close())
	}
	next := f.base + f.size // This is 0 unless the file follows another file.
	f.file, f.size, f.base = file, s.size, s.base
	f.entry = f.dir.add(f.name, s.size)
	if s.size == 0 && next == 0 {
		next = f.endOfOldFile()
	}
	if s.size > 0 || next == 0 {
		return nil
	}
	head := appendMark(nil, "from "+strconv.FormatInt(next, 10))
	f.base = next - int64(len(head))
	// Without its first line, the file would be mistaken for the beginning of the log, so a failure removes it.
	if _, err := f.append(append(head, f.mark...)); err != nil {
		err = errors.Join(err, f.file.Close(), os.Remove(f.dir.file(f.name)))
		f.file, f.base, f.size = nil, next, 0
		return err
	}
	return nil
}

// endOfOldFile returns where the log continues if a previous epoch has left only the old file, and otherwise 0.
func (f *File) endOfOldFile() int64 {
	old, err := f.dir.segment(f.name + oldSuffix)
	if err != nil {
		return 0
	}
	defer old.file.Close() //nolint:errcheck // It was only read.
	return old.end()
}

// rotate closes the file and renames it, so that it becomes the log's old file.
func (f *File) rotate() error {
	err := f.file.Close()
	f.file = nil
	if err != nil {
		return fmt.Errorf("close log: %w", err)
	}
	if err := os.Rename(f.dir.file(f.name), f.dir.file(f.name+oldSuffix)); err != nil &&
		!errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("rotate log: %w", err)
	}
	f.dir.rotated(f.entry)
	return nil
}

// Close closes the log, and marks it as no longer live.
func (f *File) Close() error {
	if f.entry == nil {
		return nil
	}
	var err error
	if f.file != nil { // After a failed rotation, the log is live although no file is open.
		err = f.file.Close()
	}
	f.file, f.entry = nil, nil
	f.dir.ended(f.name)
	if err != nil {
		return fmt.Errorf("close log: %w", err)
	}
	return nil
}

// segment is a file that is open for reading, with its position in the log.
type segment struct {
	file *os.File
	base int64 // the offset of the file's first byte in the whole log
	head int64 // the length of the file's "from" mark, which is not part of the log
	size int64
}

// headMax is the maximum length of the "from" mark, which gives a file's offset in its first line.
const headMax = 64

// newSegment reads the position of a file in its log.
func newSegment(file *os.File) (*segment, error) {
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	s := &segment{file: file, size: info.Size()}
	b := make([]byte, min(headMax, s.size))
	if _, err := file.ReadAt(b, 0); err != nil && len(b) > 0 {
		return nil, err
	}
	line, _, whole := bytes.Cut(b, []byte{'\n'})
	mark, _ := markOf(line)
	if number, ok := strings.CutPrefix(mark, "from "); ok && whole {
		if from, err := strconv.ParseInt(number, 10, 64); err == nil && from > int64(len(line)) {
			s.head = int64(len(line)) + 1
			s.base = from - s.head
		}
	}
	return s, nil
}

// start returns the offset in the whole log at which the file's content begins.
func (s *segment) start() int64 { return s.base + s.head }

// end returns the offset in the whole log at which the file ends.
func (s *segment) end() int64 { return s.base + s.size }
