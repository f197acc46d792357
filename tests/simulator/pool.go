package simulator

import (
	"context"
	"errors"
	"net"
	"os/exec"
	"slices"
	"syscall"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/takeover"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

// workerStartMax is the longest time that a worker takes to start, and workerKillMax the longest time that it takes to
// die.
const workerStartMax, workerKillMax = 30 * time.Millisecond, 2 * time.Millisecond

// pool starts the workers of a node, and kills them when their lease expires, as a guard does. It implements
// workers.Pool.
type pool struct {
	node    *node
	notify  func(kernel.Process, *workerpool.ExitReason)
	workers []*child
	guard   *time.Timer
	closed  bool
}

// child is a worker, as its node sees it. It implements kernel.Process.
type child struct {
	process *process
	id      id.Worker
	pid     int
	secret  takeover.Secret
	cause   workerpool.Cause // why the node has stopped it
}

func (c *child) Worker() id.Worker       { return c.id }
func (c *child) PID() int                { return c.pid }
func (c *child) Secret() takeover.Secret { return c.secret }
func (c *child) Conn() net.Conn          { return c.process.nodeEnd }
func (*child) Served()                   {}
func (*child) Orphaned() bool            { return false }
func (*child) Signal()                   {}

func (p *pool) open(notify func(kernel.Process, *workerpool.ExitReason)) workers.Pool {
	p.notify = notify
	return p
}

func (p *pool) Start(_ context.Context, spec workerpool.Spec) (kernel.Process, error) {
	w := p.node.machine.world
	if p.closed || p.node.exited != 0 {
		return nil, workerpool.ErrClosed
	}
	// No real process has such an id.
	c := &child{
		process: w.newProcess(p.node, ""),
		id:      spec.Worker,
		pid:     1<<23 + len(w.history.processes),
		secret:  takeover.NewSecret(),
	}
	p.workers = append(p.workers, c)
	c.process.worker = newWorker(c.process, spec.Isolated)
	go p.supervise(c, spec)
	return c, nil
}

// supervise reports that a worker is ready, and later that it has exited.
func (p *pool) supervise(c *child, spec workerpool.Spec) {
	pr, reason := c.process,
		&workerpool.ExitReason{Kind: workerpool.Signaled, Signal: syscall.SIGKILL, Code: -1, Started: time.Now()}
	time.Sleep(time.Duration(pr.rand.Int64N(int64(workerStartMax))))
	if pr.exited == 0 {
		p.begin(c, spec, reason)
	}
	for pr.exited == 0 {
		pr.gone.Wait()
	}
	time.Sleep(time.Duration(pr.rand.Int64N(int64(workerKillMax))))
	if reason.Ended = time.Now(); c.cause != "" {
		reason.Kind, reason.Cause = workerpool.Killed, c.cause
	} else if pr.end == byNode {
		reason.Kind, reason.Signal, reason.Code = workerpool.Clean, 0, 0
	}
	p.notify(c, reason)
}

// begin lets a process open its session. If the process exits instead, begin enters that into reason.
func (p *pool) begin(c *child, spec workerpool.Spec, reason *workerpool.ExitReason) {
	code, exits := exitAtStart(c.process.world.history, p.node.machine, spec)
	if !exits {
		c.process.hello(&mobulav1.Hello{
			Role: mobulav1.Role_ROLE_WORKER, Secret: c.secret[:], WorkerId: c.id[:], Language: languageOf(spec),
		})
		p.notify(c, nil)
		return
	}
	if reason.Kind, reason.Signal, reason.Code = workerpool.Clean, 0, code; code != 0 {
		reason.Kind = workerpool.UserExit
	}
	c.process.exit(returned)
}

func (p *pool) Stop(worker id.Worker, grace time.Duration, cause workerpool.Cause) error {
	i := slices.IndexFunc(p.workers, func(c *child) bool { return c.id == worker })
	if i < 0 || p.workers[i].process.exited != 0 {
		return workerpool.ErrNotRunning
	}
	c := p.workers[i]
	c.cause, c.process.killed = cause, true
	c.process.world.clock.After(grace+time.Duration(c.process.rand.Int64N(int64(workerKillMax))),
		func() { c.process.exit(byNode) })
	return nil
}

func (p *pool) Kill(worker id.Worker, cause workerpool.Cause) error { return p.Stop(worker, 0, cause) }

func (p *pool) Close() error {
	if p.closed = true; p.guard != nil {
		p.guard.Stop()
	}
	for _, c := range p.workers {
		c.cause = workerpool.CauseShutdown
		c.process.exit(withNode)
	}
	return nil
}

func (p *pool) Lease(d time.Duration) (renew func()) {
	until := time.Now().Add(d)
	return func() {
		if p.guard == nil {
			p.guard = time.AfterFunc(time.Until(until), p.expire)
		} else {
			p.guard.Reset(time.Until(until))
		}
	}
}

// expire kills the workers of a node that has not renewed their lease.
func (p *pool) expire() {
	if p.closed || p.node.exited != 0 {
		return
	}
	p.node.machine.world.history.event("the guard of %v kills its workers", p.node)
	p.node.endLease()
	p.killAll()
}

func (p *pool) killAll() {
	for _, c := range p.workers {
		c.process.exit(withNode)
	}
}

func (*pool) FlushOutput(id.Worker)          {}
func (*pool) Forget(id.Job)                  {}
func (*pool) Preload(workerpool.Spec)        {}
func (*pool) SetExitNotice(string, []string) {}

func (*pool) StartTool(*exec.Cmd) (wait func() error, err error) { return nil, errors.ErrUnsupported }

func (*pool) Output(context.Context, string, ...string) ([]byte, error) {
	return nil, errors.ErrUnsupported
}
