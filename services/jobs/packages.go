package jobs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/mobula-dev/mobula/services/jobs/internal/archive"
)

const (
	// packageLifetime is how long a package is kept after it was last uploaded, asked for or submitted.
	packageLifetime = 10 * time.Minute
	// packagesBytesMax and packagesMax limit the packages that have not expired. Further uploads are refused.
	packagesBytesMax = 4 << 30 // limits.md: recentPackageBytes
	packagesMax      = 4096    // limits.md: recentPackages
	// uploadsMax limits the uploads in progress. Further uploads wait.
	uploadsMax = 16
	// uploadPrefix begins the name of a file that is being uploaded. No package's name begins with it.
	uploadPrefix = ".upload-"
)

var (
	errBadPackage   = errors.New("the package is refused")
	errPackagesFull = fmt.Errorf("this node has %d packages or %d GiB of them: try again in %v", packagesMax,
		packagesBytesMax>>30, packageLifetime)
)

// packageStore keeps uploaded packages as files. A file's modification time is when the package was last wanted. Names
// must have passed submission.CheckPackageName.
type packageStore struct {
	dir     string
	uploads chan struct{} // has an element for each upload in progress
	mu      sync.Mutex    // keeps a package from expiring while it is renewed or replaced
}

func newPackageStore(dir string) *packageStore {
	return &packageStore{dir: dir, uploads: make(chan struct{}, uploadsMax)}
}

// renew reports whether a package exists, and keeps it for packageLifetime from now.
func (p *packageStore) renew(name string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	return os.Chtimes(filepath.Join(p.dir, name), now, now) == nil
}

// open renews and opens a package.
func (p *packageStore) open(name string) (*os.File, error) {
	p.renew(name)
	f, err := os.Open(filepath.Join(p.dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("the package %s is missing: upload it to this node at most %v before the submission",
			name, packageLifetime)
	}
	return f, err
}

// put stores a package. It appears complete and checked, or not at all.
func (p *packageStore) put(name string, content io.Reader) error {
	if err := os.MkdirAll(p.dir, 0o700); err != nil {
		return err
	}
	if err := p.makeRoom(); err != nil {
		return err
	}
	f, err := os.CreateTemp(p.dir, uploadPrefix)
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) //nolint:errcheck // it exists only if it was not renamed
	_, err = io.Copy(f, content)
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := archive.Check(f.Name()); err != nil {
		return fmt.Errorf("%w: %w", errBadPackage, err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return os.Rename(f.Name(), filepath.Join(p.dir, name))
}

// makeRoom deletes the expired packages, and returns errPackagesFull if the others are at a limit.
func (p *packageStore) makeRoom() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	entries, err := os.ReadDir(p.dir)
	if err != nil {
		return err
	}
	count, size := 0, int64(0)
	for _, e := range entries {
		info, err := e.Info()
		if err != nil || strings.HasPrefix(e.Name(), uploadPrefix) {
			continue
		}
		if time.Since(info.ModTime()) <= packageLifetime || os.Remove(filepath.Join(p.dir, e.Name())) != nil {
			count, size = count+1, size+info.Size()
		}
	}
	if count >= packagesMax || size >= packagesBytesMax {
		return errPackagesFull
	}
	return nil
}
