package workerpool

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/takeover"
	"github.com/mobula-dev/mobula/internal/takeover/guard"
)

// Event reports that a process has become ready (a Ready event) or has exited (an Exited event).
type Event struct {
	Process *Process
	// Exit is the reason why the process exited. It is nil in a Ready event.
	Exit *ExitReason
}

// Pool owns the worker processes of a node. Its methods may be called from any goroutine.
type Pool struct {
	cfg      Config
	name     string // marks the pool's processes in their environment
	null     *os.File
	forker   *forker
	children *children
	oom      *oomCounter
	copies   *executableCopies
	guard    *guardLink // nil unless Config.OwnProcess
	orphans  *orphans   // nil unless Config.OwnProcess
	stopRun  context.CancelFunc
	stopped  <-chan struct{} // closed by stopRun
	running  sync.WaitGroup  // goroutines that run until the pool closes: notify, guard and orphans
	watchers sync.WaitGroup  // one for each process, from admit to its last event

	// events never blocks a sender. A process sends at most two events, and keeps its slot until its Exited event has
	// been received.
	events chan Event

	closeOnce sync.Once
	closeErr  error

	mu     sync.Mutex
	closed bool // guarded by mu
	slots  int  // number of processes whose last event has not been received; guarded by mu
	// workers that are not reaped yet; the value is nil until the fork; guarded by mu
	procs       map[id.Worker]*Process
	crashLoops  map[id.Job]*crashLoop  // jobs whose last worker crashed; guarded by mu
	zygoteSlots map[string]*zygoteSlot // by zygoteKey; guarded by mu
	zygotes     map[id.Worker]*zygote  // zygotes that have not exited, by their own ids; guarded by mu
}

// Open creates a pool. A process may have at most one pool with Config.OwnProcess.
func Open(cfg Config) (*Pool, error) {
	cfg, err := cfg.complete()
	if err != nil {
		return nil, err
	}
	null, err := os.Open(os.DevNull)
	if err != nil {
		return nil, fmt.Errorf("open worker pool: %w", err)
	}
	secret := takeover.NewSecret() // Only its randomness is used.
	p := &Pool{
		cfg:         cfg,
		name:        fmt.Sprintf("%x", secret[:8]),
		null:        null,
		children:    &children{pids: make(map[int]bool), tools: make(map[int]int)},
		oom:         newOOMCounter(),
		copies:      newExecutableCopies(cfg.Dir),
		events:      make(chan Event, 2*cfg.ProcessesMax),
		procs:       make(map[id.Worker]*Process),
		crashLoops:  make(map[id.Job]*crashLoop),
		zygoteSlots: make(map[string]*zygoteSlot),
		zygotes:     make(map[id.Worker]*zygote),
	}
	p.forker = newForker()
	ctx, cancel := context.WithCancel(context.Background())
	p.stopRun, p.stopped = cancel, ctx.Done()
	if cfg.OwnProcess {
		if err := p.initOwnProcess(ctx); err != nil {
			cancel()
			p.forker.stop()
			return nil, errors.Join(fmt.Errorf("open worker pool: %w", err), null.Close())
		}
	}
	p.running.Go(p.notify)
	return p, nil
}

// initOwnProcess sets up the guard and the adoption of orphans, which require Config.OwnProcess.
func (p *Pool) initOwnProcess(ctx context.Context) error {
	g, err := newGuardLink(p)
	if err != nil {
		return err
	}
	if err := setSubreaper(true); err != nil { // Older versions of gVisor have no subreapers.
		p.cfg.Logger.Info("a subprocess that leaves its worker's process group may outlive the worker", "error", err)
	}
	p.guard = g
	if p.cfg.Groups != nil && p.cfg.Groups.Isolates() { // The node has groups before it has a worker.
		g.ensureStarted()
	}
	p.orphans = &orphans{pool: p.name, children: p.children, alive: p.alive, kick: make(chan struct{}, 1)}
	p.running.Go(g.run)
	p.running.Go(func() { p.orphans.run(ctx) })
	return nil
}

// Start starts a worker and returns once its process exists. A Ready event follows when the worker has taken over its
// role, and an Exited event when it has exited. An error means that no worker was started. It wraps *LimitError,
// *BackoffError, *ZygoteError, ErrRunning, ErrClosed or an error of the system.
func (p *Pool) Start(ctx context.Context, spec Spec) (*Process, error) {
	if err := spec.validate(); err != nil {
		return nil, fmt.Errorf("start worker %v: %w", spec.Worker, err)
	}
	release, err := p.localize(ctx, &spec)
	if err == nil {
		release, err = p.copies.use(&spec, release)
	}
	if err != nil {
		return nil, fmt.Errorf("start worker %v: %w", spec.Worker, err)
	}
	pr, err := p.startLocalized(ctx, spec)
	if err != nil {
		release()
		return nil, err
	}
	pr.group = spec.Group
	go p.watch(pr, release)
	return pr, nil
}

