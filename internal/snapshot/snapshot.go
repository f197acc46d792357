// Package snapshot copies a job's working directory into its node's directory. Other nodes fetch the copy from there
// (see nodemanager/system/artifact).
package snapshot

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// bytesMax limits the size of a snapshot, because another node holds its archive in memory.
const bytesMax = 512 << 20 // limits.md: workingDirectory

// Take copies a directory into a node's directory, and returns the absolute path of the copy. The copy is named after
// its content, so equal directories share it. Special files are left out, and so are entries that are named .git.
// A symbolic link to a file is copied as a file, and any other link stays a link.
func Take(source, nodeDir string) (string, error) {
	return TakeWithout(source, nodeDir, func(string) bool { return false })
}

// TakeWithout is like Take, but also leaves out the entries for which exclude returns true. exclude gets paths that are
// relative to source.
func TakeWithout(source, nodeDir string, exclude func(path string) bool) (string, error) {
	store, err := filepath.Abs(filepath.Join(nodeDir, "runtime"))
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(store, 0o700); err != nil {
		return "", err
	}
	node, err := os.Stat(nodeDir)
	if err != nil {
		return "", err
	}
	work, err := os.MkdirTemp(store, ".new-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(work) //nolint:errcheck // it exists only if it was not renamed
	digest := sha256.New()
	c := copier{from: source, to: work, node: node, exclude: exclude, digest: digest}
	if err := fs.WalkDir(os.DirFS(source), ".", c.visit); err != nil {
		return "", err
	}
	target := filepath.Join(store, hex.EncodeToString(digest.Sum(nil)[:16]))
	if err := os.Rename(work, target); err != nil {
		// The new time keeps the node from deleting an existing copy.
		if now := time.Now(); os.Chtimes(target, now, now) != nil {
			return "", err
		}
	}
	return target, nil
}

// copier copies the entries of a directory and hashes them.
type copier struct {
	from, to string
	node     fs.FileInfo // the node's directory, which is left out if the source contains it
	digest   io.Writer   // its writes never fail
	exclude  func(path string) bool
	bytes    int64
}

// visit is an fs.WalkDirFunc.
func (c *copier) visit(name string, entry fs.DirEntry, err error) error {
	if err != nil || name == "." {
		return err
	}
	from, to := filepath.Join(c.from, name), filepath.Join(c.to, name)
	info, err := os.Stat(from)
	switch excluded := entry.Name() == ".git" || c.exclude(name); {
	case entry.IsDir() && (excluded || err == nil && os.SameFile(info, c.node)):
		return fs.SkipDir
	case excluded:
		return nil
	case entry.IsDir():
		_, _ = fmt.Fprintf(c.digest, "dir %q\n", name)
		return os.Mkdir(to, 0o700)
	case err == nil && info.Mode().IsRegular():
		if c.bytes += info.Size(); c.bytes > bytesMax {
			return fmt.Errorf("it has more than %d MiB", bytesMax>>20)
		}
		mode := 0o600 | info.Mode()&0o100
		_, _ = fmt.Fprintf(c.digest, "file %q %v %d\n", name, mode, info.Size())
		return c.copyFile(from, to, mode)
	case entry.Type() == fs.ModeSymlink:
		link, err := os.Readlink(from)
		if err != nil {
			return err
		}
		_, _ = fmt.Fprintf(c.digest, "link %q %q\n", name, link)
		return os.Symlink(link, to)
	default:
		return err
	}
}

func (c *copier) copyFile(from, to string, mode fs.FileMode) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close() //nolint:errcheck // it is only read
	out, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, mode)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.MultiWriter(out, c.digest), in)
	return errors.Join(err, out.Close())
}
