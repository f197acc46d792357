// Package files packs a snapshot on a driver's machine, and unpacks it on a node. An archive is a tar file that is
// compressed with gzip.
//
// Invariant: unpacking writes only below its target, and within the limits of this package.
package files

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
)

const (
	// BytesMax limits the files of a snapshot. Other nodes fetch no larger snapshot.
	BytesMax = 512 << 20 // limits.md: uploadBytes
	// entriesMax limits the files and directories of a snapshot.
	entriesMax = 100_000 // limits.md: uploadFiles
)

// PackDir writes the archive of a directory.
func PackDir(w io.Writer, dir string) error {
	return pack(w, func(t *tar.Writer) error { return t.AddFS(os.DirFS(dir)) })
}

// PackProgram writes an archive with one executable file.
func PackProgram(w io.Writer, name string, content *io.SectionReader) error {
	return pack(w, func(t *tar.Writer) error {
		if err := t.WriteHeader(&tar.Header{Name: name, Mode: 0o700, Size: content.Size()}); err != nil {
			return err
		}
		_, err := io.Copy(t, content)
		return err
	})
}

func pack(w io.Writer, fill func(*tar.Writer) error) error {
	compressed, err := gzip.NewWriterLevel(w, gzip.BestSpeed)
	if err != nil {
		return err
	}
	t := tar.NewWriter(compressed)
	if err := fill(t); err != nil {
		return err
	}
	if err := t.Close(); err != nil {
		return err
	}
	return compressed.Close()
}

// Unpack creates a directory from an archive. The directory appears complete or not at all. If it exists already, it
// stays as it is.
func Unpack(r io.Reader, target string) error {
	parent := filepath.Dir(target)
	if err := os.MkdirAll(parent, 0o700); err != nil {
		return err
	}
	work, err := os.MkdirTemp(parent, ".new-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work) //nolint:errcheck // It exists only if it was not renamed.
	root, err := os.OpenRoot(work)
	if err != nil {
		return err
	}
	if err := errors.Join(extractAll(root, r), root.Close()); err != nil {
		return err
	}
	if err := os.Rename(work, target); err != nil {
		if _, statErr := os.Stat(target); statErr != nil {
			return err
		}
	}
	return nil
}

func extractAll(root *os.Root, r io.Reader) error {
	plain, err := gzip.NewReader(r)
	if err != nil {
		return err
	}
	archive, left := tar.NewReader(plain), int64(BytesMax)
	for count := 0; ; count++ {
		h, err := archive.Next()
		switch {
		case errors.Is(err, io.EOF):
			// The end of the gzip stream has the checksum. Without it, an archive that was cut between two files would
			// look complete.
			if _, err = io.ReadFull(plain, make([]byte, 1)); errors.Is(err, io.EOF) {
				return nil
			}
			return errors.Join(errors.New("the archive does not end properly"), err)
		case err != nil:
			return err
		case count == entriesMax:
			return fmt.Errorf("it has more than %d files and directories", entriesMax)
		case h.Size < 0 || h.Size > left:
			return fmt.Errorf("it has more than %d MiB", BytesMax>>20)
		}
		left -= h.Size
		if err := extract(root, h, archive); err != nil {
			return fmt.Errorf("unpack %.200q: %w", h.Name, err)
		}
	}
}

func extract(root *os.Root, h *tar.Header, content io.Reader) error {
	switch h.Typeflag {
	case tar.TypeDir:
		return root.Mkdir(path.Clean(h.Name), 0o700)
	case tar.TypeSymlink:
		return root.Symlink(h.Linkname, h.Name)
	case tar.TypeReg:
		f, err := root.OpenFile(h.Name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600|os.FileMode(h.Mode&0o100))
		if err != nil {
			return err
		}
		_, err = io.Copy(f, content)
		return errors.Join(err, f.Close())
	default:
		return errors.New("it is a special file")
	}
}