// startLocalized creates the process of a worker. If it succeeds, the caller must run watch.
func (p *Pool) startLocalized(ctx context.Context, spec Spec) (*Process, error) {
	if p.guard != nil { // the guard would kill a worker whose lease has expired
		if err := p.guard.awaitLease(ctx); err != nil {
			return nil, fmt.Errorf("start worker %v: %w", spec.Worker, err)
		}
	}
	if err := p.admit(spec); err != nil {
		return nil, fmt.Errorf("start worker %v: %w", spec.Worker, err)
	}
	pr, err := p.launch(ctx, spec)
	if err != nil {
		p.mu.Lock()
		p.slots--
		delete(p.procs, spec.Worker)
		p.mu.Unlock()
		p.watchers.Done()
		return nil, fmt.Errorf("start worker %v: %w", spec.Worker, err)
	}
	if p.guard != nil {
		p.guard.add(pr.pid)
	}
	p.mu.Lock()
	p.procs[spec.Worker] = pr
	closed := p.closed
	p.mu.Unlock()
	if closed {
		_ = pr.kill(CauseShutdown) // It is not reaped yet, so the PID is valid.
	}
	return pr, nil
}

// Lease prepares a lease for all workers that expires d after the call, and returns a function that grants it. The two
// steps let the caller confirm the lease with a request in between.
//
// If the lease expires before a new one is granted, all workers are killed, even if this process is stopped or hangs.
// While the lease is expired, no worker runs and Start waits. Leases have no effect without Config.OwnProcess.
func (p *Pool) Lease(d time.Duration) (renew func()) {
	until := guard.In(d)
	return func() {
		if p.guard != nil {
			p.guard.lease(until)
		}
	}
}

// admit reserves a slot for the worker.
func (p *Pool) admit(spec Spec) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return ErrClosed
	}
	if _, ok := p.procs[spec.Worker]; ok {
		return ErrRunning
	}
	if c := p.crashLoops[spec.Job]; c != nil {
		if wait := c.wait(time.Now()); wait > 0 {
			return &BackoffError{Job: spec.Job, Crashes: c.crashes, RetryAfter: wait}
		}
	}
	if p.slots >= p.cfg.ProcessesMax {
		return &LimitError{Max: p.cfg.ProcessesMax}
	}
	p.slots++
	p.watchers.Add(1)
	p.procs[spec.Worker] = nil
	return nil
}

// watch is the goroutine of one process. Before it sends the Exited event, it frees the worker's id and records any
// crash backoff, so the receiver can rely on both.
func (p *Pool) watch(pr *Process, release func()) {
	defer p.watchers.Done()
	defer release()
	backoff := p.cfg.startBackoff
	reason := p.supervise(pr, func() {
		backoff = p.cfg.Backoff
		if p.guard != nil {
			p.guard.ensureStarted()
		}
		if pr.group != nil {
			// Not earlier, because Node.js would derive a limit of its heap from the group, and crash at that limit.
			pr.group.Enter(pr.pid)
		}
		p.events <- Event{Process: pr}
	})
	p.mu.Lock()
	p.recordExit(pr, reason, backoff)
	delete(p.procs, pr.worker)
	p.mu.Unlock()
	p.events <- Event{Process: pr, Exit: &reason}
	if p.orphans != nil {
		p.orphans.requestSweep()
	}
}

// recordExit updates the job's crash count after a worker has exited. mu must be held.
func (p *Pool) recordExit(pr *Process, r ExitReason, backoff func(int) time.Duration) {
	c := p.crashLoops[pr.job]
	switch {
	case r.crash() && !pr.served.Load():
		if c == nil {
			c = new(crashLoop)
			p.crashLoops[pr.job] = c
		}
		c.crashed(r.Ended, r.Ended.Sub(r.Started), p.cfg.HealthyAfter, backoff)
	case r.Kind == Clean || r.Ended.Sub(r.Started) >= p.cfg.HealthyAfter:
		delete(p.crashLoops, pr.job)
	}
}

// Served records that a worker has done the work that it was started for. A later crash then does not count toward its
// job's backoff.
func (pr *Process) Served() { pr.served.Store(true) }

// Orphaned reports whether the zygote that forked the process is lost. Such a process is about to die. When the exit of
// one worker is reported with CauseZygote, Orphaned is true for all workers of that zygote.
func (pr *Process) Orphaned() bool { return pr.forked.orphaned() }

