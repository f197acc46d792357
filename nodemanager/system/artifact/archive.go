package artifact

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
)

var errNoArchiver = errors.New("a node that is embedded in a program exchanges no snapshots")

// Archiver turns a snapshot into bytes and back. Tar is the only implementation; the interface keeps it out of programs
// that only embed a node.
type Archiver interface {
	// Pack writes the archive of a directory.
	Pack(w io.Writer, dir string) error
	// Unpack extracts an archive into a directory. It fails if an entry points outside the directory.
	Unpack(dir string, r io.Reader) error
}

// Tar is the format in which nodes exchange and store snapshots.
type Tar struct{}

// Pack implements Archiver.
func (Tar) Pack(w io.Writer, dir string) error {
	archive := tar.NewWriter(w)
	return errors.Join(archive.AddFS(os.DirFS(dir)), archive.Close())
}

// Unpack implements Archiver.
func (Tar) Unpack(dir string, r io.Reader) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	return errors.Join(unpack(root, tar.NewReader(r)), root.Close())
}

func unpack(root *os.Root, archive *tar.Reader) error {
	for {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		switch h.Typeflag {
		case tar.TypeDir:
			err = root.MkdirAll(h.Name, 0o700)
		case tar.TypeSymlink:
			err = root.Symlink(h.Linkname, h.Name)
		case tar.TypeReg:
			err = writeFile(root, h, archive)
		default:
			err = fmt.Errorf("%s is neither a file nor a directory", h.Name)
		}
		if err != nil {
			return err
		}
	}
}

func writeFile(root *os.Root, h *tar.Header, content io.Reader) error {
	if err := root.MkdirAll(path.Dir(h.Name), 0o700); err != nil {
		return err
	}
	f, err := root.OpenFile(h.Name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, fs.FileMode(h.Mode).Perm()|0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, content)
	return errors.Join(err, f.Close())
}
