package workerpool

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/takeover"
)

const (
	// forkTimeout is how long a zygote may take to answer. A fork takes milliseconds, but the limit allows for an
	// overloaded machine, because the zygote's running workers are killed with it.
	forkTimeout = takeover.DefaultTimeout
	// zygoteIdle is how long a zygote without workers is kept. zygotesIdle is how many idle zygotes a job keeps when it
	// starts another zygote; those that have been idle longest are killed.
	zygoteIdle  = time.Minute // limits.md: idleWorker
	zygotesIdle = 1
	// preloadTimeout is how long a preloaded zygote may take to become ready. It is long because that zygote gets only
	// idle CPU time.
	preloadTimeout = 10 * time.Minute
	// importTimeout is how long workers wait for the import of one package. It allows for a cold network file system.
	importTimeout = 5 * time.Minute // limits.md: sharedImport
	// importersIdle replaces zygotesIdle for the zygotes of Spec.Imports, which take seconds to start again.
	importersIdle = 4
)

// zygoteSlot tracks the successive zygotes for the workers of one job with the same program and environment.
type zygoteSlot struct {
	job       id.Job
	key       string
	imports   string    // the package of Spec.Imports that its zygotes add; empty if they are started by exec
	loop      crashLoop // guarded by Pool.mu, like the fields below
	zygote    *zygote   // the current zygote, or nil
	preloaded *zygote   // the zygote with Spec.Preload; never reset, so that only one is started
	refused   bool      // the import has failed, and is not tried again
}

// zygote is a process that forks workers. The package comment describes its protocol.
type zygote struct {
	worker id.Worker // identifies the zygote among the pool's processes
	parent *zygote   // the zygote that forks it; nil if it is started by exec
	// hasPreload means that it is the preloaded zygote or a descendant of it. It is set before the zygote is started.
	hasPreload bool

	up     chan struct{} // closed when its takeover has succeeded or failed
	proc   *Process      // set before up is closed, if the process started; guarded by Pool.mu until then
	failed error         // why it did not start; set before up is closed
	lost   chan struct{} // closed when no more messages will arrive from it
	gone   chan struct{} // closed when it has been reaped, and its children have been reparented
	exit   ExitReason    // set before gone is closed

	writeMu sync.Mutex // orders requests; held during a short write to the zygote

	mu        sync.Mutex
	answers   map[id.Worker]chan forkAnswer // guarded by mu, like the fields below
	children  map[int]*forked
	live      int // number of children that have not been reaped
	claims    int // number of pending forks; incremented with Pool.mu held, so that expire cannot kill the zygote first
	retired   bool
	idle      *time.Timer
	idleSince time.Time // when it last became idle
	expire    func()    // kills the zygote unless it is busy; set before the zygote is started
}

// busy reports whether the zygote has workers or pending forks. mu must be held.
func (z *zygote) busy() bool { return z.live > 0 || z.claims > 0 }

// forkAnswer is a zygote's reply to a fork request.
type forkAnswer struct {
	child *forked
	err   error
}

// errThreads means that a zygote cannot fork because it is not single-threaded. The worker is then started by exec.
var errThreads = errors.New("the zygote has more than one thread")

// ZygoteError means that the zygote exited before it could fork the worker. No worker was started.
type ZygoteError struct {
	Reason ExitReason
	// Ready means that the zygote had started, and exited when it was asked for a worker.
	Ready bool
}

func (e *ZygoteError) Error() string {
	what := e.Reason.String()
	if e.Reason.Err != nil {
		what = fmt.Sprintf("%v (%s)", e.Reason.Err, e.Reason.how())
	}
	if last := e.Reason.LastLine(); last != "" {
		what += ": " + last
	}
	if e.Ready {
		return "the process from which workers are forked exited before it forked the worker: " + what
	}
	return "the process from which workers are forked did not start: " + what
}

// zygoteKey identifies the zygote for a spec. Workers with the same key differ only in their role messages.
func zygoteKey(s Spec) string {
	pairs := make([]string, 0, len(s.Env))
	for name, value := range s.Env {
		pairs = append(pairs, name+"="+value)
	}
	slices.Sort(pairs)
	return strings.Join(append(append([]string{s.Job.String(), s.Path, s.Dir}, s.Args...), pairs...), "\x00")
}

