package cgroup

import (
	"errors"
	"os/exec"
	"syscall"
	"testing"
	"testing/synctest"
)

// startInGroup starts a process that runs until the test ends, and returns its id. With a leader of 0, the process
// leads a new process group.
func startInGroup(t *testing.T, leader int) int {
	t.Helper()
	cmd := exec.Command("sleep", "600")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: leader}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // It reports the kill.
	})
	return cmd.Process.Pid
}

// A test cannot pause the creation of a thread. A process that joins the group after the first call has the old
// priority too, so it takes the place of that thread.
func TestAThreadThatAppearsLateGetsTheLowerPriority(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		leader, done := startInGroup(t, 0), make(chan struct{})
		go func() {
			defer close(done)
			lowerPriority(leader)
		}()
		synctest.Wait()
		late := startInGroup(t, leader)
		<-done
		want, leaderErr := syscall.Getpriority(syscall.PRIO_PROCESS, leader)
		got, err := syscall.Getpriority(syscall.PRIO_PROCESS, late)
		if err := errors.Join(err, leaderErr); err != nil || got != want {
			t.Errorf("the late process has the priority %d, and the leader %d: %v", got, want, err)
		}
	})
}
