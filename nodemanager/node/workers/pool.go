package workers

import (
	"context"
	"net"
	"os/exec"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

// Pool is the part of workerpool.Pool that the node uses. Tests replace it with a fake.
type Pool interface {
	kernel.Tools
	Start(ctx context.Context, spec workerpool.Spec) (kernel.Process, error)
	Stop(worker id.Worker, grace time.Duration, cause workerpool.Cause) error
	Kill(worker id.Worker, cause workerpool.Cause) error
	FlushOutput(worker id.Worker)
	Forget(job id.Job)
	Preload(spec workerpool.Spec)
	Lease(d time.Duration) (renew func())
	SetExitNotice(token string, servers []string)
	Output(ctx context.Context, path string, args ...string) ([]byte, error)
	Close() error
}

// processPool adapts a workerpool.Pool to Pool.
type processPool struct{ *workerpool.Pool }

// Start implements Pool.
func (p processPool) Start(ctx context.Context, spec workerpool.Spec) (kernel.Process, error) {
	pr, err := p.Pool.Start(ctx, spec)
	if err != nil {
		return nil, err // A nil *Process in an interface would not be nil.
	}
	return poolProcess{pr}, nil
}

// poolProcess adapts a workerpool.Process to kernel.Process.
type poolProcess struct{ *workerpool.Process }

// Conn implements kernel.Process.
func (p poolProcess) Conn() net.Conn { return p.Process.Conn() }

func (wt *Table) openPool(output *Output, notify func(kernel.Process, *workerpool.ExitReason)) (Pool, error) {
	inherit := workerpool.DefaultInheritEnv()
	if wt.Config.MinimalWorkerEnv {
		inherit = workerpool.MinimalInheritEnv()
	}
	p, err := workerpool.Open(workerpool.Config{
		Notify:          func(e workerpool.Event) { notify(poolProcess{e.Process}, e.Exit) },
		Log:             output.onLine,
		Logs:            wt.Config.Logs,
		Logger:          wt.Config.Logger,
		OwnProcess:      wt.Config.OwnProcess,
		Groups:          wt.Config.Groups,
		InheritEnv:      inherit,
		StartBackoffMax: startBackoffMax,
		ProcessesMax:    wt.Config.ProcessesMax(),
		Dir:             wt.NodeDir(),
	})
	if err != nil {
		return nil, err
	}
	return processPool{p}, nil
}

// UsePool sets the pool that starts the processes. It is called once, before the first session opens.
func (wt *Table) UsePool(pool Pool) { wt.pool = pool }

// StartTool starts a child process that is not a worker.
func (wt *Table) StartTool(cmd *exec.Cmd) (wait func() error, err error) {
	return wt.pool.StartTool(cmd)
}

// Lease returns a function that makes the workers' lease expire d after this call.
func (wt *Table) Lease(d time.Duration) (renew func()) { return wt.pool.Lease(d) }

// SetExitNotice is workerpool.Pool.SetExitNotice.
func (wt *Table) SetExitNotice(token string, servers []string) {
	wt.pool.SetExitNotice(token, servers)
}

// flushOutput returns when all output that a worker has written so far has been read.
func (wt *Table) flushOutput(wid id.Worker) { wt.pool.FlushOutput(wid) }

// ClosePool stops all processes and waits for them.
func (wt *Table) ClosePool() error { return wt.pool.Close() }
