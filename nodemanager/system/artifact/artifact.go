// Package artifact copies the files that a remote job needs from the driver's node, and caches them. There are two
// kinds:
//   - A program is the executable from which a job's workers start.
//   - A snapshot is a directory or a module that a runtime environment ships to workers.
//
// Invariants:
//   - Programs and snapshots are identified by a hash of their content, so a cached one is never stale.
//   - A snapshot's directory is complete or absent. Unpacking writes nothing outside that directory.
//   - Cached programs are unlinked files, so they disappear with the process.
//   - A snapshot stays while a job has pinned it. The other snapshots are limited in number and size.
//
// Locking: all methods may be called from any goroutine, and none takes the node's lock. Those that fetch, take, open
// or sweep snapshots, or that fetch or hash programs, may block for a long time, so their callers must not hold it.
package artifact

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
)

// defaultProgramBytes is the default of Config.ProgramBytes.
const defaultProgramBytes = 1 << 30 // limits.md: unusedProgramBytes

// sizeMax is the largest program or snapshot archive that a node accepts, in bytes.
const sizeMax int64 = 2 << 30 // limits.md: programBytes

// ErrNotStored means that this node cannot keep a download. Unlike a failure of the network, that will probably happen
// again.
var ErrNotStored = errors.New("the node cannot store it")

// Peer reads bytes from another node. *transfer.Client implements it.
type Peer interface {
	// Size returns the length of the bytes under key.
	Size(ctx context.Context, key transfer.Key) (int64, error)
	// Fetch fills dst with the bytes under key. The caller does not change dst afterwards.
	Fetch(ctx context.Context, key transfer.Key, dst []byte) error
}

// Config configures a Cache.
type Config struct {
	// NodeDir is the node's directory. Snapshots are stored in its subdirectory "runtime".
	NodeDir string
	// ProgramBytes bounds the total size of the cached programs; 0 means 1 GiB. The least recently used programs are
	// evicted first.
	ProgramBytes int64
	// Archiver is needed to exchange and store snapshots.
	Archiver Archiver
	// Logger receives warnings.
	Logger *slog.Logger
}

// Cache holds a node's programs and snapshots.
type Cache struct {
	dir      string // holds the snapshots
	log      *slog.Logger
	programs programCache
	hashes   hashCache
	archiver Archiver
	archives archiveCache

	retention retention
}

// New returns a cache without programs. It uses the snapshots that the node's directory already has.
func New(cfg Config) *Cache {
	return &Cache{
		dir: filepath.Join(cfg.NodeDir, "runtime"), log: cfg.Logger, archiver: cfg.Archiver,
		programs:  programCache{capacity: cmp.Or(cfg.ProgramBytes, defaultProgramBytes)},
		retention: retention{pins: make(map[id.Job][]string), released: make(map[string]time.Time)},
	}
}

// Close drops the cached programs. Files that the cache has returned stay open.
func (c *Cache) Close() error { return c.programs.close() }

// download reads all bytes under a key into memory.
func download(ctx context.Context, from Peer, key transfer.Key) ([]byte, error) {
	size, err := from.Size(ctx, key)
	if err != nil {
		return nil, err
	}
	if size > sizeMax {
		return nil, fmt.Errorf("%w: it has %d bytes, but a node accepts at most %d", ErrNotStored, size, sizeMax)
	}
	content := make([]byte, size)
	if err := from.Fetch(ctx, key, content); err != nil {
		return nil, err
	}
	return content, nil
}
