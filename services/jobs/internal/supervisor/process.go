package supervisor

import (
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"syscall"
	"time"
)

const (
	// killInterval is the pause between two rounds of SIGKILL. A process may fork while a round is in progress.
	killInterval = 10 * time.Millisecond
	// killRounds is how many rounds processes may survive, for example because they belong to another user. They are
	// then left to the node. A limit on the time could pass during a stall of this process, before any round.
	killRounds = 500
)

// command is a process to start.
type command struct {
	args           []string // the first is the absolute path of the program
	dir            string
	env            map[string]string
	stdout, stderr *os.File       // nil discards the output
	signal         syscall.Signal // is sent to stop the process; 0 means SIGKILL at once
	grace          time.Duration  // the time from signal to SIGKILL
}

// processTree is a started command with all its descendants. The supervisor's process adopts orphans and runs one
// command at a time, so these are all the descendants of this process.
type processTree struct {
	command
	pid    int
	code   int           // is set before exited is closed
	exited chan struct{} // is closed when the command's own process has exited
	gone   chan struct{} // is closed when all processes have exited
}

// start starts the command in a session of its own, unless ctx is done.
func (c command) start(ctx context.Context) (*processTree, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer null.Close() //nolint:errcheck // it has nothing to flush
	attributes := &os.ProcAttr{
		Dir: c.dir, Files: []*os.File{null, c.stdout, c.stderr}, Sys: &syscall.SysProcAttr{Setsid: true},
	}
	for i, f := range attributes.Files {
		if f == nil {
			attributes.Files[i] = null
		}
	}
	for _, name := range slices.Sorted(maps.Keys(c.env)) {
		attributes.Env = append(attributes.Env, name+"="+c.env[name])
	}
	process, err := os.StartProcess(c.args[0], c.args, attributes)
	if err != nil {
		return nil, err
	}
	t := &processTree{command: c, pid: process.Pid, exited: make(chan struct{}), gone: make(chan struct{})}
	err = killWithSupervisor(t)
	go t.reap()
	return t, errors.Join(err, process.Release())
}

// run runs the command, and returns its exit code.
func (c command) run(ctx context.Context) (int, error) {
	t, err := c.start(ctx)
	if err != nil {
		return 0, err
	}
	return t.wait(ctx), ctx.Err()
}

// reap waits for all children of this process.
func (t *processTree) reap() {
	defer close(t.gone)
	for waiting := true; ; {
		var status syscall.WaitStatus
		switch pid, err := syscall.Wait4(-1, &status, 0, nil); {
		case errors.Is(err, syscall.EINTR):
		case err != nil:
			awaitOrphans(t.pid)
			return
		case pid == t.pid && waiting: // Later, another descendant may get the same id.
			if t.code = status.ExitStatus(); status.Signaled() {
				t.code = -int(status.Signal())
			}
			waiting = false
			close(t.exited)
		}
	}
}

// wait returns the command's exit code, after it has killed the processes that the command has left. If ctx is done
// first, all processes get the command's signal and its grace.
func (t *processTree) wait(ctx context.Context) int {
	select {
	case <-t.exited:
	case <-ctx.Done():
		if t.signal != 0 {
			signalDescendants(t.pid, t.signal)
			t.awaitGone(t.grace)
		}
	}
	for round := 0; round < killRounds && !t.awaitGone(killInterval); round++ {
		signalDescendants(t.pid, syscall.SIGKILL)
	}
	select {
	case <-t.exited:
		return t.code
	default:
		return -int(syscall.SIGKILL)
	}
}

// awaitGone reports whether all processes exit within a time.
func (t *processTree) awaitGone(timeout time.Duration) bool {
	select {
	case <-t.gone:
		return true
	case <-time.After(timeout):
		return false
	}
}
