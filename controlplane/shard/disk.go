package shard

import (
	"path/filepath"
)

const logFile = "raft.db"

// Disk opens the log files of shards that are stored in directories.
type Disk struct {
	openFile func(path string, readOnly bool) (Log, error)
}

// NewDisk returns a Disk that opens log files with open. That must be boltlog.Open, because the checks for damage read
// bbolt's format.
func NewDisk(open func(path string, readOnly bool) (Log, error)) *Disk {
	return &Disk{openFile: open}
}

func (d *Disk) openLog(dir, name string, readOnly bool) (Log, error) {
	return d.openFile(filepath.Join(dir, name), readOnly)
}
