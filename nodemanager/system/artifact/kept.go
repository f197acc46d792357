package artifact

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/mobula-dev/mobula/internal/actorfiles"
)

// A restorable actor needs its program and its snapshots after the node has restarted, when the cache is empty. The
// node keeps the program as a file in the subdirectory "programs" of its directory, and stores archives of the
// snapshots in the control plane.

// SnapshotsOf returns the names of the snapshots that a runtime environment needs, in order and without duplicates.
func SnapshotsOf(environment string) []string {
	var names []string
	for _, m := range snapshotURI.FindAllStringSubmatch(Required(environment), -1) {
		names = append(names, m[1])
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Archive returns the archive of a snapshot. It fails if the archive is larger than limit bytes.
func (c *Cache) Archive(name string, limit int64) ([]byte, error) {
	f, err := c.pack(filepath.Join(c.dir, name))
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // the file is unlinked
	archive, err := io.ReadAll(io.NewSectionReader(f, 0, limit+1))
	if int64(len(archive)) > limit {
		return nil, fmt.Errorf("it is larger than %d MiB", limit>>20)
	}
	return archive, err
}

// keptDir returns the directory of the kept programs.
func (c *Cache) keptDir() string { return filepath.Join(filepath.Dir(c.dir), actorfiles.Programs) }

// RenewKeptProgram reports whether a program is kept, and makes it count as kept now.
func (c *Cache) RenewKeptProgram(hash []byte) bool {
	now := time.Now()
	return os.Chtimes(filepath.Join(c.keptDir(), hex.EncodeToString(hash)), now, now) == nil
}

// KeepProgram writes a program to the node's directory, unless it is there already. The file survives a power cut.
func (c *Cache) KeepProgram(hash []byte, content io.Reader) error {
	if c.RenewKeptProgram(hash) {
		return nil
	}
	if err := os.MkdirAll(c.keptDir(), 0o700); err != nil {
		return err
	}
	f, err := os.CreateTemp(c.keptDir(), "new-")
	if err != nil {
		return err
	}
	_, err = io.Copy(f, content)
	if err = errors.Join(err, f.Chmod(0o700), f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	if err := os.Rename(f.Name(), filepath.Join(c.keptDir(), hex.EncodeToString(hash))); err != nil {
		return err
	}
	return errors.Join(syncDir(c.keptDir()), syncDir(filepath.Dir(c.keptDir())))
}

func syncDir(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// KeptPrograms returns the SHA-256 hashes of the kept programs, in order.
func (c *Cache) KeptPrograms() (hashes [][]byte, err error) {
	entries, err := os.ReadDir(c.keptDir())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if hash, malformed := hex.DecodeString(e.Name()); malformed == nil && len(hash) == sha256.Size {
			hashes = append(hashes, hash)
		}
	}
	return hashes, err
}

// OpenKeptProgram returns the kept program with that SHA-256 hash, or nil if there is none. The caller closes the file.
func (c *Cache) OpenKeptProgram(hash []byte) (*os.File, error) {
	if len(hash) == 0 {
		return nil, nil
	}
	f, err := os.Open(filepath.Join(c.keptDir(), hex.EncodeToString(hash)))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return f, err
}

// DropKeptPrograms removes the programs that were last kept before a time, except the needed ones, which are given as
// hexadecimal hashes.
func (c *Cache) DropKeptPrograms(needed map[string]bool, before time.Time) error {
	entries, err := os.ReadDir(c.keptDir())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if info, failed := e.Info(); failed == nil && !needed[e.Name()] && info.ModTime().Before(before) {
			err = errors.Join(err, os.Remove(filepath.Join(c.keptDir(), e.Name())))
		}
	}
	return err
}
