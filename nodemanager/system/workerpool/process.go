package workerpool

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mobula-dev/mobula/internal/cgroup"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/platform"
	"github.com/mobula-dev/mobula/internal/takeover"
)

const (
	// exitGrace is how long a worker that closed its role connection may take to exit on its own.
	exitGrace = time.Second
	// drainTimeout is how long to keep reading output after a worker has exited, if a process outside its group holds
	// the pipe open.
	drainTimeout = time.Second
	// lastFramesTimeout is how long the portable back end reads a connection whose worker has exited.
	lastFramesTimeout = 5 * time.Second
)

// Process is one worker process. Its methods may be called from any goroutine.
type Process struct {
	job     id.Job
	worker  id.Worker
	pid     int          // also the id of its process group
	forked  *forked      // set when a zygote is its parent
	group   cgroup.Group // nil if it has no control group
	starter *takeover.Starter
	started time.Time
	outputs [2]*os.File // read ends of its standard output and error
	readers [2]*capture // one for each of outputs
	tail    *tail
	// takeoverTimeout is how long the process may take to complete its takeover.
	takeoverTimeout time.Duration
	copying         sync.WaitGroup // the two goroutines that read outputs
	// keepsGroup says that the other processes of its group continue after it has exited. leavesSubprocesses says that
	// some subprocesses may do so, inside or outside the group.
	keepsGroup, leavesSubprocesses bool

	served atomic.Bool

	mu     sync.Mutex
	cause  Cause       // why the pool stops it; the first cause is kept; guarded by mu
	force  *time.Timer // kills it after the grace period; guarded by mu
	exited bool        // its exit has been observed; guarded by mu
	reaped bool        // guarded by mu
}

// Job returns the job that the worker belongs to.
func (pr *Process) Job() id.Job { return pr.job }

// Worker returns the worker's id.
func (pr *Process) Worker() id.Worker { return pr.worker }

// PID returns the process id. After the Exited event, the id may be reused.
func (pr *Process) PID() int { return pr.pid }

// Started returns when the process was started.
func (pr *Process) Started() time.Time { return pr.started }

// Secret returns the secret that the worker presents when it opens its session.
func (pr *Process) Secret() takeover.Secret { return pr.starter.Secret() }

// Conn returns the connection to the worker's role descriptor. From the Ready event on, the receiver of that event owns
// the connection and must close it. When the worker exits, the pool shuts down only the reading side, so that the
// worker's last messages can still be read. Closing the connection earlier tells the worker that its node is gone.
func (pr *Process) Conn() *net.UnixConn { return pr.starter.Conn() }

// launch starts the process, from a zygote if possible, and starts reading its output.
func (p *Pool) launch(ctx context.Context, spec Spec) (*Process, error) {
	if forksWorkers && spec.Fork {
		z, err := p.awaitZygote(ctx, spec)
		switch {
		case err != nil && p.isClosed():
			return nil, ErrClosed // Close killed the zygote
		case err != nil:
			return nil, err
		}
		pr, err := p.forkFromZygote(ctx, z, spec, "")
		z.release()
		if err != nil && p.isClosed() {
			return nil, ErrClosed // Close killed the zygote
		}
		if !errors.Is(err, errThreads) {
			return pr, err
		}
		p.cfg.Logger.Warn(
			"a zygote has started threads, so workers are started by exec instead of fork, which takes longer", "job",
			spec.Job,
		)
	}
	return p.exec(ctx, spec, takeover.KindWorker)
}

// exec forks and executes the program.
func (p *Pool) exec(ctx context.Context, spec Spec, kind takeover.Kind) (*Process, error) {
	return p.spawn(spec, kind, func(pr *Process, writers [2]*os.File) error { return p.fork(ctx, pr, spec, writers) })
}

// forkFromZygote asks a zygote to fork a worker or, if imports names a package, another zygote that imports it.
func (p *Pool) forkFromZygote(ctx context.Context, z *zygote, spec Spec, imports string) (*Process, error) {
	kind := takeover.KindWorker
	if imports != "" {
		kind = takeover.KindZygote
	}
	return p.spawn(spec, kind, func(pr *Process, writers [2]*os.File) (err error) {
		pr.started = time.Now()
		files := [3]*os.File{pr.starter.File(), writers[0], writers[1]}
		if pr.forked, err = z.fork(ctx, spec.Worker, pr.starter.Proof(), p.mark(spec.Worker), imports,
			files); err == nil {
			pr.pid = pr.forked.pid
		}
		return err
	})
}

