package autoscaler

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mobula-dev/mobula/internal/descriptor"
	"github.com/mobula-dev/mobula/internal/lockholder"
	"github.com/mobula-dev/mobula/services/autoscaler/decision"
)

const (
	// localInterval is the pause between rounds. A local node starts in less time.
	localInterval = 200 * time.Millisecond
	// exitGrace is how long a local node may take to exit after each signal, and exitPoll how often that is checked.
	exitGrace, exitPoll = 10 * time.Second, 20 * time.Millisecond
)

// localProvider runs nodes as processes on this machine. They outlive the autoscaler.
//
// The output of a node goes to a log file that is locked through that very descriptor. So the lock is held exactly as
// long as the process lives, which a later autoscaler can check. A process id alone might belong to another program by
// then.
type localProvider struct {
	*launcher

	mu       sync.Mutex
	children map[string]*os.Process // guarded by mu; the processes that Terminate must reap
}

// Describe implements Provider.
func (p *localProvider) Describe() Description { return p.describe(localInterval) }

func (p *localProvider) logPath(name string) string { return filepath.Join(p.ledger.dir, name+".log") }

// List implements Provider.
func (p *localProvider) List(context.Context) (Inventory, error) {
	return p.inventory(func(e entry) string { return p.ended(e.Name) }), nil
}

// ended says how the process of an instance has ended. It returns "" unless that is certain.
func (p *localProvider) ended(name string) string {
	log, err := os.Open(p.logPath(name))
	if errors.Is(err, os.ErrNotExist) {
		return "its process was never started"
	} else if err != nil {
		return ""
	}
	defer log.Close() //nolint:errcheck // it was only read
	if descriptor.Flock(log, unix.LOCK_SH|unix.LOCK_NB) != nil {
		return ""
	}
	return "its process has exited" + tailOf(log)
}

// Launch implements Provider.
func (p *localProvider) Launch(ctx context.Context, group string, count int) error {
	return p.launch(ctx, group, count, cmp.Or(p.file.NodeDir, os.TempDir()), p.start)
}

func (p *localProvider) start(e *entry, g *fileGroup, t ticket) error {
	log, err := os.OpenFile(p.logPath(e.Name), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer log.Close() //nolint:errcheck // only the process writes to it
	if err := descriptor.Flock(log, unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return fmt.Errorf("lock %s: %w", log.Name(), err)
	}
	args := p.joinCommand(e, g, t)
	cmd := exec.Command(args[0], args[1:]...) //nolint:noctx // The node outlives the autoscaler.
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = p.file.dir, append(os.Environ(), tokenVariable+"="+t.token), log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	e.PID, p.children[e.Name] = cmd.Process.Pid, cmd.Process
	return nil
}

// Terminate implements Provider. It keeps the log of the group's last instance.
func (p *localProvider) Terminate(ctx context.Context, instance decision.Instance) error {
	e, known := p.ledger.find(instance.Name)
	if !known {
		return nil
	}
	if !p.stop(ctx, e, unix.SIGINT) && !p.stop(ctx, e, unix.SIGKILL) {
		return cmp.Or(ctx.Err(), fmt.Errorf("its process, which writes to %s, does not exit", p.logPath(e.Name)))
	}
	p.mu.Lock()
	child := p.children[e.Name]
	delete(p.children, e.Name)
	p.mu.Unlock()
	if child != nil {
		_ = child.Kill()    // It has closed its output, so it has exited or is about to.
		_, _ = child.Wait() // Its log says how it ended.
	}
	if err := os.RemoveAll(filepath.Join(e.NodeDir, e.Name)); err != nil {
		return err
	}
	if err := os.Rename(p.logPath(e.Name), p.logPath("last-"+e.Group)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return p.ledger.replace(e.Name)
}

// stop sends a signal to a node that still runs, and reports whether it has exited in time.
func (p *localProvider) stop(ctx context.Context, e entry, signal unix.Signal) bool {
	deadline := time.Now().Add(exitGrace)
	for sent := false; p.ended(e.Name) == ""; sent = true {
		if ctx.Err() != nil || time.Now().After(deadline) {
			return false
		}
		if !sent {
			_ = lockholder.Signal(p.logPath(e.Name), e.PID, signal) // The lock tells whether that has worked.
		}
		time.Sleep(exitPoll)
	}
	return true
}
