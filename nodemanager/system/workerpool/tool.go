package workerpool

import (
	"bytes"
	"context"
	"os/exec"
	"time"
)

// StartTool starts a program that is not a worker. The caller must call wait once, in place of cmd.Wait. With
// Config.OwnProcess, other code must start programs in this way, because the pool would kill or reap them as orphans.
func (p *Pool) StartTool(cmd *exec.Cmd) (wait func() error, err error) {
	if err := p.children.startTool(cmd); err != nil {
		return nil, err
	}
	return func() error { return p.children.awaitTool(cmd) }, nil
}

// Output runs a program with StartTool, and returns its standard output.
//
// If ctx is done, Output kills the program and returns ctx's error. It does not wait for the exit, which a device
// driver can delay forever.
func (p *Pool) Output(ctx context.Context, path string, args ...string) ([]byte, error) {
	var output bytes.Buffer
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Stdout, cmd.WaitDelay = &output, time.Second
	wait, err := p.StartTool(cmd)
	if err != nil {
		return nil, err
	}
	exited := make(chan error, 1)
	go func() { exited <- wait() }()
	select {
	case err := <-exited:
		return output.Bytes(), err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (c *children) startTool(cmd *exec.Cmd) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	err := cmd.Start()
	if err == nil {
		c.tools[cmd.Process.Pid]++
	}
	return err
}

func (c *children) awaitTool(cmd *exec.Cmd) error {
	pid, err := cmd.Process.Pid, cmd.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.tools[pid]--; c.tools[pid] == 0 {
		delete(c.tools, pid)
	}
	return err
}
