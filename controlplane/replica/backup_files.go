package replica

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"

	"github.com/mobula-dev/mobula/internal/backupfiles"
)

// After the snapshot, a backup has three sections for each file that the snapshot names: its path, its content, and the
// reason why it could not be read. The content counts only if that reason is empty. An empty path ends the backup.

// ActorFile is a file that a detached actor needs for its restart, and that a backup does not contain.
type ActorFile struct {
	// Path is relative to the directory of a node.
	Path string `json:"path"`
	// Actor is the actor's name. For an actor without one, it is its class.
	Actor string `json:"actor"`
	// Problem says why the server could not read the file. It is empty for a backup of version 1, which has no files.
	Problem string `json:"problem,omitempty"`
	// Durable says that the actor has a durable state.
	Durable bool `json:"durable,omitempty"`
}

func pathsOf(files []backupfiles.File) (paths []string) {
	for _, f := range files {
		paths = append(paths, f.Path)
	}
	return paths
}

// noFiles is the backupfiles.Source and the backupfiles.Hold of a server without a node.
type noFiles struct{}

func (n noFiles) Hold(context.Context) backupfiles.Hold { return n }
func (noFiles) Narrow(context.Context, []string)        {}
func (noFiles) Release()                                {}

func (noFiles) Read(context.Context, backupfiles.File, io.Writer) error {
	return errors.New("the server's node has not started yet")
}

// writeFiles writes the rest of a backup, one file at a time.
func writeFiles(ctx context.Context, w *sectionWriter, source backupfiles.Source, files []backupfiles.File) error {
	for _, f := range files {
		w.text(f.Path)
		problem := ""
		if err := source.Read(ctx, f, w); err != nil {
			problem = err.Error()
		}
		w.end()
		if w.text(problem); w.err != nil || ctx.Err() != nil {
			break
		}
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if w.text(""); w.err != nil {
		return fmt.Errorf("write backup: %w", w.err)
	}
	return nil
}

// fileKeeper stores the file with a path. It calls read once, and keeps what read has written only if that returns
// true.
type fileKeeper func(path string, read func(io.Writer) (complete bool, err error)) error

// readFiles reads and checks the rest of a backup whose snapshot names some files. It passes those with the wanted
// paths to keep, which may be nil. It returns why files are missing, by path.
func readFiles(r io.Reader, files []backupfiles.File, wanted []string, keep fileKeeper) (map[string]string, error) {
	unread, kept, problems := make(map[string][]byte), make(map[string]bool), make(map[string]string)
	for _, f := range files {
		unread[f.Path] = f.Digest
	}
	for _, path := range wanted {
		kept[path] = keep != nil
	}
	for {
		path, err := readText(r)
		digest, named := unread[path]
		switch {
		case err != nil:
			return nil, err
		case path == "" && len(unread) == 0:
			return problems, nil
		case path == "":
			return nil, fmt.Errorf("it is damaged: it lacks %d files", len(unread))
		case !named: // So a backup never chooses where a file is written.
			return nil, fmt.Errorf("it is damaged: no actor needs the file %.100q", path)
		}
		delete(unread, path)
		read := func(w io.Writer) (complete bool, err error) {
			problems[path], err = readContent(r, w, digest)
			return err == nil && problems[path] == "", err
		}
		if kept[path] {
			err = keep(path, read)
		} else {
			_, err = read(io.Discard)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
	}
}

// readContent copies the content of a file, and returns why that content does not count, if it does not.
func readContent(r io.Reader, w io.Writer, digest []byte) (problem string, err error) {
	hash := sha256.New()
	if _, err := io.Copy(io.MultiWriter(w, hash), &sectionReader{r: r}); err != nil {
		return "", err
	}
	if problem, err = readText(r); err == nil && problem == "" && !bytes.Equal(hash.Sum(nil), digest) {
		err = errors.New("it does not match its digest")
	}
	return problem, err
}
