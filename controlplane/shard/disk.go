package shard

import (
	"path/filepath"

	"github.com/hashicorp/raft"
)

const logFile = "raft.db"

// Disk is the code that stores shards in directories. Open reaches that code only through Config.Disk, so the linker leaves it out of
// programs that never call NewDisk.
type Disk struct {
	openFile func(path string, readOnly bool) (Log, error)
	openDir  func(*Shard, *raft.Config) (Log, raft.SnapshotStore, error)
}

// NewDisk returns a Disk that opens log files with open. That must be boltlog.Open, because the checks for damage read bbolt's format.
func NewDisk(open func(path string, readOnly bool) (Log, error)) *Disk {
	return &Disk{openFile: open, openDir: (*Shard).openDir}
}

func (d *Disk) openLog(dir, name string, readOnly bool) (Log, error) {
	return d.openFile(filepath.Join(dir, name), readOnly)
}
