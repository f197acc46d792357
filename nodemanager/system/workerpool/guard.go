package workerpool

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mobula-dev/mobula/internal/platform"
	"github.com/mobula-dev/mobula/internal/takeover"
	"github.com/mobula-dev/mobula/internal/takeover/guard"
)

const (
	guardFailuresMax = 5 // consecutive failures
	guardRestart     = time.Second
	guardHealthy     = time.Minute // a guard that ran this long resets the failure count
	guardWriteLimit  = 100 * time.Millisecond
)

// guardLink runs the pool's guard process, restarts it, and sends it the workers' process groups. The guard is started
// when the first worker is ready, so that it does not delay the first result, and is then sent all existing groups. If
// the workers get a lease earlier, the guard is started then.
type guardLink struct {
	pool     string
	layout   string   // see cgroup.Groups.Layout
	exe      *os.File // this process's executable; nil if there is no /proc
	path     string   // the executable's path, if exe is nil
	null     *os.File
	forker   *forker
	children *children
	timeout  time.Duration // the guard's takeover timeout
	logger   *slog.Logger

	needed    chan struct{} // closed by ensureStarted
	needOnce  sync.Once
	closed    chan struct{}
	closeOnce sync.Once
	done      chan struct{} // closed when run has returned

	mu      sync.Mutex
	groups  map[int]bool      // guarded by mu
	leased  bool              // the workers have a lease; guarded by mu
	until   guard.Moment      // when the lease expires; guarded by mu
	notice  []byte            // the last guard.NoticeRecord, or nil; guarded by mu
	starter *takeover.Starter // nil while there is no guard; guarded by mu
	pid     int               // guarded by mu
}

func newGuardLink(p *Pool) (*guardLink, error) {
	g := &guardLink{
		pool:     p.name,
		null:     p.null,
		forker:   p.forker,
		children: p.children,
		timeout:  p.cfg.TakeoverTimeout,
		logger:   p.cfg.Logger,
		needed:   make(chan struct{}),
		closed:   make(chan struct{}),
		done:     make(chan struct{}),
		groups:   make(map[int]bool),
	}
	if p.cfg.Groups != nil {
		g.layout = p.cfg.Groups.Layout()
	}
	var err error
	if platform.Linux {
		if g.exe, err = os.Open(platform.Executable()); err == nil {
			return g, nil
		}
	}
	if g.path, err = os.Executable(); err != nil {
		return nil, fmt.Errorf("find this process's program: %w", err)
	}
	return g, nil
}

// ensureStarted starts the guard if it has not been started.
func (g *guardLink) ensureStarted() { g.needOnce.Do(func() { close(g.needed) }) }

// add sends a worker's process group to the guard. remove must be called before the group's id can be reused.
func (g *guardLink) add(group int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.groups[group] = true
	g.send(guard.Add, group)
}

func (g *guardLink) remove(group int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.groups, group)
	g.send(guard.Remove, group)
}

// lease renews the lease of the workers.
func (g *guardLink) lease(until guard.Moment) {
	g.ensureStarted()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.leased, g.until = true, until
	g.send(guard.Lease, int(until))
}

// SetExitNotice makes the guard send a token to some servers if this process dies, once all workers are gone. Close
// cancels that. It has no effect without Config.OwnProcess.
func (p *Pool) SetExitNotice(token string, servers []string) {
	if g := p.guard; g != nil {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.notice = guard.NoticeRecord(token, servers)
		g.write(g.notice)
	}
}

// awaitLease blocks for as long as the workers' lease is expired.
func (g *guardLink) awaitLease(ctx context.Context) error {
	lapsed := func() bool {
		g.mu.Lock()
		defer g.mu.Unlock()
		return g.leased && g.until.Left() <= 0
	}
	for lapsed() {
		select {
		case <-time.After(guardWriteLimit):
		case <-ctx.Done():
			return fmt.Errorf("the lease of the node's workers has expired: %w", context.Cause(ctx))
		}
	}
	return nil
}

// send writes one record for each group. mu must be held.
func (g *guardLink) send(op byte, groups ...int) {
	var records []byte
	for _, group := range groups {
		r := guard.Record(op, group)
		records = append(records, r[:]...)
	}
	g.write(records)
}

// write writes records to the guard. A guard that does not read them is killed and restarted. mu must be held.
func (g *guardLink) write(records []byte) {
	if g.starter == nil || len(records) == 0 {
		return
	}
	if err := writeWithin(g.starter.Conn(), records, guardWriteLimit); err != nil && g.pid != 0 {
		_ = unix.Kill(g.pid, unix.SIGKILL) // run notices the exit.
	}
}

