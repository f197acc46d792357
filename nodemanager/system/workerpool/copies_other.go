//go:build !linux || portable

package workerpool

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"sync"
	"syscall"
)

const copyPattern = "mobula-executable-*"

// executableCopies gives open executables a path, because this system cannot start a program by its descriptor. The
// original path will not do: "go run" deletes it, and the next build replaces it. A copy is removed when its last
// worker has exited.
type executableCopies struct {
	dir string

	mu     sync.Mutex                   // held while a file is copied
	copies map[*os.File]*executableCopy // guarded by mu
}

type executableCopy struct {
	path    string
	workers int
}

// newExecutableCopies removes the copies that a killed node has left in its directory.
func newExecutableCopies(dir string) *executableCopies {
	if dir != "" && dir != os.TempDir() {
		left, _ := fs.Glob(os.DirFS(dir), copyPattern) // The pattern is valid.
		for _, name := range left {
			_ = os.Remove(filepath.Join(dir, name)) // It only takes space.
		}
	}
	return &executableCopies{dir: dir, copies: make(map[*os.File]*executableCopy)}
}

// use sets the path of a spec that has an executable. Call release when the worker has exited. then is called by
// release, or after an error.
func (e *executableCopies) use(spec *Spec, then func()) (release func(), err error) {
	f := spec.Executable
	if f == nil {
		return then, nil
	}
	if spec.Path, err = e.acquire(f); err != nil {
		then()
		return nil, fmt.Errorf("copy the executable: %w", err)
	}
	return func() { e.release(f); then() }, nil
}

func (e *executableCopies) acquire(f *os.File) (path string, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.copies[f] == nil {
		if path, err = copyExecutable(f, e.dir); err != nil {
			return "", err
		}
		e.copies[f] = &executableCopy{path: path}
	}
	e.copies[f].workers++
	return e.copies[f].path, nil
}

func (e *executableCopies) release(f *os.File) {
	e.mu.Lock()
	defer e.mu.Unlock()
	c := e.copies[f]
	if c.workers--; c.workers == 0 {
		delete(e.copies, f)
		_ = os.Remove(c.path) // The node's directory may be gone already.
	}
}

func copyExecutable(from *os.File, dir string) (string, error) {
	// A child that inherited the writable descriptor would make the file busy until its own exec.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	to, err := os.CreateTemp(dir, copyPattern)
	if err != nil {
		return "", err
	}
	_, err = io.Copy(to, io.NewSectionReader(from, 0, math.MaxInt64))
	if err := errors.Join(err, to.Chmod(0o700), to.Close()); err != nil {
		return "", errors.Join(err, os.Remove(to.Name()))
	}
	return to.Name(), nil
}
