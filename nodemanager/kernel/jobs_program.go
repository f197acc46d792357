package kernel

import (
	"crypto/sha256"
	"errors"
	"io"
	"os"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/artifact"
	"github.com/mobula-dev/mobula/nodemanager/transfer"
)

// ExecutableSource opens a program of a job for a transfer. The zero key stands for the driver's program. The caller
// must not hold the lock.
func (jt *JobTable) ExecutableSource(jid id.Job, key artifact.ProgramKey) (transfer.Source, error) {
	jt.Loop.Lock()
	j := jt.byID[jid]
	var f *os.File
	var err error
	switch {
	case j == nil:
		err = transfer.ErrGone
	case j.Code.Shipped.Offered[key] != "":
		f, err = os.Open(j.Code.Shipped.Offered[key])
	case key != artifact.ProgramKey{}:
		err = transfer.ErrGone
	case j.Code.Executable != nil:
		f, err = wire.Dup(j.Code.Executable)
	case j.Code.Path != "":
		f, err = os.Open(j.Code.Path)
	default:
		err = transfer.ErrGone
	}
	jt.Loop.Unlock()
	if err != nil {
		return transfer.Source{}, err
	}
	info, err := f.Stat()
	if err != nil {
		return transfer.Source{}, errors.Join(err, f.Close())
	}
	return transfer.Source{File: f, Size: info.Size(), Close: func() { _ = f.Close() }}, nil // The file was only read.
}

// hashProgram returns the hash by which peers look for a job's program in their caches. If it returns nil, they fetch
// the program. The caller must not hold the lock.
func (jt *JobTable) hashProgram(jid id.Job) []byte {
	src, err := jt.ExecutableSource(jid, artifact.ProgramKey{})
	if err != nil {
		return nil // The job has ended, or the peer gets the error when it fetches the program.
	}
	defer src.Close()
	h := sha256.New()
	if _, err := io.Copy(h, io.NewSectionReader(src.File, src.Offset, src.Size)); err != nil {
		return nil
	}
	return h.Sum(nil)
}
