package raycmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/mobula-dev/mobula/agent/cluster"
	"github.com/mobula-dev/mobula/agent/raynode"
)

const symmetricHelp = `Run the same line on all machines to form a cluster, run one command on it, and stop it.

The machine that has the address starts the head. In a Slurm job, that must be the first node. The
head waits for --min-nodes nodes, runs the command with RAY_ADDRESS set, stops all nodes, and exits
with the command's status. The other machines run a member until then. No shell interprets the
words after "--".

  srun --nodes 4 --ntasks-per-node 1 \
    mobula ray symmetric-run --address "$head:6379" --min-nodes 4 -- python train.py`

const (
	// parentPoll is how often the head checks that the process that runs the command is still there.
	parentPoll = 500 * time.Millisecond
	// signalStatus plus the number of a signal is the exit status of a process that the signal has killed, as in a
	// shell.
	signalStatus = 128
)

// symmetricCommand holds the flags of "ray symmetric-run".
type symmetricCommand struct {
	nodeFlags
	address  string
	minNodes int
}

func newSymmetricRun(program Program) *cobra.Command {
	var c symmetricCommand
	cmd := &cobra.Command{
		Use:   "symmetric-run --address HOST:PORT [flags] -- COMMAND",
		Short: "Form a cluster, run a command on its head, and stop it",
		Long:  symmetricHelp,
		Args: func(cmd *cobra.Command, args []string) error {
			switch {
			case cmd.ArgsLenAtDash() != 0 || len(args) == 0:
				return errors.New(`put the command after "--"`)
			case c.minNodes < 1:
				return fmt.Errorf("--min-nodes %d: want at least 1", c.minNodes)
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error { return c.run(cmd, program, args) },
	}
	cmd.Flags().StringVar(&c.address, "address", "", "`host:port` of the head, the same on all machines")
	cmd.Flags().IntVar(&c.minNodes, "min-nodes", 1,
		"number of nodes, with the head, that must have joined before the command runs")
	c.register(cmd)
	return cmd
}

func (c *symmetricCommand) run(cmd *cobra.Command, program Program, command []string) error {
	head, err := raynode.ParseHeadAddress(c.address)
	if err != nil {
		return usage(cmd, fmt.Errorf("--address: %w", err))
	}
	isHead, err := head.IsThisNode(cmd.Context())
	if err != nil {
		return err
	}
	if !isHead {
		return c.runMember(cmd, program, head)
	}
	l, err := newLaunch(cmd, program, &c.nodeFlags, cmp.Or(c.ip, head.Host))
	if err == nil {
		err = l.asHead(head.Port)
	}
	if err != nil {
		return err
	}
	if l.inBackground() {
		return runWhileParentLives(cmd.Context(), l)
	}
	// A node kills the children of its process that are not its workers. So the head gets a process of its own, beside
	// the command.
	if err := l.detach(); err != nil {
		return err
	}
	return c.runOnHead(cmd, l.cfg.Node.Dir, command)
}

// runMember runs a member until the head stops it or is gone. Both count as success, because the head's process reports
// the result.
func (c *symmetricCommand) runMember(cmd *cobra.Command, program Program, head raynode.HeadAddress) error {
	l, err := newLaunch(cmd, program, &c.nodeFlags, c.ip)
	if err == nil {
		err = l.asMember(head, 0)
	}
	if err == nil {
		err = raynode.CheckHeadsJob(cmd.Context(), head, c.usablePassword(), c.joinTimeout)
	}
	if err == nil {
		err = l.run(cmd.Context())
	}
	if _, lost := errors.AsType[*cluster.LostError](err); lost {
		return nil
	}
	return err
}

// runWhileParentLives runs the head, and stops it if the process that started it is killed.
func runWhileParentLives(ctx context.Context, l *launch) error {
	ctx, cancel := context.WithCancel(ctx)
	parent, watched := os.Getppid(), make(chan struct{})
	go func() {
		defer close(watched)
		defer cancel()
		for os.Getppid() == parent && ctx.Err() == nil {
			select {
			case <-time.After(parentPoll):
			case <-ctx.Done():
			}
		}
	}()
	err := l.run(ctx)
	cancel()
	<-watched
	return err
}

// runOnHead runs the command once enough nodes have joined the head in a directory. It then stops the cluster.
func (c *symmetricCommand) runOnHead(cmd *cobra.Command, dir string, command []string) (err error) {
	ctx := cmd.Context()
	defer func() {
		if _, failed := raynode.StopDir(ctx, dir, gracePeriod); failed != nil {
			cmd.PrintErrln("Warning:", failed)
		}
	}()
	cluster, err := raynode.Dial(ctx, dir, "")
	if err != nil {
		return err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(ctx, gracePeriod)
		defer cancel()
		// A member that is not told stops when it loses its head.
		_ = cluster.StopOthers(ctx, "ray symmetric-run has finished")
		_ = cluster.Close() // Nothing is pending.
	}()
	waiting, cancel := context.WithTimeout(ctx, c.joinTimeout+callTimeout)
	defer cancel()
	head, err := cluster.Head(waiting)
	if err != nil {
		return err
	}
	if err := cluster.AwaitNodes(waiting, c.minNodes, c.joinTimeout); err != nil {
		return err
	}
	child := exec.Command(command[0], command[1:]...)
	child.Stdin, child.Stdout, child.Stderr = os.Stdin, os.Stdout, os.Stderr
	child.Env = append(os.Environ(), "RAY_ADDRESS="+head.String(), "MOBULA_ADDRESS="+dir)
	return runChild(child)
}

// runChild runs a process to its end, and passes signals on to it. If it fails, the error is an *ExitError with its
// status.
func runChild(child *exec.Cmd) error {
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	defer signal.Stop(signals)
	if err := child.Start(); err != nil {
		return fmt.Errorf("run the command: %w", err)
	}
	exited := make(chan error, 1)
	go func() { exited <- child.Wait() }()
	for {
		select {
		case s := <-signals:
			if s != syscall.SIGINT || !inForeground() { // A terminal has sent its Ctrl-C to the child too.
				_ = child.Process.Signal(s) // It may have exited.
			}
		case err := <-exited:
			failed, ok := errors.AsType[*exec.ExitError](err)
			if !ok {
				return err
			}
			if status, ok := failed.Sys().(syscall.WaitStatus); ok && status.Signaled() {
				return &ExitError{Status: signalStatus + int(status.Signal())}
			}
			return &ExitError{Status: failed.ExitCode()}
		}
	}
}

// inForeground reports whether this process is in the foreground of the terminal on its standard input.
func inForeground() bool {
	group, err := unix.IoctlGetInt(syscall.Stdin, unix.TIOCGPGRP)
	return err == nil && group == syscall.Getpgrp()
}
