//go:build !portable

package guard

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Process describes a process, as read from /proc.
type Process struct {
	PID, Parent, Group int
	// State is the kernel's state letter. 'Z' means that the process has exited and has not been reaped.
	State byte
}

// Scan lists the processes of this machine. Processes that exit during the scan may be missing.
func Scan() ([]Process, error) { return scan(func(int) bool { return true }) }

// Children lists the children of this process, without reaping them. It recognizes a child with one call of waitid,
// whereas reading a process's state would take ten system calls.
func Children() ([]Process, error) {
	var info unix.Siginfo
	return scan(func(pid int) bool {
		return !errors.Is(unix.Waitid(unix.P_PID, pid, &info, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT|unix.WALL, nil),
			unix.ECHILD)
	})
}

func scan(wanted func(pid int) bool) ([]Process, error) {
	dir, err := os.Open("/proc")
	if err != nil {
		return nil, fmt.Errorf("list processes: %w", err)
	}
	names, err := dir.Readdirnames(-1)
	if err := errors.Join(err, dir.Close()); err != nil {
		return nil, fmt.Errorf("list processes: %w", err)
	}
	procs := make([]Process, 0, len(names))
	for _, name := range names {
		pid, err := strconv.Atoi(name)
		if err != nil || !wanted(pid) {
			continue
		}
		if p, ok := Lookup(pid); ok {
			procs = append(procs, p)
		}
	}
	return procs, nil
}

// Lookup returns the process with the given pid, or false if it does not exist.
func Lookup(pid int) (Process, bool) {
	stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return Process{}, false
	}
	return parseStat(pid, stat)
}

// parseStat reads the state, the parent and the group. These fields follow the program's name, which may contain spaces
// and parentheses.
func parseStat(pid int, stat []byte) (Process, bool) {
	_, fields, ok := bytes.CutLast(stat, []byte(")"))
	if !ok {
		return Process{}, false
	}
	f := strings.Fields(string(fields))
	if len(f) < 3 || len(f[0]) != 1 {
		return Process{}, false
	}
	parent, err1 := strconv.Atoi(f[1])
	group, err2 := strconv.Atoi(f[2])
	return Process{PID: pid, Parent: parent, Group: group, State: f[0][0]}, err1 == nil && err2 == nil
}

// Mark returns the worker id with which the pool marked a process or one of its ancestors. It returns false if the
// process has no mark of this pool, or if its environment cannot be read.
func Mark(pid int, pool string) (worker string, ok bool) {
	prefix := EnvMark + "=" + pool + "/"
	for _, entry := range Environment(pid) {
		if w, found := strings.CutPrefix(entry, prefix); found {
			return w, true
		}
	}
	return "", false
}

// Environment returns the variables with which a process was started, or nil if they cannot be read.
func Environment(pid int) []string {
	env, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/environ")
	if err != nil {
		return nil
	}
	return strings.Split(string(env), "\x00")
}

// sweep kills the pool's processes until none remains or the deadline passes. A process that forks while it is killed
// may need a second round. sweep reports whether all processes are certainly gone.
func sweep(groups map[int]bool, pool string, deadline time.Time) bool {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for time.Now().Before(deadline) {
		for group := range groups {
			_ = syscall.Kill(-group, syscall.SIGKILL) // The group is usually empty by now.
		}
		procs, err := Scan()
		if err != nil {
			return false // Without /proc, processes outside the groups cannot be found.
		}
		left := leftovers(procs, groups, func(pid int) bool { _, ok := Mark(pid, pool); return ok })
		if len(left) == 0 {
			return true
		}
		for _, pid := range left {
			_ = syscall.Kill(pid, syscall.SIGKILL) // The process may have exited since the scan.
		}
		<-tick.C
	}
	return false
}

// leftovers returns the live processes that belong to the groups or are marked, and their descendants.
func leftovers(procs []Process, groups map[int]bool, marked func(pid int) bool) []int {
	toKill := make(map[int]bool)
	self := os.Getpid()
	for first, grown := true, true; grown; first = false {
		grown = false
		for _, p := range procs {
			if p.State == 'Z' || p.State == 'X' || p.PID == self || toKill[p.PID] {
				continue
			}
			if groups[p.Group] || toKill[p.Parent] || first && marked(p.PID) {
				toKill[p.PID], grown = true, true
			}
		}
	}
	pids := make([]int, 0, len(toKill))
	for pid := range toKill {
		pids = append(pids, pid)
	}
	return pids
}
