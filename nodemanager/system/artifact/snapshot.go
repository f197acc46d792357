package artifact

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mobula-dev/mobula/internal/snapshot"
	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
)

// A Python or TypeScript driver creates snapshots in the directory of its node. Another node that runs tasks of the
// job fetches the snapshots that it lacks before it starts the first worker that needs them.

// snapshotURI matches a snapshot's URI in a runtime environment. The path before the snapshot's name differs from node
// to node.
var snapshotURI = regexp.MustCompile(`"file://[^"]*/runtime/([0-9a-f]{32})((?:/[^"]*)?)"`)

// downloads matches the field in which a Python client lists its copies of downloaded archives.
var downloads = regexp.MustCompile(`"_fetched": ?\{[^}]*\}`)

// Required returns a text with only those snapshots of a runtime environment that its workers cannot do without. If a
// node lacks the copy of a downloaded archive, its worker downloads the archive again.
func Required(environment string) string { return downloads.ReplaceAllString(environment, "") }

// IsSnapshot reports whether a URI names a whole snapshot. The content of a snapshot never changes.
func IsSnapshot(uri string) bool {
	m := snapshotURI.FindStringSubmatch(`"` + uri + `"`)
	return len(m) == 3 && m[2] == ""
}

// Localize rewrites the snapshot URIs in a runtime environment so that they point into this node's directory. The
// snapshots need not exist yet.
func (c *Cache) Localize(environment string) string {
	return snapshotURI.ReplaceAllString(environment, `"file://`+c.dir+`/$1$2"`)
}

// Environment returns a text that names the snapshot in dir, as a runtime environment would.
func Environment(dir string) string { return `"file://` + dir + `"` }

// SnapshotPath returns the directory that the snapshot with a name has on this node. The snapshot need not exist yet.
func (c *Cache) SnapshotPath(name string) (string, error) {
	if !snapshotNamePattern.MatchString(name) {
		return "", fmt.Errorf("%q is not the name of a snapshot", name)
	}
	return filepath.Join(c.dir, name), nil
}

// TakeSnapshot copies a directory of this machine among the snapshots, and returns the path of the copy. The user has
// not asked for this copy, so it avoids the places where credentials are kept: it leaves out hidden entries, and
// refuses the home directory.
func (c *Cache) TakeSnapshot(dir string) (string, error) {
	if holdsHome(dir) {
		return "", fmt.Errorf(
			"%s is or contains the home directory, which is never copied: move the program into a directory "+
				"of its own", dir,
		)
	}
	return snapshot.TakeWithout(dir, filepath.Dir(c.dir), isHidden)
}

// isHidden reports whether the name of an entry starts with a dot. The entries of node_modules do not count, because
// pnpm keeps packages in .pnpm.
func isHidden(entry string) bool {
	return strings.HasPrefix(path.Base(entry), ".") && !slices.Contains(strings.Split(entry, "/"), "node_modules")
}

// holdsHome reports whether a directory is the user's home directory or one above it.
func holdsHome(dir string) bool {
	info, err := os.Stat(dir)
	if err != nil {
		return false // The copy reports the error.
	}
	home, _ := os.UserHomeDir() // Without a home directory, only the root is refused.
	for above := filepath.Clean("/" + home); ; above = filepath.Dir(above) {
		if other, err := os.Stat(above); err == nil && os.SameFile(info, other) {
			return true
		}
		if above == "/" {
			return false
		}
	}
}

// MissingSnapshots returns the names of the snapshots that a runtime environment needs and this node lacks.
func (c *Cache) MissingSnapshots(environment string) []string {
	var missing []string
	for _, m := range snapshotURI.FindAllStringSubmatch(environment, -1) {
		if _, err := os.Stat(filepath.Join(c.dir, m[1])); err != nil {
			missing = append(missing, m[1])
		}
	}
	return missing
}

// FetchSnapshots copies the missing snapshots of a runtime environment from the driver's node.
func (c *Cache) FetchSnapshots(ctx context.Context, from Peer, environment string) error {
	for _, name := range c.MissingSnapshots(environment) {
		key := transfer.Key{Kind: transfer.KindSnapshot}
		if _, err := hex.Decode(key.ID[:], []byte(name)); err != nil {
			return err
		}
		archive, err := download(ctx, from, key)
		if err != nil {
			return fmt.Errorf("copy %s from the driver's node: %w", name, err)
		}
		if err := c.Unarchive(name, archive); err != nil {
			return fmt.Errorf("unpack %s: %w", name, err)
		}
	}
	return nil
}

// Unarchive creates a snapshot from an archive, atomically. Concurrent calls for the same snapshot all succeed.
func (c *Cache) Unarchive(name string, archive []byte) error {
	if c.archiver == nil {
		return errNoArchiver
	}
	if err := os.MkdirAll(c.dir, 0o700); err != nil {
		return err
	}
	work, err := os.MkdirTemp(c.dir, ".new-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work) //nolint:errcheck // it exists only if it was not renamed
	if err := c.archiver.Unpack(work, bytes.NewReader(archive)); err != nil {
		return err
	}
	target := filepath.Join(c.dir, name)
	if err := os.Rename(work, target); err != nil {
		if _, statErr := os.Stat(target); statErr != nil {
			return err
		}
	}
	return nil
}

// archiveCache holds the tar archives of snapshots that other nodes fetch. It keeps each for a while, because nodes
// read an archive in parts.
type archiveCache struct {
	mu    sync.Mutex // guards files
	files map[transfer.Key]*os.File
}

// archiveLifetime is how long an archive stays cached after it was created.
const archiveLifetime = time.Minute

// OpenSnapshot returns the archive of a snapshot that another node fetches. The error wraps transfer.ErrGone if the
// snapshot cannot be archived.
func (c *Cache) OpenSnapshot(key transfer.Key) (transfer.Source, error) {
	a := &c.archives
	a.mu.Lock()
	defer a.mu.Unlock()
	f := a.files[key]
	if f == nil {
		var err error
		if f, err = c.pack(filepath.Join(c.dir, hex.EncodeToString(key.ID[:16]))); err != nil {
			return transfer.Source{}, errors.Join(transfer.ErrGone, err)
		}
		if a.files == nil {
			a.files = make(map[transfer.Key]*os.File)
		}
		a.files[key] = f
		time.AfterFunc(archiveLifetime, func() {
			a.mu.Lock()
			defer a.mu.Unlock()
			delete(a.files, key) // the file stays open while a reader refers to it
		})
	}
	info, err := f.Stat()
	if err != nil {
		return transfer.Source{}, err
	}
	return transfer.Source{File: f, Size: info.Size(), Close: func() {}}, nil
}

// pack writes a directory to an unlinked tar file. The garbage collector closes the file when nothing refers to it.
func (c *Cache) pack(dir string) (*os.File, error) {
	if c.archiver == nil {
		return nil, errNoArchiver
	}
	f, err := os.CreateTemp(filepath.Dir(dir), ".archive-")
	if err != nil {
		return nil, err
	}
	err = errors.Join(c.archiver.Pack(f, dir), os.Remove(f.Name()))
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
