package artifact

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/mobula-dev/mobula/internal/descriptor"
	"github.com/mobula-dev/mobula/internal/id"
)

const (
	// unusedMax and unusedBytes limit the snapshots that no job uses. They are kept so that the next run of a program
	// need not send them.
	unusedMax   = 16      // limits.md: unusedDirectories
	unusedBytes = 1 << 30 // limits.md: unusedDirectoryBytes
	// claimTimeout is how long a new snapshot is kept for its job. A driver writes a snapshot before it opens its
	// session.
	claimTimeout = 10 * time.Minute
	// InstalledDir is the directory, next to the snapshots, that holds copies of them with their npm packages
	// installed.
	InstalledDir = ".npm"
)

var snapshotNamePattern = regexp.MustCompile(`^[0-9a-f]{32}$`)

// retention knows which snapshots are in use.
type retention struct {
	sweeping sync.Mutex       // held by Sweep; taken before mu
	sizes    map[string]int64 // of unused snapshots, by name; guarded by sweeping

	mu       sync.Mutex           // guards the fields below
	pins     map[id.Job][]string  // the names of the snapshots that each job uses
	released map[string]time.Time // when each snapshot was last in use
}

// Pin keeps the snapshots that a runtime environment names until Release is called for the job. They need not exist
// yet.
func (c *Cache) Pin(job id.Job, environment string) {
	r := &c.retention
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range snapshotURI.FindAllStringSubmatch(environment, -1) {
		if !slices.Contains(r.pins[job], m[1]) {
			r.pins[job] = append(r.pins[job], m[1])
		}
	}
}

// Release undoes the pins of a job, and reports whether it had any. If so, the caller should call Sweep.
func (c *Cache) Release(job id.Job) bool {
	r := &c.retention
	r.mu.Lock()
	defer r.mu.Unlock()
	names := r.pins[job]
	delete(r.pins, job)
	for _, name := range names {
		r.released[name] = time.Now()
	}
	return len(names) > 0
}

// Sweep deletes the least recently used snapshots that exceed unusedMax or unusedBytes. It keeps those that are in use.
func (c *Cache) Sweep() {
	r := &c.retention
	r.sweeping.Lock()
	defer r.sweeping.Unlock()
	sizes, total := make(map[string]int64), int64(0)
	for i, name := range c.unused() {
		if i < unusedMax {
			size, known := r.sizes[name]
			if !known {
				size = sizeOf(filepath.Join(c.dir, name)) + sizeOf(filepath.Join(c.dir, InstalledDir, name))
			}
			sizes[name], total = size, total+size
		}
		if i < unusedMax && total <= unusedBytes {
			continue
		}
		if err := c.evict(name); err != nil {
			c.log.Warn("cannot delete the files of a finished job", "snapshot", name, "error", err)
		}
	}
	r.sizes = sizes
}

// unused returns the names of the snapshots that may be deleted, the most recently used first.
func (c *Cache) unused() []string {
	entries, _ := os.ReadDir(c.dir) // If the directory cannot be read, nothing is deleted.
	r := &c.retention
	r.mu.Lock()
	defer r.mu.Unlock()
	var names []string
	released := make(map[string]time.Time)
	for _, e := range entries {
		name := e.Name()
		if at, ok := r.released[name]; ok {
			released[name] = at
		}
		if snapshotNamePattern.MatchString(name) && !c.inUse(name) {
			names = append(names, name)
		}
	}
	r.released = released
	slices.SortFunc(names, func(a, b string) int { return released[b].Compare(released[a]) })
	return names
}

// inUse reports whether a job has pinned a snapshot, or may be about to. A driver that reuses a snapshot updates its
// modification time. retention.mu must be held.
func (c *Cache) inUse(name string) bool {
	for _, names := range c.retention.pins {
		if slices.Contains(names, name) {
			return true
		}
	}
	info, err := os.Stat(filepath.Join(c.dir, name))
	return err != nil || info.ModTime().After(c.retention.released[name]) && time.Since(info.ModTime()) < claimTimeout
}

// evict deletes a snapshot unless it is in use. The snapshot is first moved away, so that its directory is complete or
// absent.
func (c *Cache) evict(name string) (err error) {
	// A Python worker holds a shared lock on this file while it uses the snapshot. That protects the archives that
	// workers unpack themselves.
	lockPath := filepath.Join(c.dir, name+".lock")
	if lock, err := os.Open(lockPath); err == nil {
		defer lock.Close() //nolint:errcheck // it was not written
		if descriptor.Flock(lock, syscall.LOCK_EX|syscall.LOCK_NB) != nil {
			return nil // The snapshot is in use.
		}
	}
	trash, err := os.MkdirTemp(c.dir, ".old-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(trash)) }()
	c.retention.mu.Lock()
	defer c.retention.mu.Unlock()
	if c.inUse(name) {
		return nil
	}
	for to, from := range map[string]string{
		"files": filepath.Join(c.dir, name), "installed": filepath.Join(c.dir, InstalledDir, name), "lock": lockPath,
	} {
		if moveErr := os.Rename(from, filepath.Join(trash, to)); !errors.Is(moveErr, fs.ErrNotExist) {
			err = errors.Join(err, moveErr)
		}
	}
	return err
}

// sizeOf returns the size of the readable files below a directory.
func sizeOf(dir string) (size int64) {
	_ = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error { // The function returns no error.
		if err == nil && e.Type().IsRegular() {
			if info, err := e.Info(); err == nil {
				size += info.Size()
			}
		}
		return nil
	})
	return size
}
