package logdir

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

const (
	// pageBytes is the size at which a page is full. scanBytes limits how much of the log is scanned for one page.
	pageBytes, scanBytes = 256 << 10, 4 << 20
	// TailMax is the largest value of Query.Tail that takes effect.
	TailMax = 1_000_000
)

// ErrNotFound says that a log does not exist, or no longer exists.
var ErrNotFound = errors.New("no such log")

// Query asks for a page of a log.
type Query struct {
	// Name is the name of the log, whose two files are read as one. With the suffix ".1", only the old file is read.
	Name string
	// From is the offset at which to begin, and Inside says whether that offset is inside the output of Task. Both come
	// from the previous page. A From of 0 means the oldest line that still exists.
	From   int64
	Inside bool
	// Task selects the lines of one task, which is identified as in TaskMark. If it is empty, all lines are selected.
	Task string
	// Tail, unless it is negative, makes the page begin this many lines before the end, instead of at From.
	Tail int
}

// Page is a part of a log.
type Page struct {
	// Data is whole lines.
	Data []byte
	// Next and Inside are the From and Inside of the query for the next page.
	Next   int64
	Inside bool
	// Lost is the number of bytes after the query's From that were removed to make room for newer output.
	Lost int64
	// End says that the page has reached the current end of the log.
	End bool
	// Live says that the log may still grow.
	Live bool
}

// Read returns a page of a log.
func (d *Dir) Read(q Query) (*Page, error) {
	if q.Name != filepath.Base(q.Name) || !filepath.IsLocal(q.Name) || q.Name == "." {
		return nil, fmt.Errorf("%w: %q is not a file of the log directory", ErrNotFound, q.Name)
	}
	live := d.isLive(q.Name) // Check this first, so that the read sees all lines of a log that is reported as finished.
	segments, err := d.segments(q.Name)
	if err != nil {
		return nil, err
	}
	defer closeSegments(segments)
	c := &cursor{segments: segments, task: q.Task, at: max(q.From, 0), inside: q.Inside, live: live}
	if q.Tail >= 0 {
		if err := c.seekTail(min(q.Tail, TailMax)); err != nil {
			return nil, err
		}
	}
	p := &Page{Live: live}
	if first := segments[0].start(); c.at < first {
		p.Lost, c.at = first-c.at, first
	}
	p.End, err = c.scan(scanBytes, func(line []byte, _ int64) bool {
		p.Data = append(p.Data, line...)
		return len(p.Data) < pageBytes
	})
	p.Next, p.Inside = c.at, c.inside
	return p, err
}

// isLive reports whether somebody writes the log.
func (d *Dir) isLive(name string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	e := d.find(name)
	return e != nil && e.live && !strings.HasSuffix(name, oldSuffix)
}

// segments opens the files of a log, the oldest first.
func (d *Dir) segments(name string) ([]*segment, error) {
	newest, err := d.segment(name)
	// The file has just been rotated, or it was removed.
	if errors.Is(err, ErrNotFound) && !strings.HasSuffix(name, oldSuffix) {
		if old, errOld := d.segment(name + oldSuffix); errOld == nil {
			return []*segment{old}, nil
		}
	}
	if err != nil {
		return nil, err
	}
	old, err := d.segment(name + oldSuffix)
	switch {
	case errors.Is(err, ErrNotFound):
		return []*segment{newest}, nil
	case err != nil:
		return nil, errors.Join(err, newest.file.Close())
	case newest.size == 0: // The writer has created the file, but has not yet written its "from" mark.
		return []*segment{old}, newest.file.Close()
	case old.base < newest.base && old.end() <= newest.base+newest.head:
		return []*segment{old, newest}, nil
	default: // The file was rotated between the two opens.
		return []*segment{newest}, old.file.Close()
	}
}

func (d *Dir) segment(name string) (*segment, error) {
	if name != filepath.Base(name) { // The name must not lead outside the directory.
		return nil, fmt.Errorf("%w: %s", ErrNotFound, name)
	}
	f, err := os.OpenFile(d.file(name), os.O_RDONLY|syscall.O_NOFOLLOW, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: %s", ErrNotFound, name)
	}
	if err != nil {
		return nil, fmt.Errorf("read log: %w", err)
	}
	s, err := newSegment(f)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("read log: %w", err), f.Close())
	}
	return s, nil
}

// cursor goes through the lines of a log.
type cursor struct {
	segments []*segment
	task     string
	at       int64 // the offset of the next line in the whole log
	inside   bool
	live     bool
}

// scan passes the lines from the cursor's position to take. It stops when take returns false, after about most bytes,
// or at the end of the log. It reports whether it has reached the end.
func (c *cursor) scan(most int64, take func(line []byte, at int64) bool) (end bool, err error) {
	buf := make([]byte, readBytes)
	for _, s := range c.segments {
		c.at = max(c.at, s.start())
		for c.at < s.end() {
			if most <= 0 {
				return false, nil
			}
			n, err := s.file.ReadAt(buf[:min(readBytes, s.end()-c.at)], c.at-s.base)
			if err != nil && !errors.Is(err, io.EOF) {
				return false, fmt.Errorf("read log: %w", err)
			}
			grows := c.live && s == c.segments[len(c.segments)-1]
			used, goOn := c.lines(buf[:n], c.at+int64(n) == s.end() && !grows, take)
			most -= int64(used)
			if !goOn {
				return false, nil
			}
			if used == 0 {
				break // The last line is still being written.
			}
		}
	}
	return true, nil
}

// readBytes is the size of one read. A longer line is delivered in parts.
const readBytes = 64 << 10

// lines passes the lines of a chunk to take, and returns the number of bytes that it has consumed. If last is true, a
// final line without a newline counts as complete.
func (c *cursor) lines(chunk []byte, last bool, take func([]byte, int64) bool) (used int, goOn bool) {
	for used < len(chunk) {
		rest := chunk[used:]
		n := bytes.IndexByte(rest, '\n') + 1
		if n == 0 {
			if !last && (used > 0 || len(chunk) < readBytes) {
				return used, true
			}
			n = len(rest)
		}
		line, at := rest[:n], c.at
		used, c.at = used+n, c.at+int64(n)
		if c.controlled(line) || c.task != "" && !c.inside {
			continue
		}
		if !take(line, at) {
			return used, false
		}
	}
	return used, true
}

// controlled reports whether a line is a mark. A task mark also updates c.inside.
func (c *cursor) controlled(line []byte) bool {
	rest, ok := markOf(line)
	if !ok {
		return false
	}
	if rest, ok = strings.CutPrefix(rest, "task "); ok {
		task, _, _ := strings.Cut(rest, " ")
		c.inside = task == c.task
	}
	return true
}

// seekTail moves the cursor to count lines before the end.
func (c *cursor) seekTail(count int) error {
	c.at, c.inside = c.segments[0].start(), false
	var ring []int64 // the offsets of the last lines; once the ring is full, next is the index of the oldest
	next := 0
	for end := false; !end; {
		var err error
		end, err = c.scan(scanBytes, func(_ []byte, at int64) bool {
			switch {
			case len(ring) < count:
				ring = append(ring, at)
			case count > 0:
				ring[next], next = at, (next+1)%count
			}
			return true
		})
		if err != nil {
			return err
		}
	}
	if len(ring) > 0 {
		c.at, c.inside = ring[next], true
	}
	return nil
}
