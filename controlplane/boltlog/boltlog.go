// Package boltlog stores a Raft log in a bbolt file. It is separate from package shard so that a program whose node
// keeps its control plane in memory does not link bbolt.
package boltlog

import (
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
)

// Log holds the entries, the term and the vote of a Raft server. It is the same type as shard.Log.
type Log = interface {
	raft.LogStore
	raft.StableStore
	io.Closer
}

// Open opens the log at path. Unless readOnly is set, it creates a missing file.
func Open(path string, readOnly bool) (Log, error) {
	s, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: &bbolt.Options{
		Timeout: time.Second,
		// The list of free pages is rebuilt at open. Writing it with each commit would make appends slow after a burst.
		NoFreelistSync: true,
		FreelistType:   bbolt.FreelistMapType,
		// A large initial mapping avoids remapping, and takes no memory.
		InitialMmapSize: 64 << 20,
		ReadOnly:        readOnly,
	}})
	if err != nil {
		return nil, fmt.Errorf("open log %s: %w", path, err)
	}
	return s, nil
}