// spawn creates the role connection and the pipes for a process, calls start, and starts reading the output.
func (p *Pool) spawn(spec Spec, kind takeover.Kind, start func(*Process, [2]*os.File) error) (*Process, error) {
	starter, err := takeover.New(takeover.Role{
		Kind: kind, Node: spec.Node, Job: spec.Job, Worker: spec.Worker,
		Socket: spec.Socket, Isolated: spec.Isolated, Settings: spec.Settings,
	}, 3)
	if err != nil {
		return nil, err
	}
	pr := &Process{
		job: spec.Job, worker: spec.Worker, starter: starter, tail: new(tail), takeoverTimeout: p.cfg.TakeoverTimeout,
	}
	if spec.TakeoverTimeout > 0 {
		pr.takeoverTimeout = spec.TakeoverTimeout
	}
	if kind == takeover.KindWorker {
		env := environment(os.Environ(), p.cfg.InheritEnv, spec, "")
		pr.keepsGroup, pr.leavesSubprocesses = takeover.KeepsGroup(env), takeover.OutlivesWorker(env)
	}
	writers, err := pr.openOutputs()
	if err == nil {
		err = start(pr, writers)
	}
	starter.Started()
	err = errors.Join(err, closeAll(writers[:]))
	if pr.pid == 0 { // If the process exists, an error from closing a descriptor is no reason to kill it.
		return nil, errors.Join(err, closeAll(pr.outputs[:]), starter.Close())
	}
	p.capture(pr, spec.LogName, kind)
	return pr, nil
}

// mark returns the value of guard.EnvMark for a worker and its subprocesses.
func (p *Pool) mark(worker id.Worker) string { return p.name + "/" + worker.String() }

// openOutputs creates the two pipes and returns their write ends.
func (pr *Process) openOutputs() (writers [2]*os.File, err error) {
	for i := range writers {
		if pr.outputs[i], writers[i], err = os.Pipe(); err != nil {
			return writers, fmt.Errorf("create pipe for worker output: %w", err)
		}
	}
	return writers, nil
}

// closeAll closes the files that are not nil.
func closeAll(files []*os.File) error {
	var errs []error
	for _, f := range files {
		if f != nil {
			errs = append(errs, f.Close())
		}
	}
	return errors.Join(errs...)
}

func (p *Pool) fork(ctx context.Context, pr *Process, spec Spec, writers [2]*os.File) error {
	prog := program{
		executable: spec.Executable,
		path:       spec.Path,
		args:       spec.Args,
		env:        append(environment(os.Environ(), p.cfg.InheritEnv, spec, p.mark(spec.Worker)), pr.starter.Env()...),
		dir:        spec.Dir,
		files:      []*os.File{p.null, writers[0], writers[1], pr.starter.File()},
	}
	var err error
	if e := p.forker.do(ctx, func() {
		pr.started = time.Now()
		pr.pid, err = p.children.fork(prog, true)
	}); e != nil {
		return e
	}
	return err
}

// capture starts the goroutines that read the worker's output. They finish after the worker exits.
func (p *Pool) capture(pr *Process, logName string, kind takeover.Kind) {
	for i, stream := range []Stream{Stdout, Stderr} {
		emit := func(line []byte) { p.log(pr.worker, stream, line) }
		if kind == takeover.KindZygote {
			emit = func(line []byte) { p.cfg.Logger.Info("output of a zygote", "job", pr.job, "line", string(line)) }
		}
		c := &capture{
			limits: p.cfg.Output,
			tail:   pr.tail,
			bucket: newBucket(p.cfg.Output.BytesPerSecond, p.cfg.Output.BurstBytes, pr.started),
			emit:   emit,
			warn: func(err error) {
				p.cfg.Logger.Warn("worker output is missing from its log file", "worker", pr.worker, "stream",
					stream, "error", err)
			},
		}
		if logName != "" && p.cfg.Logs != nil {
			c.file = p.cfg.Logs.CreateTimed(LogName(logName, pr.worker, pr.pid, stream), pr.job.String())
		}
		pr.readers[i] = c
		pr.copying.Go(func() { c.run(pr.outputs[i]) })
	}
}

