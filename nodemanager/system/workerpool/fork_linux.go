//go:build !portable

package workerpool

import (
	"errors"
	"fmt"
	"math"
	"os"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/mobula-dev/mobula/internal/descriptor"
)

// A worker's OOM score is the node's score plus workerOOMScore, capped at maxOOMScore, so that the kernel prefers to
// kill workers. The score is relative because Kubernetes pods have their own scores, up to the maximum.
const workerOOMScore, maxOOMScore = 500, 1000

// fork starts the program and returns its PID. It runs on the forker's thread. If dieWithParent is false, the process
// outlives that thread.
func fork(p program, dieWithParent bool) (pid int, err error) {
	// A descriptor without close-on-exec, opened by a C library or inherited from the parent, must not reach a worker.
	// Kernels before 5.11 reject this call, but everything that Go opens is close-on-exec anyway.
	_ = unix.CloseRange(3, math.MaxUint32, unix.CLOSE_RANGE_CLOEXEC)
	err = descriptor.UseAll(p.files, func(files []int) (err error) {
		pid, err = forkWith(p, files, dieWithParent)
		return err
	})
	return pid, err
}

// forkWith implements fork, given the descriptor numbers of the program's files.
func forkWith(p program, files []int, dieWithParent bool) (pid int, err error) {
	fds := make([]uintptr, len(files))
	highest := 0
	for i, fd := range files {
		fds[i] = uintptr(fd)
		highest = max(highest, fd)
	}
	path := p.path
	if p.executable != nil {
		exe, err := dupAbove(p.executable, highest)
		if err != nil {
			return 0, err
		}
		defer func() { err = errors.Join(err, exe.Close()) }()
		number, err := descriptor.Publish(exe) // Only this function closes exe.
		if err != nil {
			return 0, err
		}
		path = "/proc/self/fd/" + strconv.Itoa(int(number))
	}
	sys := &syscall.SysProcAttr{Setpgid: true}
	if dieWithParent {
		sys.Pdeathsig = syscall.SIGKILL
	}
	pid, err = syscall.ForkExec(path, p.args, &syscall.ProcAttr{Dir: p.dir, Env: p.env, Files: fds, Sys: sys})
	if err != nil {
		return 0, fmt.Errorf("start program %q: %w", p.args[0], err)
	}
	if dieWithParent {
		raiseOOMScore(pid)
	}
	return pid, nil
}

// dupAbove duplicates the executable to a descriptor number that the child does not overwrite. Before exec, the child
// moves its files (at most five, including the error pipe) to the numbers just above the highest one, and then down to
// their final numbers.
func dupAbove(f *os.File, highest int) (*os.File, error) {
	const room = 16
	// The executable's job may finish and close f concurrently.
	fd, err := descriptor.Fcntl(f, unix.F_DUPFD_CLOEXEC, highest+room)
	if err != nil {
		return nil, fmt.Errorf("duplicate descriptor of executable: %w", err)
	}
	return os.NewFile(uintptr(fd), "executable"), nil
}

// raiseOOMScore makes the kernel prefer to kill a process. Raising a score needs no privilege. Errors are ignored,
// because the process may have exited and /proc may be read-only.
func raiseOOMScore(pid int) {
	own, _ := os.ReadFile("/proc/self/oom_score_adj")
	_ = os.WriteFile("/proc/"+strconv.Itoa(pid)+"/oom_score_adj", []byte(strconv.Itoa(oomScoreAbove(own))), 0)
}

// oomScoreAbove returns the score for workers, given the content of the node's oom_score_adj file. An unreadable score
// counts as 0.
func oomScoreAbove(own []byte) int {
	node, _ := strconv.Atoi(strings.TrimSpace(string(own)))
	return min(maxOOMScore, node+workerOOMScore)
}

// awaitExit waits until the child has exited, and returns a function that reaps it and returns its status. Until that
// function is called, the kernel does not reuse the child's PID or process group id. On kernels with pidfds (5.3 and
// later), awaitExit blocks only the goroutine and not a thread.
func awaitExit(pid int) (reap func() (unix.WaitStatus, error)) {
	if !pollExit(pid) {
		_ = waitid(pid) // An error means that there is no such child, which reap then reports.
	}
	return func() (unix.WaitStatus, error) {
		var status unix.WaitStatus
		for {
			_, err := unix.Wait4(pid, &status, 0, nil)
			if err == nil {
				return status, nil
			}
			if !errors.Is(err, unix.EINTR) {
				return 0, fmt.Errorf("reap process %d: %w", pid, err)
			}
		}
	}
}

// pollExit waits on a pidfd for the child to exit. It returns false if that does not work.
func pollExit(pid int) bool {
	fd, err := openPidfd(pid, unix.PidfdOpen)
	if err != nil {
		return false
	}
	f := os.NewFile(uintptr(fd), "pidfd")
	defer func() { _ = f.Close() }() // Nothing was written.
	conn, err := f.SyscallConn()
	if err != nil {
		return false
	}
	var failed error
	err = conn.Read(func(uintptr) bool {
		var ended bool
		ended, failed = hasExited(pid)
		return ended || failed != nil
	})
	return err == nil && failed == nil
}

// waitid blocks its thread until the child has exited.
func waitid(pid int) error {
	for {
		err := unix.Waitid(unix.P_PID, pid, nil, unix.WEXITED|unix.WNOWAIT, nil)
		if !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

// hasExited reports whether the child has exited, without reaping it.
func hasExited(pid int) (bool, error) {
	for {
		var info unix.Siginfo // Signo stays 0 while the child runs.
		err := unix.Waitid(unix.P_PID, pid, &info, unix.WEXITED|unix.WNOWAIT|unix.WNOHANG, nil)
		if !errors.Is(err, unix.EINTR) {
			return info.Signo != 0, err
		}
	}
}