// awaitZygote waits until the zygote for a worker is ready, and returns it. The zygote is kept until the caller calls
// release.
func (p *Pool) awaitZygote(ctx context.Context, spec Spec) (*zygote, error) {
	z, err := p.startZygote(spec)
	if err != nil {
		return nil, err
	}
	if err := z.await(ctx); err != nil {
		return nil, err
	}
	return p.awaitImports(ctx, z, spec)
}

// await waits until a claimed zygote is ready. If it returns an error, it has released the claim.
func (z *zygote) await(ctx context.Context) (err error) {
	select {
	case <-z.up:
		err = z.failed
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	if err != nil {
		z.release()
	}
	return err
}

// release drops a claim after the worker was forked or the fork has failed.
func (z *zygote) release() {
	z.mu.Lock()
	defer z.mu.Unlock()
	z.claims--
	z.onIdle()
}

// startZygote claims the zygote for a worker, and starts one if there is none. The zygote may not be ready yet.
func (p *Pool) startZygote(spec Spec) (*zygote, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, ErrClosed
	}
	key := p.avoidPreloaded(zygoteKey(spec), spec)
	n := p.zygoteSlots[key]
	if n == nil {
		n = &zygoteSlot{job: spec.Job, key: key}
		p.zygoteSlots[key] = n
	}
	if n.zygote != nil {
		n.zygote.claim()
		p.startPreloadedZygote(n, spec)
		return n.zygote, nil
	}
	if wait := n.loop.wait(time.Now()); wait > 0 {
		return nil, &BackoffError{Job: spec.Job, Crashes: n.loop.crashes, RetryAfter: wait}
	}
	z := p.newZygote(n)
	z.claims = 1
	p.trimIdleZygotes(spec.Job, false)
	n.zygote = z
	p.watchers.Add(1)
	go p.runZygote(n, z, spec)
	return z, nil
}

// newZygote registers a zygote that is about to be started. mu must be held.
func (p *Pool) newZygote(n *zygoteSlot) *zygote {
	z := &zygote{
		up: make(chan struct{}), lost: make(chan struct{}), gone: make(chan struct{}),
		answers: make(map[id.Worker]chan forkAnswer), children: make(map[int]*forked),
	}
	z.expire = func() { p.expire(n, z) }
	random := takeover.NewSecret() // Only its randomness is used.
	z.worker = id.Worker(random[:16])
	p.zygotes[z.worker] = z
	return z
}

// claim keeps the zygote alive for one more fork.
func (z *zygote) claim() {
	z.mu.Lock()
	defer z.mu.Unlock()
	z.claims++
	if z.idle != nil {
		z.idle.Stop()
	}
}

// trimIdleZygotes kills the job's longest-idle zygotes if too many are idle. It looks either at the zygotes of
// Spec.Imports or at the others. mu must be held.
func (p *Pool) trimIdleZygotes(job id.Job, importers bool) {
	keep := zygotesIdle
	if importers {
		keep = importersIdle
	}
	type rest struct {
		zygote *zygote
		since  time.Time
	}
	var idle []*rest
	for _, n := range p.zygoteSlots {
		if z := n.zygote; n.job == job && z != nil && (z.parent != nil) == importers {
			z.mu.Lock()
			if !z.busy() {
				idle = append(idle, &rest{z, z.idleSince})
			}
			z.mu.Unlock()
		}
	}
	slices.SortFunc(idle, func(a, b *rest) int { return a.since.Compare(b.since) })
	for _, r := range idle[:max(0, len(idle)-keep)] {
		p.watchers.Go(r.zygote.expire)
	}
}

// expire waits for a zygote's start to finish. Unless the zygote is busy, it then removes the zygote from its slot and
// kills it.
func (p *Pool) expire(n *zygoteSlot, z *zygote) {
	<-z.up
	p.mu.Lock()
	z.mu.Lock()
	busy := z.busy()
	z.mu.Unlock()
	if !busy && n.zygote == z {
		n.zygote = nil
	}
	p.mu.Unlock()
	if !busy && z.proc != nil {
		_ = z.proc.kill(CauseIdle) // It may have exited already.
	}
}

