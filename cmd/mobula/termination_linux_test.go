//go:build !portable

package main

import (
	"bufio"
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/mobula-dev/mobula/tests/framework/fixture"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// container is the binary as process 1 of a new PID namespace. Process 1 also has a child that it did not start, as it
// does after a "kubectl exec" has left a process behind. That orphan exits when its input is closed.
type container struct {
	unshare     *exec.Cmd
	orphanInput io.Closer
	stdout      *bufio.Reader
	stderr      strings.Builder // may be read after wait
	wait        func() int      // returns the exit status
}

// namespaceFlags returns the flags with which unshare creates a PID namespace. It skips the test if the system allows
// none.
func namespaceFlags(t *testing.T) []string {
	t.Helper()
	flags := []string{"--pid", "--fork", "--kill-child", "--mount-proc"}
	if out, err := exec.CommandContext(t.Context(), "unshare", append(flags, "true")...).CombinedOutput(); err != nil {
		t.Skipf("this user cannot create a PID namespace: %v: %s", err, out)
	}
	return flags
}

func startContainer(t *testing.T, args ...string) *container {
	t.Helper()
	inner := command(t.Context(), t, args...)
	ctx, cancel := context.WithTimeout(context.Background(), 5*waitLimit)
	script := []string{"sh", "-c", `exec 3<&0; cat <&3 >/dev/null & exec "$@" 3<&-`, "sh"}
	c := &container{
		unshare: exec.CommandContext(ctx, "unshare", slices.Concat(namespaceFlags(t), script, inner.Args)...),
	}
	c.unshare.Env, c.unshare.Stderr, c.unshare.WaitDelay = inner.Env, &c.stderr, waitLimit
	stdout, err := c.unshare.StdoutPipe()
	if err == nil {
		c.orphanInput, err = c.unshare.StdinPipe()
	}
	if err == nil {
		err = c.unshare.Start()
	}
	if err != nil {
		cancel()
		t.Fatal(err)
	}
	c.stdout = bufio.NewReader(stdout)
	c.wait = sync.OnceValue(func() int {
		_ = c.unshare.Wait() // The status is returned.
		return c.unshare.ProcessState.ExitCode()
	})
	t.Cleanup(func() {
		cancel()
		c.wait()
	})
	return c
}

// childrenOf returns the names of the children of a process, including zombies, by their ids.
func childrenOf(parent int) map[int]string {
	children := make(map[int]string)
	paths, _ := filepath.Glob("/proc/[0-9]*/stat") // The pattern is valid.
	for _, path := range paths {
		b, _ := os.ReadFile(path) // The process may have exited.
		stat := string(b)
		open, end := strings.Index(stat, " ("), strings.LastIndex(stat, ") ")
		if open > 0 && end > open && strings.Fields(stat[end+1:])[1] == strconv.Itoa(parent) {
			pid, _ := strconv.Atoi(stat[:open]) // It is the name of the directory.
			children[pid] = stat[open+2 : end]
		}
	}
	return children
}

func TestProcessOneReapsOrphansAndDrainsOnSIGTERM(t *testing.T) {
	t.Parallel()
	namespaceFlags(t)
	dir, err := fixture.NodeDir() // Not newDir: "mobula down" would read a process id of the other namespace.
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	var c *container
	head, end := busyMember(t, func(join []string) {
		c = startContainer(t, append(join, "--dir", dir, "--cpus", "1", "--gpus", "0", "--store-bytes", "64MiB",
			"--drain-timeout", "1h")...)
		if _, err := c.stdout.ReadString('\n'); err != nil {
			t.Fatalf("the node has exited with status %d: %s", c.wait(), &c.stderr)
		}
	})
	var one, orphan int
	for one = range childrenOf(c.unshare.Process.Pid) {
		for pid, name := range childrenOf(one) {
			if name == "cat" && alive(pid) {
				orphan = pid
			}
		}
	}
	if orphan == 0 {
		t.Fatal("the node has killed a process that is not its own")
	}
	if err := c.orphanInput.Close(); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "the orphan is reaped", func() bool { return childrenOf(one)[orphan] == "" })

	send(t, one, syscall.SIGTERM)
	awaitDraining(t, head)
	end()
	if status := c.wait(); status != 0 || !strings.Contains(c.stderr.String(), "the drain is complete") {
		t.Errorf("exit status %d\n%s", status, &c.stderr)
	}
}

func TestProcessOneDrainsByDefaultAndPassesOnTheExitStatus(t *testing.T) {
	t.Parallel()
	if c := startContainer(t, "up", "--cpus", "-1"); c.wait() != exitUsage {
		t.Errorf("a usage error: exit status %d\n%s", c.wait(), &c.stderr)
	}
	dir, err := fixture.NodeDir()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	c := startContainer(t, "up", "--dir", dir, "--no-dashboard", "--gpus", "0", "--store-bytes", "64MiB")
	if _, err := c.stdout.ReadString('\n'); err != nil {
		t.Fatalf("the node has exited with status %d: %s", c.wait(), &c.stderr)
	}
	for one := range childrenOf(c.unshare.Process.Pid) {
		send(t, one, syscall.SIGTERM)
	}
	if status := c.wait(); status != 0 || !strings.Contains(c.stderr.String(), "timeout=25s") {
		t.Errorf("exit status %d\n%s", status, &c.stderr)
	}
}
