package service

import (
	"context"
	"net"
	"os/exec"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/takeover"
	"github.com/mobula-dev/mobula/nodemanager/workerpool"
)

// process is a worker process: a poolProcess, or a fake in tests.
type process interface {
	Worker() id.Worker
	PID() int
	Secret() takeover.Secret
	Conn() net.Conn
	Served()
	Orphaned() bool
	Signal()
}

// Tools starts child processes that are not workers.
type Tools interface {
	// StartTool is workerpool.Pool.StartTool.
	StartTool(cmd *exec.Cmd) (wait func() error, err error)
}

// processes is the part of workerpool.Pool that the node uses. Tests replace it with a fake.
type processes interface {
	Tools
	Start(ctx context.Context, spec workerpool.Spec) (process, error)
	Stop(worker id.Worker, grace time.Duration, cause workerpool.Cause) error
	Kill(worker id.Worker, cause workerpool.Cause) error
	FlushOutput(worker id.Worker)
	Forget(job id.Job)
	Preload(spec workerpool.Spec)
	Lease(d time.Duration) (renew func())
	// SetExitNotice is workerpool.Pool.SetExitNotice.
	SetExitNotice(token string, servers []string)
	Output(ctx context.Context, path string, args ...string) ([]byte, error)
	Close() error
}

// pool adapts a workerpool.Pool to processes.
type pool struct{ *workerpool.Pool }

// Start implements processes.
func (p pool) Start(ctx context.Context, spec workerpool.Spec) (process, error) {
	pr, err := p.Pool.Start(ctx, spec)
	if err != nil {
		return nil, err // A nil *Process in an interface would not be nil.
	}
	return poolProcess{pr}, nil
}

// poolProcess adapts a workerpool.Process to process.
type poolProcess struct{ *workerpool.Process }

// Conn implements process.
func (p poolProcess) Conn() net.Conn { return p.Process.Conn() }