// runZygote is the goroutine that starts a zygote and supervises it until it exits.
func (p *Pool) runZygote(n *zygoteSlot, z *zygote, spec Spec) {
	defer p.watchers.Done()
	spec.Worker, spec.LogName = z.worker, ""
	pr, err := p.launchZygote(n, z, spec)
	if err != nil {
		p.zygoteExited(n, z, ExitReason{}, fmt.Errorf("start zygote: %w", err))
		return
	}
	p.mu.Lock()
	z.proc = pr
	// The job may have finished before the process existed.
	unneeded := p.closed || (n.preloaded == z || z.parent != nil) && p.zygoteSlots[n.key] != n
	p.mu.Unlock()
	if unneeded {
		_ = pr.kill(CauseShutdown) // It is not reaped yet, so the PID is valid.
	}
	if p.guard != nil {
		p.guard.add(pr.pid)
	}
	var reading sync.WaitGroup
	up := false
	reason := p.supervise(pr, func() {
		up = true
		reading.Go(func() { z.read(p) })
		close(z.up)
		p.promotePreloaded(n, z)
	})
	reading.Wait()         // supervise has shut down the reading side of the connection.
	_ = pr.starter.Close() // Only the exit reason matters.
	var failed error
	if !up {
		failed = &ZygoteError{Reason: reason}
	} else if reason.crash() {
		p.cfg.Logger.Warn("a zygote died and its workers died with it; the next worker gets a new zygote", "job",
			spec.Job, "reason", reason.String(), "last", reason.LastLine())
	}
	p.zygoteExited(n, z, reason, failed)
}

// zygoteExited removes an exited zygote from the pool's tables. If the zygote failed to start, callers that wait for it
// get the error.
func (p *Pool) zygoteExited(n *zygoteSlot, z *zygote, reason ExitReason, failed error) {
	p.mu.Lock()
	if n.zygote == z {
		n.zygote = nil
	}
	delete(p.zygotes, z.worker)
	switch {
	case z.parent != nil && failed != nil:
		n.refused = reason.Cause != CauseZygote
		if !p.closed && p.zygoteSlots[n.key] == n {
			p.cfg.Logger.Info("a package was not preloaded, so workers import it themselves", "job", n.job, "package",
				n.imports, "error", failed)
		}
	case n.preloaded == z && failed != nil:
		p.cfg.Logger.Info("the preloaded zygote did not start, so workers import large packages themselves", "job",
			n.job, "error", failed)
	case failed != nil || reason.crash():
		n.loop.crashed(time.Now(), reason.Ended.Sub(reason.Started), p.cfg.HealthyAfter, p.cfg.startBackoff)
	case n.zygote == nil && p.zygoteSlots[n.key] == n:
		delete(p.zygoteSlots, n.key)
	}
	p.mu.Unlock()
	if failed != nil {
		z.failed = failed
		close(z.lost)
		close(z.up)
	}
	z.mu.Lock()
	if z.idle != nil {
		z.idle.Stop()
	}
	z.mu.Unlock()
	z.exit = reason
	close(z.gone)
}

// retireZygotes retires the zygotes of a job. It returns the zygotes that are still preloading, which the caller must
// kill. mu must be held.
func (p *Pool) retireZygotes(job id.Job) (unneeded []*Process) {
	for key, n := range p.zygoteSlots {
		if n.job != job {
			continue
		}
		delete(p.zygoteSlots, key)
		if z := n.zygote; z != nil {
			z.retire()
			if z.parent != nil && z.proc != nil && z.starting() {
				unneeded = append(unneeded, z.proc)
			}
		}
		if h := n.preloaded; h != nil && h != n.zygote && h.proc != nil {
			unneeded = append(unneeded, h.proc)
		}
	}
	return unneeded
}

// retire arranges for the zygote to be killed after its last worker exits.
func (z *zygote) retire() {
	z.mu.Lock()
	defer z.mu.Unlock()
	z.retired = true
	z.onIdle()
}

// onIdle starts the expiry timer if the zygote is idle. A retired zygote expires at once. mu must be held.
func (z *zygote) onIdle() {
	if z.busy() {
		return
	}
	z.idleSince = time.Now()
	wait := zygoteIdle
	if z.retired {
		wait = 0
	}
	if z.idle != nil {
		z.idle.Stop()
	}
	z.idle = time.AfterFunc(wait, z.expire)
}

