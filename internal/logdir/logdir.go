// Package logdir keeps the logs of a node and of its workers. The logs are files in one directory, whose total size
// stays within a budget however much is written.
//
// A file consists of lines. When it reaches its size limit, it is rotated: it becomes the log's old file, NAME.1, which
// replaces the previous old file, and a new file begins. Each log therefore keeps its newest lines. If the files
// together exceed the budget, the files of finished logs are removed, oldest first. After that, the old files of live
// logs are removed.
//
// A line of the form {"mobula_mark":"TEXT"} is a mark, which only this package interprets. Earlier versions wrote the
// byte 0x1E, a colon and the text. The texts are:
//
//	from OFFSET       the first line of a file that continues a log; OFFSET is the next byte's offset in the log
//	task TASK NAME    the following lines were written by that task; TASK is "-" if they belong to no task
//	job JOB           the log belongs to that job; each file of a worker's log says so near its beginning
//	time NS           when the next line was written, in Unix nanoseconds; each further byte adds one nanosecond
//
// So a position in a log is a single offset, however often the log has been rotated, and the lines of one task can be
// selected. A time is unique within the directory, so it orders the lines of all logs, and serves as the cursor of a
// search. Readers skip marks that they do not know.
package logdir

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// Limits bound a directory; a zero field means its default.
type Limits struct {
	// FileBytes is the size at which a file is rotated; 0 means 8 MiB.
	FileBytes int64
	// TotalBytes limits the total size of all files; 0 means 512 MiB.
	TotalBytes int64
	// Files limits the number of files; 0 means 4,096.
	Files int

	searchBytes int // how much one search reads; tests lower it
}

func (l Limits) complete() Limits {
	if l.FileBytes == 0 {
		l.FileBytes = 8 << 20 // limits.md: logFile
	}
	if l.TotalBytes == 0 {
		l.TotalBytes = 512 << 20 // limits.md: logBytes
	}
	if l.Files == 0 {
		l.Files = 4096 // limits.md: logFiles
	}
	l.searchBytes = cmp.Or(l.searchBytes, searchBytes)
	return l
}

// oldSuffix ends the names of old files.
const oldSuffix = ".1"

// Dir is a directory of logs. Its methods may be called from any goroutine.
type Dir struct {
	path   string
	limits Limits

	indexMu sync.Mutex // guards indexes; taken before mu
	indexes map[string]*index

	mu      sync.Mutex         // guards all below
	entries []*entry           // the oldest first
	total   int64              // the sum of the entries' sizes
	clock   int64              // the latest time that was given out
	writing map[int64]struct{} // the times of the unfinished writes
}

// entry is one file.
type entry struct {
	name string
	size int64
	live bool // the file's log is still being written, even if this is its old file
}

// Open opens a directory of logs, and lists its existing files. If necessary, it creates the directory with access for
// its owner only.
func Open(dir string, limits Limits) (*Dir, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("open log directory: %w", err)
	}
	d := &Dir{path: dir, limits: limits.complete(), indexes: make(map[string]*index), writing: make(map[int64]struct{})}
	found, err := d.stat("")
	if err != nil {
		return nil, fmt.Errorf("open log directory: %w", err)
	}
	slices.SortFunc(found, func(a, b *Info) int { return a.Modified.Compare(b.Modified) })
	for _, f := range found {
		d.entries = append(d.entries, &entry{name: f.Name, size: f.Size})
		d.total += f.Size
	}
	d.prune()
	return d, nil
}

// Path returns the path of the directory.
func (d *Dir) Path() string { return d.path }

// file returns the path of the file with this name.
func (d *Dir) file(name string) string { return filepath.Join(d.path, name) }

// Info is a file of the directory.
type Info struct {
	// Name is its name.
	Name string
	// Size is in bytes.
	Size int64
	// Modified is when it was last written.
	Modified time.Time
	// Live says that it may still grow.
	Live bool
}

// List returns the files whose names match a pattern of package path, sorted by name. The empty pattern matches all
// files.
func (d *Dir) List(pattern string) ([]*Info, error) {
	if _, err := path.Match(pattern, ""); err != nil {
		return nil, fmt.Errorf("pattern %q: %w", pattern, err)
	}
	found, err := d.stat(pattern)
	if err != nil {
		return nil, fmt.Errorf("list log directory: %w", err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	live := make(map[string]bool)
	for _, e := range d.entries {
		live[e.name] = e.live && !strings.HasSuffix(e.name, oldSuffix)
	}
	for _, f := range found {
		f.Live = live[f.Name]
	}
	return found, nil
}

// stat returns the regular files whose names match.
func (d *Dir) stat(pattern string) ([]*Info, error) {
	names, err := os.ReadDir(d.path)
	if err != nil {
		return nil, err
	}
	var found []*Info
	for _, f := range names {
		// The caller has validated the pattern.
		if matched, _ := path.Match(pattern, f.Name()); pattern != "" && !matched || !f.Type().IsRegular() {
			continue
		}
		info, err := f.Info()
		if errors.Is(err, fs.ErrNotExist) {
			continue // it was removed meanwhile
		}
		if err != nil {
			return nil, err
		}
		found = append(found, &Info{Name: f.Name(), Size: info.Size(), Modified: info.ModTime()})
	}
	return found, nil
}

// find returns the entry of a file, or nil. It needs mu.
func (d *Dir) find(name string) *entry {
	for _, e := range slices.Backward(d.entries) { // The wanted entry is usually recent.
		if e.name == name {
			return e
		}
	}
	return nil
}

// add records a new file, or marks a known file as live again.
func (d *Dir) add(name string, size int64) *entry {
	d.mu.Lock()
	defer d.mu.Unlock()
	e := d.find(name)
	if e == nil {
		e = &entry{name: name}
		d.entries = append(d.entries, e)
	}
	d.total += size - e.size
	e.size, e.live = size, true
	if old := d.find(name + oldSuffix); old != nil {
		old.live = true
	}
	d.prune()
	return e
}

// grew notes that a file has grown.
func (d *Dir) grew(e *entry, size int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	e.size += size
	d.total += size
	d.prune()
}

// rotated records that a file has been rotated.
func (d *Dir) rotated(e *entry) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if old := d.find(e.name + oldSuffix); old != nil {
		d.drop(old)
	}
	e.name += oldSuffix
}

// ended records that a log is no longer being written.
func (d *Dir) ended(name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, name := range []string{name, name + oldSuffix} {
		if e := d.find(name); e != nil {
			e.live = false
		}
	}
	d.prune()
}

// drop forgets a file. It needs mu.
func (d *Dir) drop(e *entry) {
	d.total -= e.size
	d.entries = slices.DeleteFunc(d.entries, func(x *entry) bool { return x == e })
}

// prune removes files until the directory is within its limits, or nothing is left that may be removed. It needs mu.
func (d *Dir) prune() {
	for d.total > d.limits.TotalBytes || len(d.entries) > d.limits.Files {
		i := slices.IndexFunc(d.entries, func(e *entry) bool { return !e.live })
		if i < 0 {
			i = slices.IndexFunc(d.entries, func(e *entry) bool { return strings.HasSuffix(e.name, oldSuffix) })
		}
		if i < 0 {
			return
		}
		// An error means that the file is gone or cannot be removed. A retry would not help in either case.
		_ = os.Remove(d.file(d.entries[i].name))
		d.drop(d.entries[i])
	}
}
