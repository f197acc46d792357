package cgroup

import (
	"errors"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// niceStep is the amount by which the nice value of a worker without a group is raised. At 10, a thread of the node
// gets nine times as much CPU time as a thread of a worker.
const niceStep, niceMax = 10, 19

// threadCreation is the time that a worker gets to finish creating a thread. A very busy machine may need longer.
const threadCreation = 20 * time.Millisecond

// group implements Group.
type group struct {
	tree  *tree
	name  string
	limit uint64 // 0 means none

	mu      sync.Mutex
	dirs    []string // see layout.workerDirs; nil while the group does not exist; guarded by mu
	granted uint64   // the size of all segments that AllowShared has allowed; guarded by mu
}

// Enter implements Group.
func (g *group) Enter(pid int) {
	hasShare := false
	if g.tree.prepare() == nil {
		err := g.create(pid)
		if errors.Is(err, unix.ESRCH) { // The process has exited.
			return
		}
		g.tree.warn(err)
		hasShare = err == nil && g.tree.layout.CPU != ""
	}
	if g.tree.cfg.Isolate && !hasShare {
		lowerPriority(pid)
	}
}

func (g *group) create(pid int) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.dirs = g.tree.layout.workerDirs(g.name)
	var errs []error
	for _, dir := range g.dirs {
		errs = append(errs, makeGroup(dir))
	}
	errs = append(errs, g.setLimit(0), g.setCPUs(1))
	for _, dir := range g.dirs {
		errs = append(errs, move(pid, dir))
	}
	return errors.Join(errs...)
}

// SetCPUs implements Group.
func (g *group) SetCPUs(cpus float64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.tree.warn(g.setCPUs(cpus))
}

func (g *group) setCPUs(cpus float64) error {
	if g.dirs == nil || g.tree.layout.CPU == "" {
		return nil
	}
	return g.tree.layout.version().setCPUs(g.dirs[len(g.dirs)-1], cpus)
}

// AllowShared implements Group.
func (g *group) AllowShared(segment, writable uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.granted = max(g.granted+segment, writable)
	g.tree.warn(g.setLimit(writable))
}

// setLimit sets the group's limit to the worker's own limit plus an allowance for shared memory. The allowance includes
// the shared memory that is already charged, because a segment that the store has freed stays charged until its last
// reader unmaps it. The worker's other shared memory must still count against its limit, so the allowance never exceeds
// the total that the store has granted.
func (g *group) setLimit(shared uint64) error {
	if g.dirs == nil || g.limit == 0 {
		return nil
	}
	v := g.tree.layout.version()
	return v.setLimit(g.dirs[0], g.limit+min(shared+v.sharedBytes(g.dirs[0]), g.granted))
}

// Killed implements Group.
func (g *group) Killed() Kill {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.dirs == nil {
		return NotKilled
	}
	return g.tree.layout.version().killed(g.dirs[0])
}

// Remove implements Group.
func (g *group) Remove() Kill {
	killed := g.Killed()
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, dir := range g.dirs {
		g.tree.warn(killAndRemove(dir))
	}
	g.dirs = nil
	return killed
}

// lowerPriority gives all threads of a process group a lower priority than this process has. Their new threads and
// subprocesses inherit that priority.
//
// Linux misses a thread that is being created at that moment, because the thread has copied the old priority and is not
// listed yet. So the call is repeated after a pause.
func lowerPriority(leader int) {
	nice := min(ownNice()+niceStep, niceMax)
	// The calls need no privilege, so they fail only if the process has exited or has an even lower priority.
	_ = unix.Setpriority(unix.PRIO_PGRP, leader, nice)
	time.Sleep(threadCreation)
	_ = unix.Setpriority(unix.PRIO_PGRP, leader, nice)
}

// ownNice returns the nice value of this process.
func ownNice() int {
	n, err := unix.Getpriority(unix.PRIO_PROCESS, 0)
	switch {
	case err != nil:
		return 0
	case runtime.GOOS == "linux": // Linux's system call returns 20 - nice, to avoid negative results.
		return 20 - n
	default:
		return n
	}
}
