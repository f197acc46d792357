// Package archive checks and unpacks the zip files that clients upload.
//
// Invariant: unpacking creates only regular files and directories, only below its target, and within the limits of this
// package.
package archive

import (
	"archive/zip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
)

const (
	// BytesMax limits the unpacked size of an archive. It is also the limit of a snapshot, as which the archive reaches
	// other nodes.
	BytesMax = 512 << 20 // limits.md: packageUnpacked
	// EntriesMax limits the files and directories of an archive.
	EntriesMax = 100_000 // limits.md: packageEntries
	// indexBytesMax limits an archive's central directory, which is read into memory before its entries can be counted.
	indexBytesMax = 32 << 20
)

// Check says why an archive cannot be unpacked. It reads only the list of entries.
func Check(file string) error {
	return withEntries(file, func([]*zip.File) error { return nil })
}

// Unpack unpacks an archive into a new directory. After an error, the caller removes the directory.
func Unpack(file, target string) error {
	return withEntries(file, func(entries []*zip.File) error {
		if err := os.MkdirAll(target, 0o700); err != nil {
			return err
		}
		root, err := os.OpenRoot(target)
		if err != nil {
			return err
		}
		defer root.Close() //nolint:errcheck // a directory has nothing to flush
		for _, e := range entries {
			if err := extract(root, e); err != nil {
				return fmt.Errorf("unpack %.200q: %w", e.Name, err)
			}
		}
		return nil
	})
}

// withEntries calls use with the entries of an archive that has passed the checks.
func withEntries(file string, use func([]*zip.File) error) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // it is only read
	info, err := f.Stat()
	if err != nil {
		return err
	}
	source := &budgetReader{from: f, left: indexBytesMax}
	r, err := zip.NewReader(source, info.Size())
	if err != nil && !errors.Is(err, zip.ErrInsecurePath) { // check names the entry.
		return fmt.Errorf("it cannot be read as a zip file: %w", err)
	}
	if err := check(r.File); err != nil {
		return err
	}
	source.unlimited = true
	return use(r.File)
}

func check(entries []*zip.File) error {
	if len(entries) > EntriesMax {
		return fmt.Errorf("it has %d entries, and may have %d", len(entries), EntriesMax)
	}
	left := uint64(BytesMax)
	for _, e := range entries {
		switch {
		case !filepath.IsLocal(e.Name):
			return fmt.Errorf("its entry %.200q points outside its folder", e.Name)
		case e.Mode().Type()&^fs.ModeDir != 0:
			return fmt.Errorf("its entry %.200q is a link or a special file: put the file itself into the archive",
				e.Name)
		case e.UncompressedSize64 > left:
			return fmt.Errorf("it expands to more than %d MiB", BytesMax>>20)
		}
		left -= e.UncompressedSize64
	}
	return nil
}

func extract(root *os.Root, e *zip.File) error {
	if e.Mode().IsDir() {
		return root.MkdirAll(path.Clean(e.Name), 0o700)
	}
	if err := root.MkdirAll(path.Dir(e.Name), 0o700); err != nil {
		return err
	}
	in, err := e.Open()
	if err != nil {
		return err
	}
	defer in.Close() //nolint:errcheck // it is only read
	out, err := root.OpenFile(e.Name, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600|e.Mode()&0o100)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in) //nolint:gosec // package zip fails when an entry exceeds the size that check has seen
	return errors.Join(err, out.Close())
}

// budgetReader fails once it has read a number of bytes.
type budgetReader struct {
	from      io.ReaderAt
	left      int
	unlimited bool
}

// ReadAt implements io.ReaderAt.
func (r *budgetReader) ReadAt(p []byte, offset int64) (int, error) {
	if r.left -= len(p); r.left < 0 && !r.unlimited {
		return 0, fmt.Errorf("its list of entries is larger than %d MiB", indexBytesMax>>20)
	}
	return r.from.ReadAt(p, offset)
}