// Forget deletes the pool's state for a finished job. Each of the job's zygotes exits after its last worker.
func (p *Pool) Forget(job id.Job) {
	p.mu.Lock()
	unneeded := p.retireZygotes(job)
	delete(p.crashLoops, job)
	p.mu.Unlock()
	for _, pr := range unneeded {
		_ = pr.kill(CauseIdle) // It may have exited already.
	}
}

// Stop sends SIGTERM to the worker process alone, and kills its process group after the grace period. It does not wait;
// the Exited event reports the exit.
func (p *Pool) Stop(worker id.Worker, grace time.Duration, cause Cause) error {
	pr, err := p.process(worker)
	if err != nil {
		return err
	}
	return pr.stop(grace, cause)
}

// Kill kills a worker's process group at once. It does not wait for the exit.
func (p *Pool) Kill(worker id.Worker, cause Cause) error {
	pr, err := p.process(worker)
	if err != nil {
		return err
	}
	return pr.kill(cause)
}

// FlushOutput returns when everything that a worker has printed so far has been passed to Config.Log.
func (p *Pool) FlushOutput(worker id.Worker) {
	pr, err := p.process(worker)
	if err != nil {
		return // the worker has exited, and all of its output was read
	}
	pr.flushOutput()
}

func (p *Pool) process(worker id.Worker) (*Process, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if pr := p.procs[worker]; pr != nil {
		return pr, nil
	}
	return nil, fmt.Errorf("worker %v: %w", worker, ErrNotRunning)
}

// Len returns the number of processes that were started and have not exited.
func (p *Pool) Len() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.procs)
}

func (p *Pool) isClosed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.closed
}

// alive reports whether a worker or zygote is running. For "" it reports whether any worker is running.
func (p *Pool) alive(worker string) bool {
	if worker == "" {
		p.mu.Lock()
		procs := slices.Collect(maps.Values(p.procs))
		p.mu.Unlock()
		return slices.ContainsFunc(procs, (*Process).isRunning)
	}
	w, err := id.Parse[id.Worker](worker)
	p.mu.Lock()
	pr, ok := p.procs[w]
	_, zygote := p.zygotes[w]
	p.mu.Unlock()
	return err == nil && (zygote || ok && pr.isRunning())
}

// notify delivers the events, one at a time.
func (p *Pool) notify() {
	for e := range p.events {
		if e.Exit != nil {
			p.mu.Lock()
			p.slots--
			p.mu.Unlock()
		}
		p.cfg.Notify(e)
	}
}

// log passes a line to the sink.
func (p *Pool) log(worker id.Worker, stream Stream, line []byte) {
	if p.cfg.Log != nil {
		p.cfg.Log(worker, stream, line)
	}
}

// Close kills all workers. It then waits, for at most Config.CloseTimeout, until the pool's processes and goroutines
// have exited and all Exited events are delivered. It is idempotent. It must not be called from Notify.
func (p *Pool) Close() error {
	p.closeOnce.Do(func() { p.closeErr = p.shutdown(time.Now().Add(p.cfg.CloseTimeout)) })
	return p.closeErr
}

func (p *Pool) shutdown(deadline time.Time) error {
	p.mu.Lock()
	p.closed = true
	procs := slices.Collect(maps.Values(p.procs))
	for _, z := range p.zygotes {
		procs = append(procs, z.proc)
	}
	p.mu.Unlock()
	for _, pr := range procs {
		if pr != nil {
			_ = pr.kill(CauseShutdown) // It may have exited already.
		}
	}
	if !waitUntil(&p.watchers, deadline) { // A process is stuck in a system call. Its goroutines must keep running.
		return fmt.Errorf("close worker pool: %d worker processes have not exited", p.Len())
	}
	p.stopRun()
	var err error
	if p.orphans != nil {
		err = p.orphans.sweepAll(deadline)
		p.guard.close(deadline)
		_ = setSubreaper(false) // It fails only where it could not be set either.
	}
	close(p.events)
	p.forker.stop()
	if !waitUntil(&p.running, deadline) {
		err = errors.Join(err, errors.New("the last events have not been delivered: Notify does not return"))
	}
	if err = errors.Join(err, p.null.Close()); err != nil {
		return fmt.Errorf("close worker pool: %w", err)
	}
	return nil
}

// waitUntil waits for the group, and returns false if the deadline comes first. In that case it leaves a goroutine that
// exits when the group is done.
func waitUntil(wg *sync.WaitGroup, deadline time.Time) bool {
	done := make(chan struct{})
	go func() { wg.Wait(); close(done) }()
	select {
	case <-done:
		return true
	case <-time.After(time.Until(deadline)):
		return false
	}
}
