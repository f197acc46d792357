package checkpointfiles

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
)

const (
	// partialPrefix begins the name of a file that is being written.
	partialPrefix = "new-"
	// partialAge is the age at which such a file is taken to be left by a crash.
	partialAge = time.Hour
)

// directory is the kernel.CheckpointDisk of a real node. It is created when it is first needed.
type directory string

// Write implements kernel.CheckpointDisk.
func (d directory) Write(name string, content io.Reader) error {
	if err := os.Mkdir(string(d), 0o700); err == nil {
		if err := syncDir(filepath.Dir(string(d))); err != nil {
			return err
		}
	} else if !errors.Is(err, fs.ErrExist) {
		return err
	}
	f, err := os.CreateTemp(string(d), partialPrefix)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, content)
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), filepath.Join(string(d), name))
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return syncDir(string(d))
}

func syncDir(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// Open implements kernel.CheckpointDisk.
func (d directory) Open(name string) (transfer.Source, error) {
	f, err := os.Open(filepath.Join(string(d), name))
	if err != nil {
		return transfer.Source{}, err
	}
	return sourceOf(f)
}

// sourceOf returns a source that closes the file.
func sourceOf(f *os.File) (transfer.Source, error) {
	info, err := f.Stat()
	if err != nil {
		return transfer.Source{}, errors.Join(err, f.Close())
	}
	return transfer.Source{File: f, Size: info.Size(), Close: func() { _ = f.Close() }}, nil // The file is only read.
}

// Remove implements kernel.CheckpointDisk.
func (d directory) Remove(name string) error { return os.Remove(filepath.Join(string(d), name)) }

// List implements kernel.CheckpointDisk. It also deletes what a crash has left.
func (d directory) List() (names []string, err error) {
	entries, err := os.ReadDir(string(d))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), partialPrefix) {
			names = append(names, e.Name())
		} else if info, err := e.Info(); err == nil && time.Since(info.ModTime()) > partialAge {
			_ = d.Remove(e.Name()) // The next listing tries again.
		}
	}
	return names, err
}
