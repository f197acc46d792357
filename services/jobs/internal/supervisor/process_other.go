//go:build !linux || portable

package supervisor

import (
	"context"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"
)

// adoptOrphans does nothing, because only Linux has subreapers.
func adoptOrphans() {}

// awaitOrphans waits until the process group of leader is empty. The system's first process reaps its members.
func awaitOrphans(leader int) {
	for syscall.Kill(-leader, 0) == nil {
		time.Sleep(killInterval)
	}
}

// killWithSupervisor makes a shell kill the tree's process group if this process dies, because the node knows only the
// supervisor's group. The shell is an orphan in a session of its own. It reads a pipe, which gets a line when the tree
// is gone. An error kills the tree.
func killWithSupervisor(t *processTree) error {
	r, w, err := os.Pipe()
	if err == nil {
		defer r.Close() //nolint:errcheck // The shell has its own descriptor.
		go func() {
			<-t.gone
			_, _ = w.WriteString("\n") // It fails only if the shell has exited.
			_ = w.Close()
		}()
		watcher := exec.CommandContext(context.Background(), "/bin/sh", "-c",
			`{ read -r line <&3 || kill -s KILL -- "-$0"; } &`, strconv.Itoa(t.pid))
		watcher.ExtraFiles, watcher.SysProcAttr = []*os.File{r}, &syscall.SysProcAttr{Setsid: true}
		err = watcher.Run()
	}
	if err != nil {
		signalDescendants(t.pid, syscall.SIGKILL)
	}
	return err
}

// signalDescendants signals the process group of leader. Without /proc, processes that have left the group are not
// found.
func signalDescendants(leader int, signal syscall.Signal) {
	_ = syscall.Kill(-leader, signal) // The group may be empty.
}