// LogName returns the name of a worker's log file. kind is the worker's Spec.LogName.
func LogName(kind string, worker id.Worker, pid int, stream Stream) string {
	return fmt.Sprintf("%s-%v-%d.%v", kind, worker, pid, stream)
}

// supervise waits for the process to exit and returns the reason. If the takeover succeeds, it calls ready once before
// it returns.
func (p *Pool) supervise(pr *Process, ready func()) ExitReason {
	ended := make(chan func() (unix.WaitStatus, error), 1)
	go func() { ended <- pr.awaitExit() }() // This goroutine and the next finish before supervise returns.
	took := make(chan error, 1)
	go func() { took <- pr.starter.Await(context.Background(), pr.takeoverTimeout) }()

	var reap func() (unix.WaitStatus, error)
	var e exitFacts
	select {
	case e.takeoverErr = <-took:
	case reap = <-ended: // The takeover may have completed just before the exit, so read its result first.
		pr.killGroup()
		select {
		case e.takeoverErr = <-took:
		case <-time.After(exitGrace): // A subprocess outside the group holds the descriptor.
			stopReading(pr.Conn())
			e.takeoverErr = <-took
		}
	}
	if e.takeoverErr == nil {
		ready()
	} else if reap == nil {
		reap, e.forced = pr.abortStart(e.takeoverErr, ended)
	}
	if reap == nil {
		reap = <-ended
	}
	return p.cleanUp(pr, reap, e)
}

// awaitExit waits until the process has exited, and returns the function that reaps it.
func (pr *Process) awaitExit() func() (unix.WaitStatus, error) {
	if pr.forked != nil {
		return pr.forked.awaitExit()
	}
	return awaitExit(pr.pid)
}

// abortStart kills a process whose takeover failed. A process that refused the role or closed the connection first gets
// exitGrace to exit on its own, because its exit code is more informative.
func (pr *Process) abortStart(
	cause error, ended <-chan func() (unix.WaitStatus, error),
) (reap func() (unix.WaitStatus, error), forced bool) {
	var refused *takeover.RefusedError
	if errors.Is(cause, takeover.ErrClosed) || errors.As(cause, &refused) {
		select {
		case reap := <-ended:
			return reap, false
		case <-time.After(exitGrace):
		}
	}
	pr.killGroup()
	return <-ended, true
}

// cleanUp kills the subprocesses of an exited process, drains its output, reaps it, and returns the reason for its
// exit.
func (p *Pool) cleanUp(pr *Process, reap func() (unix.WaitStatus, error), e exitFacts) ExitReason {
	ended := time.Now()
	e.cause = pr.markExited() // A cause that is set later is not the reason for the exit.
	pr.killGroup()            // Kill its subprocesses while the group's id cannot be reused.
	killed := p.removeGroup(pr)
	if killed == cgroup.OverLimit && e.cause == "" {
		e.cause = CauseMemoryLimit
	}
	if p.orphans != nil {
		p.orphans.requestSweep() // Orphans may hold open the pipes that are drained next.
	}
	p.drain(pr)
	if p.guard != nil {
		p.guard.remove(pr.pid)
	}
	status, err := pr.reap(p.children, reap)
	pr.disconnect(e.takeoverErr == nil)
	var r ExitReason
	if err != nil {
		p.cfg.Logger.Error("the exit status of a worker was lost: does other code of this process wait for children?",
			"worker", pr.worker, "error", err)
		r.Code = -1
	} else {
		e.oomCounted = func() bool { return p.oom.claim() || killed == cgroup.MemoryShort }
		r = classify(status, e)
	}
	r.LastLines, r.Started, r.Ended = pr.tail.lines(), pr.started, ended
	pr.tail.reset()
	return r
}

// removeGroup removes the control group of an exited process, and reports whether the kernel has killed one of its
// processes.
func (p *Pool) removeGroup(pr *Process) cgroup.Kill {
	if pr.group == nil {
		return cgroup.NotKilled
	}
	killed := pr.group.Remove()
	// In version 2, the node's group counts these kills too. They must not explain the exit of another worker.
	for claiming := killed == cgroup.OverLimit; claiming; {
		claiming = p.oom.claim()
	}
	return killed
}

// disconnect shuts down the connection of an exited process. After a successful takeover, the receiver of the Ready
// event closes it.
func (pr *Process) disconnect(tookOver bool) {
	if tookOver {
		stopReading(pr.Conn())
	} else {
		_ = pr.starter.Close() // nothing was sent on it
	}
}

