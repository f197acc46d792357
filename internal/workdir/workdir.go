// Package workdir decides in which directory a user's code may start, and provides scratch directories for code that
// has none.
package workdir

import (
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
)

// Usable reports whether a process can enter a directory, and the directory is not a node's directory. In a node's
// directory, a write to a relative path could destroy the node's token or its logs.
func Usable(dir string) bool {
	if _, err := os.Stat(dir + "/."); dir == "" || err != nil { // Resolving "/." needs the permission to enter.
		return false
	}
	info, err := os.Lstat(filepath.Join(dir, "node.sock"))
	return err != nil || info.Mode()&fs.ModeSocket == 0
}

// ScratchPath returns the path of a scratch directory. A node deletes all of them when it starts.
func ScratchPath(nodeDir, name string) string {
	return filepath.Join(nodeDir, "runtime", ".scratch", name)
}

// Scratch is the scratch directory of one job. It exists from the first Acquire until the job has ended and the last
// user has released it. Its methods may be called from any goroutine.
type Scratch struct {
	Path string

	used, ended atomic.Bool

	mu    sync.Mutex // guards users and the directory
	users int
}

// Acquire creates the directory if necessary. If it succeeds, the caller must call Release.
func (s *Scratch) Acquire() error {
	s.used.Store(true)
	s.mu.Lock()
	defer s.mu.Unlock()
	err := os.MkdirAll(s.Path, 0o700)
	if err == nil {
		s.users++
	}
	return err
}

// Used reports whether Acquire has been called. It does not block.
func (s *Scratch) Used() bool { return s.used.Load() }

// End says that the job has ended, and reports whether the caller must call Sweep. It does not block.
func (s *Scratch) End() bool {
	s.ended.Store(true)
	return s.Used()
}

// Release undoes Acquire.
func (s *Scratch) Release() {
	s.mu.Lock()
	s.users--
	s.mu.Unlock()
	s.Sweep()
}

// Sweep deletes the directory if nothing needs it. If that fails, the directory stays until the node restarts.
func (s *Scratch) Sweep() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.users > 0 || !s.ended.Load() || os.RemoveAll(s.Path) == nil {
		return
	}
	_ = filepath.WalkDir(s.Path, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() { // A task may have made it read-only.
			_ = os.Chmod(path, 0o700) //nolint:gosec // a directory needs the bit for execution
		}
		return nil
	})
	_ = os.RemoveAll(s.Path)
}
