package machine

import (
	"errors"
	"io/fs"
	"path"
	"slices"
	"time"
)

// limitsAge is for how long a sampling machine reuses the limits that it has read.
const limitsAge = time.Minute

// limitFiles are the files of a control group that change only when an administrator changes a limit.
var limitFiles = []string{
	"cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us", "memory.max", "memory.high", "memory.limit_in_bytes",
}

// ForSampling returns the machine for one goroutine that reads its use often. Most of the files that a reading needs
// have limits or do not exist, and the result reads those only every limitsAge.
func (m *Machine) ForSampling() *Machine {
	sampled := *m
	sampled.root = &limitCache{FS: m.root, files: make(map[string]cachedFile)}
	return &sampled
}

// limitCache is a file system that remembers the limits and the missing files.
type limitCache struct {
	fs.FS
	files   map[string]cachedFile
	cleared time.Time
}

type cachedFile struct {
	text []byte
	err  error
}

// ReadFile implements fs.ReadFileFS. The caller must not change the result.
func (c *limitCache) ReadFile(name string) ([]byte, error) {
	if time.Since(c.cleared) >= limitsAge {
		clear(c.files)
		c.cleared = time.Now()
	}
	if f, known := c.files[name]; known {
		return f.text, f.err
	}
	text, err := fs.ReadFile(c.FS, name)
	if errors.Is(err, fs.ErrNotExist) || err == nil && slices.Contains(limitFiles, path.Base(name)) {
		c.files[name] = cachedFile{text, err}
	}
	return text, err
}
