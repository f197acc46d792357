package nodetest

import (
	"context"
	"errors"
	"net"
	"os/exec"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/takeover"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/runtimeenv"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

// Procs is a fake worker pool. A process that the node stops or kills exits at once, unless Stubborn is set.
type Procs struct {
	t       testing.TB
	notify  func(kernel.Process, *workerpool.ExitReason)
	Events  chan func()
	Started chan *Proc // that the node has started and the test has not yet taken
	running sync.WaitGroup

	Mu       sync.Mutex // guards the fields below
	all      map[id.Worker]*Proc
	pid      int
	Refuse   error         // what Start returns
	Gate     chan struct{} // Start returns when it is closed; nil: at once
	Stubborn bool          // new processes do not exit when they are asked to
	closed   bool

	Preloads []string // what was to be preloaded; guarded by the node's lock
}

// Proc is a process of Procs.
type Proc struct {
	P          *Procs
	Spec       workerpool.Spec
	pid        int
	secret     takeover.Secret
	near, far  net.Conn
	Stubborn   bool
	IsOrphaned atomic.Bool
	ended      bool                       // guarded by Procs.Mu
	Orders     chan workerpool.ExitReason // what the node has asked for
	Signals    chan struct{}              // holds a value if the node has sent a signal since the last read
}

func newProcs(t testing.TB) *Procs {
	return &Procs{
		t:       t,
		Events:  make(chan func(), 1024),
		Started: make(chan *Proc, 1024),
		all:     make(map[id.Worker]*Proc),
		pid:     1000,
	}
}

// serve delivers events one at a time, as a pool does.
func (p *Procs) serve(notify func(kernel.Process, *workerpool.ExitReason)) {
	p.notify = notify
	p.running.Go(func() {
		for f := range p.Events {
			f()
		}
	})
}

// wait waits until the last event was delivered.
func (p *Procs) wait() { p.running.Wait() }

// Start implements workers.Pool.
func (p *Procs) Start(ctx context.Context, spec workerpool.Spec) (kernel.Process, error) {
	p.Mu.Lock()
	if p.closed || p.Refuse != nil {
		defer p.Mu.Unlock()
		if p.closed {
			return nil, workerpool.ErrClosed
		}
		return nil, p.Refuse
	}
	p.pid++
	x := &Proc{
		P:        p,
		Spec:     spec,
		pid:      p.pid,
		secret:   takeover.NewSecret(),
		Stubborn: p.Stubborn,
		Orders:   make(chan workerpool.ExitReason, 16),
		Signals:  make(chan struct{}, 1),
	}
	x.near, x.far = socketpair(p.t)
	p.all[spec.Worker] = x
	gate := p.Gate
	p.Mu.Unlock()
	p.Started <- x
	if gate != nil {
		select {
		case <-gate:
		case <-ctx.Done():
		}
	}
	return x, nil
}

// Stop implements workers.Pool.
func (p *Procs) Stop(w id.Worker, _ time.Duration, cause workerpool.Cause) error {
	return p.order(w, cause)
}

// Kill implements workers.Pool.
func (p *Procs) Kill(w id.Worker, cause workerpool.Cause) error { return p.order(w, cause) }

func (p *Procs) order(w id.Worker, cause workerpool.Cause) error {
	p.Mu.Lock()
	x := p.all[w]
	gone := x == nil || x.ended
	p.Mu.Unlock()
	if gone {
		return workerpool.ErrNotRunning
	}
	reason := workerpool.ExitReason{Kind: workerpool.Killed, Cause: cause, Code: -1}
	x.Orders <- reason
	if !x.Stubborn {
		x.Exit(reason)
	}
	return nil
}

// Close implements workers.Pool.
func (p *Procs) Close() error {
	p.Mu.Lock()
	p.closed = true
	var alive []*Proc
	for _, x := range p.all {
		alive = append(alive, x)
	}
	p.Mu.Unlock()
	for _, x := range alive {
		x.Exit(workerpool.ExitReason{Kind: workerpool.Killed, Cause: workerpool.CauseShutdown, Code: -1})
	}
	for _, x := range alive {
		_ = x.far.Close() // its peer, if it has one, does so too
	}
	delivered := make(chan struct{})
	p.Events <- func() { close(delivered) }
	<-delivered
	close(p.Events)
	return nil
}

// Forget implements workers.Pool.
func (*Procs) Forget(id.Job) {}

// Preload implements workers.Pool.
func (p *Procs) Preload(s workerpool.Spec) {
	p.Preloads = append(p.Preloads, s.Preload["MOBULA_PRELOAD"])
}

// SetExitNotice implements workers.Pool.
func (*Procs) SetExitNotice(string, []string) {}

// Lease implements workers.Pool.
func (*Procs) Lease(time.Duration) func() { return func() {} }

// StartTool implements workers.Pool. It finds no tool.
func (*Procs) StartTool(*exec.Cmd) (func() error, error) { return nil, exec.ErrNotFound }

// Output implements workers.Pool. It runs no program.
func (*Procs) Output(context.Context, string, ...string) ([]byte, error) {
	return nil, errors.ErrUnsupported
}

// FlushOutput implements workers.Pool.
func (*Procs) FlushOutput(id.Worker) {}

// Exit ends the process and reports that to the node once.
func (x *Proc) Exit(reason workerpool.ExitReason) {
	x.ExitUnread(reason)
	_ = x.near.Close() // the node may have closed it
}

// ExitUnread is like Exit, but the frames that the process has sent are still in flight.
func (x *Proc) ExitUnread(reason workerpool.ExitReason) {
	x.P.Mu.Lock()
	defer x.P.Mu.Unlock()
	if x.ended {
		return
	}
	x.ended = true
	reason.Started, reason.Ended = time.Now(), time.Now()
	x.P.Events <- func() { x.P.notify(x, &reason) }
}

// TakeOver tells the node that the process has taken over its role.
func (x *Proc) TakeOver() { x.P.Events <- func() { x.P.notify(x, nil) } }

// Worker implements kernel.Process.
func (x *Proc) Worker() id.Worker { return x.Spec.Worker }

// PID implements kernel.Process.
func (x *Proc) PID() int { return x.pid }

// Secret implements kernel.Process.
func (x *Proc) Secret() takeover.Secret { return x.secret }

// Conn implements kernel.Process.
func (x *Proc) Conn() net.Conn { return x.near }

// Served implements kernel.Process.
func (x *Proc) Served() {}

// Orphaned implements kernel.Process.
func (x *Proc) Orphaned() bool { return x.IsOrphaned.Load() }

// Signal implements kernel.Process.
func (x *Proc) Signal() {
	select {
	case x.Signals <- struct{}{}:
	default:
	}
}

// Refused returns the exit of a process that has refused to become a worker.
func Refused(why string) workerpool.ExitReason {
	return workerpool.ExitReason{Kind: workerpool.TakeoverFailed, Code: 3, Err: &takeover.RefusedError{Reason: why}}
}

// Process returns the next process that the node starts.
func (w *World) Process() *Proc {
	w.T.Helper()
	select {
	case x := <-w.Procs.Started:
		return x
	case <-time.After(WaitTimeout):
		w.T.Fatal("the node starts no worker")
		return nil
	}
}

// Builder waits for the next process that sets an environment up.
func (w *World) Builder() *Proc {
	w.T.Helper()
	for {
		if p := w.Process(); p.Spec.Env[runtimeenv.SetupOnlyVariable] != "" {
			return p
		}
	}
}
