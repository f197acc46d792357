// Package memdisk keeps the checkpoint files of a node in memory, for tests that have no disk.
package memdisk

import (
	"bytes"
	"io"
	"io/fs"
	"maps"
	"slices"
	"sync"

	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
)

// Disk is a kernel.CheckpointDisk. The zero value is empty.
type Disk struct {
	mu    sync.Mutex
	files map[string][]byte // guarded by mu
}

// Write replaces a file.
func (d *Disk) Write(name string, content io.Reader) error {
	data, err := io.ReadAll(content)
	if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.files == nil {
		d.files = make(map[string][]byte)
	}
	d.files[name] = data
	return nil
}

// Open returns the bytes of a file.
func (d *Disk) Open(name string) (transfer.Source, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	data, ok := d.files[name]
	if !ok {
		return transfer.Source{}, fs.ErrNotExist
	}
	return transfer.Source{File: bytes.NewReader(data), Size: int64(len(data)), Close: func() {}}, nil
}

// Remove deletes a file.
func (d *Disk) Remove(name string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.files, name)
	return nil
}

// List returns the names of the files in order.
func (d *Disk) List() ([]string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Sorted(maps.Keys(d.files)), nil
}