// stopReading makes reads of a connection fail instead of waiting, even if a subprocess holds the other end. What has
// arrived can still be read. macOS discards that when the reading side is shut down, so the reader gets a deadline
// there.
func stopReading(conn *net.UnixConn) {
	if platform.Linux {
		_ = conn.CloseRead() // It may be closed already.
	} else {
		_ = conn.SetReadDeadline(time.Now().Add(lastFramesTimeout)) // Likewise.
	}
}

// drain waits until the output of an exited process has been read to its end. If its subprocesses continue, their
// output is read until the pool closes, because a write to a closed pipe would kill them.
func (p *Pool) drain(pr *Process) {
	done := make(chan struct{})
	go func() { pr.copying.Wait(); close(done) }()
	stopReaders := func() {
		_ = closeAll(pr.outputs[:]) // They were only read from.
		<-done
	}
	select {
	case <-done:
	case <-time.After(drainTimeout): // A process outside the group holds the pipes open, or the readers are slow.
		pr.flushOutput()
		if pr.leavesSubprocesses {
			p.running.Go(func() {
				select {
				case <-done:
				case <-p.stopped:
				}
				stopReaders()
			})
			return
		}
	}
	stopReaders()
}

// flushOutput returns when all output that is in the pipes has been passed on.
func (pr *Process) flushOutput() {
	for i, c := range pr.readers {
		c.readPending(pr.outputs[i])
	}
}

// reap frees the PID. No signal is sent to the process afterwards.
func (pr *Process) reap(c *children, reap func() (unix.WaitStatus, error)) (unix.WaitStatus, error) {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	pr.reaped = true
	if pr.force != nil {
		pr.force.Stop()
	}
	return c.reap(pr.pid, reap)
}

// markExited marks the process as exited and returns the reason why the pool stopped it, if it did.
func (pr *Process) markExited() Cause {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	pr.exited = true
	if pr.cause == "" && pr.forked.orphaned() {
		pr.cause = CauseZygote
	}
	return pr.cause
}

// isRunning reports whether the process's exit has not been observed. A nil process is about to be forked and counts as
// running.
func (pr *Process) isRunning() bool {
	if pr == nil {
		return true
	}
	pr.mu.Lock()
	defer pr.mu.Unlock()
	return !pr.exited
}

// Signal tells a worker that is running user code that its session has data to read. It sends SIGURG, which is ignored
// by default.
func (pr *Process) Signal() {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	if !pr.reaped {
		_ = unix.Kill(pr.pid, unix.SIGURG) // On some systems this fails if only the zombie remains.
	}
}

// stop sends SIGTERM to the worker, and kills its group after the grace period.
func (pr *Process) stop(grace time.Duration, cause Cause) error {
	return pr.terminate(cause, func() error {
		if pr.force == nil {
			pr.force = time.AfterFunc(grace, pr.killGroup)
		}
		return unix.Kill(pr.pid, syscall.SIGTERM)
	})
}

// kill kills the worker's group at once.
func (pr *Process) kill(cause Cause) error {
	return pr.terminate(cause, func() error { return unix.Kill(pr.killTarget(), syscall.SIGKILL) })
}

// killTarget returns the argument of kill(2) that names the worker and the subprocesses that must stop with it.
func (pr *Process) killTarget() int {
	if pr.keepsGroup {
		return pr.pid
	}
	return -pr.pid
}

// terminate records the cause and calls send. While send runs, mu is held and the PID is valid.
func (pr *Process) terminate(cause Cause, send func() error) error {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	if pr.reaped {
		return ErrNotRunning
	}
	if pr.cause == "" {
		pr.cause = cause
	}
	if err := send(); !platform.Linux && (errors.Is(err, unix.ESRCH) || errors.Is(err, unix.EPERM)) {
		return ErrNotRunning // awaitExit has reaped it, or macOS refuses to signal a zombie.
	} else if err != nil {
		return fmt.Errorf("signal worker %v: %w", pr.worker, err)
	}
	return nil
}

// killGroup kills the remaining processes of the group without recording a cause.
func (pr *Process) killGroup() {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	if !pr.reaped {
		_ = unix.Kill(pr.killTarget(), syscall.SIGKILL) // On some systems this fails if only the zombie remains.
	}
}
