package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/mobula-dev/mobula/internal/platform"
	"github.com/mobula-dev/mobula/internal/takeover"
)

// Spawned is a node in a child process that stops when this process exits. The child runs this program's executable and
// calls ServeEmbedded.
type Spawned struct {
	dir     string
	starter *takeover.Starter
	cmd     *exec.Cmd
	ended   chan struct{}
}

// Spawn starts a node in a new temporary directory and returns when it is serving. If kept is true, the node serves any
// driver that connects to its directory, until Close. Otherwise it serves one driver, on Conn.
func Spawn(ctx context.Context, cfg Config, kept bool) (_ *Spawned, err error) {
	if cfg.Dir, err = os.MkdirTemp("", "mobula-node-"); err != nil {
		return nil, fmt.Errorf("create the node's directory: %w", err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.RemoveAll(cfg.Dir))
		}
	}()
	text, err := json.Marshal(cfg)
	if err != nil {
		return nil, fmt.Errorf("start a node: its settings: %w", err)
	}
	settings := map[string]string{EmbeddedSetting: string(text)}
	if kept {
		settings[KeptSetting] = "1"
	}
	// Not CommandContext: the node must outlive ctx until Close.
	p := &Spawned{dir: cfg.Dir, cmd: exec.Command(platform.Executable()), ended: make(chan struct{})}
	p.cmd.Args = []string{os.Args[0]}
	p.cmd.Stdout, p.cmd.Stderr = os.Stderr, os.Stderr
	// A terminal signals a whole process group. The driver decides what Ctrl-C means, because it may want to finish its
	// work.
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if p.starter, err = takeover.Prepare(p.cmd,
		takeover.Role{Kind: takeover.KindNode, Settings: settings}); err != nil {
		return nil, fmt.Errorf("start a node: %w", err)
	}
	err = p.cmd.Start()
	p.starter.Started()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start a node: %w", err), p.starter.Close())
	}
	go func() { // The node reports its own errors, so the exit status is not needed.
		defer close(p.ended)
		_ = p.cmd.Wait()
	}()
	if err := p.starter.Await(ctx, 0); err != nil {
		end, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		return nil, errors.Join(fmt.Errorf("start a node: %w", err), p.Close(end))
	}
	return p, nil
}

// Dir returns the node's directory, which is its address too.
func (p *Spawned) Dir() string { return p.dir }

// Conn returns the connection on which the node serves its driver.
func (p *Spawned) Conn() *net.UnixConn { return p.starter.Conn() }

// Close stops the node gracefully and removes its directory. If ctx is done first, it kills the node.
func (p *Spawned) Close(ctx context.Context) error {
	_ = p.starter.Close() // A session on Conn may have closed it already. The node takes this as the driver's exit.
	var err error
	select {
	case <-p.ended:
	case <-ctx.Done():
		err = errors.Join(errors.New("the node did not stop in time and was killed"), p.cmd.Process.Kill())
		<-p.ended
	}
	return errors.Join(err, os.RemoveAll(p.dir))
}

// Kill kills the node, which simulates the loss of its machine.
func (p *Spawned) Kill() error {
	err := p.cmd.Process.Kill()
	<-p.ended
	_ = p.starter.Close() // The other end is gone.
	return errors.Join(err, os.RemoveAll(p.dir))
}
