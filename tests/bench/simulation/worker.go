package main

import (
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/takeover"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

// pool starts the simulated workers of a node.
type pool struct {
	workers.Pool // A simulation causes no call of the other methods.
	notify       func(kernel.Process, *workerpool.ExitReason)
	used         *atomic.Bool
	running      *atomic.Int64 // the workers of all nodes

	mu      sync.Mutex // guards workers
	workers map[id.Worker]*worker
}

// Start implements workers.Pool.
func (p *pool) Start(_ context.Context, spec workerpool.Spec) (kernel.Process, error) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		return nil, err
	}
	w := &worker{id: spec.Worker, secret: takeover.NewSecret(), used: p.used, names: make(map[uint32]string)}
	var errNear, errFar error
	w.near, errNear = unixConn(fds[0])
	w.far, errFar = unixConn(fds[1])
	if err := errors.Join(errNear, errFar); err != nil {
		return nil, err
	}
	p.mu.Lock()
	p.workers[w.id] = w
	p.mu.Unlock()
	p.running.Add(1)
	go func() {
		defer p.running.Add(-1)
		p.notify(w, nil)
		if err := w.run(); err != nil {
			slog.Error("a worker has failed", "error", err)
		}
		p.notify(w, &workerpool.ExitReason{Kind: workerpool.Clean, Started: time.Now(), Ended: time.Now()})
	}()
	return w, nil
}

// unixConn takes over the descriptor of a Unix socket.
func unixConn(fd int) (*net.UnixConn, error) {
	f := os.NewFile(uintptr(fd), "worker")
	nc, err := net.FileConn(f)
	conn, _ := nc.(*net.UnixConn)
	return conn, errors.Join(err, f.Close())
}

// Stop implements workers.Pool.
func (p *pool) Stop(w id.Worker, _ time.Duration, cause workerpool.Cause) error {
	return p.Kill(w, cause)
}

// Kill implements workers.Pool.
func (p *pool) Kill(wid id.Worker, _ workerpool.Cause) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	w := p.workers[wid]
	if w == nil {
		return workerpool.ErrNotRunning
	}
	delete(p.workers, wid)
	_ = w.far.Close() // The worker may have closed it.
	return nil
}

// Close implements workers.Pool.
func (p *pool) Close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, w := range p.workers {
		_ = w.far.Close() // The worker may have closed it.
	}
	return nil
}

// Forget implements workers.Pool.
func (*pool) Forget(id.Job) {}

// worker stands for a shared Go worker. It starts every call at once. That is right for calls of a millisecond or more,
// which the node does not pipeline, and for empty tasks, which finish before the next frame is read.
type worker struct {
	kernel.Process // A simulation causes no call of the other methods.
	id             id.Worker
	secret         takeover.Secret
	near, far      *net.UnixConn // the node's end and the worker's
	used           *atomic.Bool

	session     *session
	names       map[uint32]string // of the templates; only the session's reader uses it
	aggregators sync.Map          // of *aggregator, by the actor's id as a string
}

// Worker implements kernel.Process.
func (w *worker) Worker() id.Worker { return w.id }

// PID implements kernel.Process.
func (*worker) PID() int { return os.Getpid() }

// Secret implements kernel.Process.
func (w *worker) Secret() takeover.Secret { return w.secret }

// Conn implements kernel.Process.
func (w *worker) Conn() net.Conn { return w.near }

// Served implements kernel.Process.
func (*worker) Served() {}

// Orphaned implements kernel.Process.
func (*worker) Orphaned() bool { return false }

// Signal implements kernel.Process.
func (*worker) Signal() {}

// run serves the node until the worker is stopped.
func (w *worker) run() (err error) {
	if w.session, err = openSession(w.far,
		&mobulav1.Hello{Role: mobulav1.Role_ROLE_WORKER, Secret: w.secret[:], WorkerId: w.id[:]}); err != nil {
		return err
	}
	w.session.read(w.onFrame)
	w.session.close()
	return nil
}

func (w *worker) onFrame(kind mobulav1.FrameKind, payload []byte) error {
	switch kind {
	case mobulav1.FrameKind_FRAME_KIND_TEMPLATE:
		var m mobulav1.Template
		err := m.UnmarshalVT(payload)
		w.names[m.GetId()] = m.GetName()
		return err
	case mobulav1.FrameKind_FRAME_KIND_REVOKE:
		var m mobulav1.Revoke
		err := m.UnmarshalVT(payload)
		w.session.send(mobulav1.FrameKind_FRAME_KIND_REVOKED, &mobulav1.Revoked{Lane: m.GetLane()})
		return err
	case mobulav1.FrameKind_FRAME_KIND_EXECUTE:
		return w.onExecute(payload)
	default:
		return nil
	}
}

func (w *worker) onExecute(payload []byte) error {
	var m mobulav1.Execute
	if err := m.UnmarshalVTUnsafe(payload); err != nil {
		return err
	}
	w.used.Store(true)
	name, handle, start := w.names[m.GetTemplate()], m.GetHandle(), time.Now()
	if name == emptyFunction {
		w.done(handle, start, nil, nil)
		return nil
	}
	actor := string(m.GetActorId())
	args, err := decode(m.GetArgs())
	if err != nil {
		return err
	}
	go func() {
		value, err := w.call(name, actor, args)
		w.done(handle, start, value, err)
		w.session.conn.TryFlush()
	}()
	return nil
}

// call runs a function, a constructor or a method.
func (w *worker) call(name, actor string, args []byte) ([]byte, error) {
	switch name {
	case sleepFunction:
		time.Sleep(time.Duration(binary.LittleEndian.Uint64(args)))
		return nil, nil
	case evaluatorClass:
		return nil, nil
	case evaluateMethod:
		return evaluate(args)
	case aggregatorClass:
		a, err := newAggregator(w.session, int(binary.LittleEndian.Uint64(args)))
		w.aggregators.Store(actor, a)
		return nil, err
	default:
		found, _ := w.aggregators.Load(actor)
		if a, ok := found.(*aggregator); ok {
			return a.gradient(args)
		}
		return nil, errors.New("the worker has no such aggregator")
	}
}

// done appends the outcome of a call.
func (w *worker) done(handle uint64, start time.Time, value []byte, err error) {
	m := &mobulav1.Done{Handle: handle, RunNs: int64(time.Since(start)), Results: [][]byte{encode(value)}}
	if err != nil {
		m.Failed, m.Results[0] = true, errorvalue.Encode(&mobulav1.ErrorValue{
			Kind: mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED, Message: err.Error(),
		})
	}
	w.session.send(mobulav1.FrameKind_FRAME_KIND_DONE, m)
}
