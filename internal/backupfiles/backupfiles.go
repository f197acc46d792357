// Package backupfiles is the contract by which the control plane gets the files of actors from the node manager, for a
// backup.
package backupfiles

import (
	"context"
	"io"
)

// File is what the records say about a file.
type File struct {
	// Path is relative to the directory of a node.
	Path string
	// Digest is the SHA-256 of the content. It is empty for a state that no node has written.
	Digest []byte
	// Size and Places are those of a CheckpointState. A program has neither.
	Size   uint64
	Places [][]byte
}

// Source gives a backup the files of a cluster. Its methods may be called from any goroutine.
type Source interface {
	// Hold keeps the nodes from deleting any file, as far as that is possible. The caller must release the hold.
	Hold(ctx context.Context) Hold
	// Read writes the content of a file. If it fails, it may have written a part.
	Read(ctx context.Context, f File, w io.Writer) error
}

// Hold keeps files from being deleted, for a limited time. It is used by one goroutine.
type Hold interface {
	// Narrow ends the hold on all files but some.
	Narrow(ctx context.Context, paths []string)
	// Release ends the hold.
	Release()
}