// fork asks the zygote for a worker with these descriptors: role connection, standard output and standard error. If
// imports names a package, the process becomes a zygote instead.
func (z *zygote) fork(
	ctx context.Context, worker id.Worker, proof, mark, imports string, files [3]*os.File,
) (*forked, error) {
	answer := make(chan forkAnswer, 1)
	z.mu.Lock()
	z.answers[worker] = answer
	z.mu.Unlock()
	defer func() {
		z.mu.Lock()
		delete(z.answers, worker)
		z.mu.Unlock()
	}()
	if err := z.write(zygoteMessage{
		Op: opFork, Worker: worker.String(), Proof: proof, Mark: mark, Import: imports,
	}, files[:]); err != nil {
		return nil, z.explain(ctx, fmt.Errorf("ask zygote for a worker: %w", err))
	}
	late := time.NewTimer(forkTimeout)
	defer late.Stop()
	select {
	case a := <-answer:
		return a.child, a.err
	case <-z.lost:
		select {
		case a := <-answer:
			return a.child, a.err
		default:
			return nil, z.explain(ctx, errors.New("the zygote closed its connection before it forked the worker"))
		}
	case <-late.C:
		_ = z.proc.kill(CauseRetired) // The zygote hangs. Its workers die with it.
		return nil, fmt.Errorf("the zygote has not forked the worker within %v", forkTimeout)
	case <-ctx.Done():
		return nil, context.Cause(ctx) // A worker that is forked later finds its connection closed.
	}
}

// explain is called when the connection to the zygote has failed. If the zygote exits, it returns an error with the
// zygote's last output. Otherwise it returns err.
func (z *zygote) explain(ctx context.Context, err error) error {
	select {
	case <-z.gone:
		return &ZygoteError{Reason: z.exit, Ready: true}
	case <-time.After(forkTimeout):
		_ = z.proc.kill(CauseRetired) // Without a connection the zygote is useless.
		return err
	case <-ctx.Done():
		return err
	}
}

// read handles the zygote's messages until its connection closes.
func (z *zygote) read(p *Pool) {
	defer close(z.lost)
	for {
		m, err := readZygoteMessage(z.proc.Conn())
		if err != nil {
			return // The zygote has exited or the pool is closing; supervise reports the reason.
		}
		switch m.Op {
		case opForked:
			z.forked(p, m)
		case opFailed:
			err := fmt.Errorf("the zygote could not fork: %s", m.Error)
			if m.Threads > 1 {
				err = errThreads
			}
			z.answer(m.Worker, forkAnswer{err: err})
		case opExited:
			z.mu.Lock()
			c := z.children[m.PID]
			delete(z.children, m.PID)
			z.mu.Unlock()
			if c != nil {
				c.exited <- unix.WaitStatus(m.Status) // The channel has space for its only value.
			}
		}
	}
}

// forked registers a new worker.
func (z *zygote) forked(p *Pool, m zygoteMessage) {
	c := &forked{zygote: z, pid: m.PID, exited: make(chan unix.WaitStatus, 1)}
	pidfd, err := p.children.adopt(m.PID, z.proc.pid)
	if err != nil {
		z.answer(m.Worker, forkAnswer{err: err})
		return
	}
	raiseOOMScore(m.PID) // The worker has already inherited the score, if the zygote's score could be raised.
	c.pidfd = pidfd
	z.mu.Lock()
	z.children[m.PID] = c
	z.live++
	z.mu.Unlock()
	if !z.answer(m.Worker, forkAnswer{child: c}) { // The requester has given up, so kill and reap the worker here.
		p.watchers.Go(func() {
			_ = unix.Kill(-c.pid, unix.SIGKILL) // It is not reaped yet, so the PID is valid.
			reap := c.awaitExit()
			_, _ = p.children.reap(c.pid, reap)
		})
	}
}

// answer passes a reply to the goroutine that requested the fork. It returns false if none is waiting.
func (z *zygote) answer(worker string, a forkAnswer) bool {
	w, err := id.Parse[id.Worker](worker)
	z.mu.Lock()
	ch := z.answers[w]
	delete(z.answers, w)
	z.mu.Unlock()
	if err != nil || ch == nil {
		return false
	}
	ch <- a
	return true
}
