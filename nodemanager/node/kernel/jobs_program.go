package kernel

import (
	"errors"
	"os"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/system/artifact"
	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
)

// ExecutableSource opens a program of a job for a transfer. The zero key stands for the driver's program. The caller
// must not hold the lock.
func (jt *JobTable) ExecutableSource(jid id.Job, key artifact.ProgramKey) (transfer.Source, error) {
	f, err := jt.openProgram(jid, key)
	if err != nil {
		return transfer.Source{}, err
	}
	info, err := f.Stat()
	if err != nil {
		return transfer.Source{}, errors.Join(err, f.Close())
	}
	return transfer.Source{File: f, Size: info.Size(), Close: func() { _ = f.Close() }}, nil // The file was only read.
}

// openProgram returns the file of ExecutableSource, which the caller closes.
func (jt *JobTable) openProgram(jid id.Job, key artifact.ProgramKey) (*os.File, error) {
	jt.Loop.Lock()
	defer jt.Loop.Unlock()
	switch j := jt.byID[jid]; {
	case j == nil:
		return nil, transfer.ErrGone
	case j.Code.Shipped.Offered[key] != "":
		return os.Open(j.Code.Shipped.Offered[key])
	case key != artifact.ProgramKey{}:
		return nil, transfer.ErrGone
	case j.Code.Executable != nil:
		return wire.Dup(j.Code.Executable)
	case j.Code.Path != "":
		return os.Open(j.Code.Path)
	default:
		return nil, transfer.ErrGone
	}
}

// hashProgram returns the hash by which peers look for a job's program in their caches. If it returns nil, they fetch
// the program. The caller must not hold the lock.
func (jt *JobTable) hashProgram(jid id.Job) []byte {
	f, err := jt.openProgram(jid, artifact.ProgramKey{})
	if err != nil {
		return nil // The job has ended, or the peer gets the error when it fetches the program.
	}
	defer f.Close() //nolint:errcheck // the file was only read
	hash, err := jt.artifacts.HashOpenProgram(f)
	if err != nil {
		return nil
	}
	return hash
}