// writeWithin writes b, and waits at most limit for room in the socket. It first writes without a deadline, because a
// deadline also fails a write for which there is room if this process is stalled in between.
func writeWithin(conn *net.UnixConn, b []byte, limit time.Duration) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	err = raw.Control(func(fd uintptr) {
		n, _ := unix.Write(int(fd), b) // The socket does not block. The second write reports any lasting error.
		b = b[max(0, n):]
	})
	if err != nil || len(b) == 0 {
		return err
	}
	if err := conn.SetWriteDeadline(time.Now().Add(limit)); err != nil {
		return err
	}
	_, err = conn.Write(b)
	return err
}

// run starts the guard and restarts it when it exits, until close is called or it has failed too often.
func (g *guardLink) run() {
	defer close(g.done)
	select {
	case <-g.needed:
	case <-g.closed:
		return
	}
	for failures := 0; failures < guardFailuresMax; failures++ {
		started := time.Now()
		err := g.runOnce()
		if time.Since(started) >= guardHealthy {
			failures = 0
		}
		select {
		case <-g.closed:
			return
		default:
		}
		g.logger.Warn("the guard process of the worker pool exited; restarting it", "error", err)
		select {
		case <-g.closed:
			return
		case <-time.After(guardRestart):
		}
	}
	g.logger.Error("there is no guard process: if this node is killed, subprocesses of its workers may keep running",
		"failures", guardFailuresMax)
}

// runOnce starts a guard and waits for it to exit.
func (g *guardLink) runOnce() error {
	pid, starter, err := g.start()
	if err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() {
		reap := awaitExit(pid)
		g.mu.Lock()
		g.pid, g.starter = 0, nil
		g.mu.Unlock()
		_, err := g.children.reap(pid, reap)
		ended <- errors.Join(err, starter.Close())
	}()
	if err := starter.Await(context.Background(), g.timeout); err != nil {
		g.kill()
		return errors.Join(err, <-ended)
	}
	return <-ended
}

// start forks the guard and sends it all groups and the lease.
func (g *guardLink) start() (int, *takeover.Starter, error) {
	role := takeover.Role{Kind: takeover.KindGuard, Settings: map[string]string{
		takeover.GuardPool: g.pool, takeover.GuardGroups: g.layout,
	}}
	starter, err := takeover.New(role, 3)
	if err != nil {
		return 0, nil, err
	}
	prog := program{
		executable: g.exe,
		path:       g.path,
		// Shown by ps. A program that does not take over should reject it as unknown.
		args:  []string{os.Args[0], "mobula-guard"},
		env:   append(takeover.Environ(os.Environ()), append(starter.Env(), "GOMAXPROCS=1")...),
		dir:   "/",
		files: []*os.File{g.null, g.null, g.null, starter.File()},
	}
	var pid int
	g.mu.Lock()
	defer g.mu.Unlock()
	select {
	case <-g.closed:
		return 0, nil, errors.Join(ErrClosed, starter.Close())
	default:
	}
	if e := g.forker.do(context.Background(), func() { pid, err = g.children.fork(prog, false) }); e != nil {
		err = e
	}
	starter.Started()
	if err != nil {
		return 0, nil, errors.Join(fmt.Errorf("start guard: %w", err), starter.Close())
	}
	g.pid, g.starter = pid, starter
	groups := make([]int, 0, len(g.groups))
	for group := range g.groups {
		groups = append(groups, group)
	}
	if len(groups) > 0 {
		g.send(guard.Add, groups...)
	}
	if g.leased {
		g.send(guard.Lease, int(g.until))
	}
	g.write(g.notice)
	return pid, starter, nil
}

func (g *guardLink) kill() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.pid != 0 {
		_ = unix.Kill(g.pid, unix.SIGKILL) // pid is cleared before it is reaped.
	}
}

// close tells the guard to sweep one last time and exit, and waits for it. At the deadline the guard is killed.
func (g *guardLink) close(deadline time.Time) {
	g.closeOnce.Do(func() { close(g.closed) })
	g.mu.Lock()
	if g.starter != nil {
		g.write(guard.NoticeRecord("", nil)) // The node reports its own shutdown.
		_ = g.starter.Conn().CloseWrite()    // If this fails, the guard has exited.
	}
	g.mu.Unlock()
	select {
	case <-g.done:
	case <-time.After(time.Until(deadline)):
		g.kill()
		<-g.done
	}
	if g.exe != nil {
		_ = g.exe.Close() // Nothing was written.
	}
}
