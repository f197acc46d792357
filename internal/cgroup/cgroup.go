// Package cgroup limits the memory of workers, and divides contended CPUs among them. It uses control groups of version
// 2 or 1 where the node may create them. Elsewhere it only lowers the priority of workers.
//
// The groups of a node are all in one directory below the node's own group:
//
//	mobula-node-ID/node        the node, its guard and its zygotes
//	mobula-node-ID/others      the other processes of the node's own group, which version 2 does not let stay there
//	mobula-node-ID/workers/N   one worker and its subprocesses
//
// Without isolation, nothing is created until a worker has a memory limit, and only such workers get a group.
//
// The kernel's limit is only an additional safeguard, because the node always polls the memory of each limited worker.
// If a group cannot be created, the node therefore logs a warning and continues.
//
// A node that starts in the group "others" of another node puts its directory beside that node's. The node that exits
// first passes its processes on to the other's group "others".
//
// The node holds a file lock on its directory. Close removes the directory, and the node's guard does so after a crash.
// If both are killed, the next node in the same group removes the directories that nobody has locked.
package cgroup

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/mobula-dev/mobula/internal/platform"
)

// Variable is the environment variable that forbids control groups if it is "0".
const Variable = "MOBULA_CGROUPS"

// Way says how limits and shares are enforced.
type Way string

// The ways.
const (
	Version2 Way = "control groups of version 2"
	Version1 Way = "control groups of version 1"
	Polling  Way = "polling and priorities"
	// Version2WithoutCPU is the way of isolation in a group that lacks the controller cpu.
	Version2WithoutCPU Way = "control groups of version 2 for memory, and a lower priority for workers"
)

// Config says what a node asks for. The zero value asks only for the memory limits of single workers.
type Config struct {
	// Driver is the process of the program for which alone the node runs, or 0. The node may move it and its
	// descendants even without isolation.
	Driver int
	// Isolate puts every worker into a group, and reserves CPUs and memory for the node. The fields below need it.
	Isolate bool
	// Path is the directory of a group of version 2 that replaces the node's own group. It may be empty.
	Path string
	// CPUs is the number of CPUs of the machine or the container. ReservedCPUs is the part reserved for the node.
	CPUs, ReservedCPUs float64
	// MemoryBytes is the memory of the machine or the container. ReservedBytes is the part reserved for the node.
	MemoryBytes, ReservedBytes uint64
}

// Groups gives the workers of a node their groups. Its methods may be called from any goroutine.
type Groups interface {
	// New returns the group for a worker that is about to start, or nil if the worker needs none. A memoryLimit of 0
	// means no limit. New does no I/O.
	New(memoryLimit uint64) Group
	// Isolates reports Config.Isolate.
	Isolates() bool
	// Layout returns the argument with which another process can call CleanUp.
	Layout() string
	// Close removes all groups. The workers must have exited.
	Close() error
}

// Group is the group of one worker. Its methods do I/O, and may be called from any goroutine. Before Enter and after
// Remove, they do nothing.
type Group interface {
	// Enter creates the group with the share of one CPU, and moves a process into it. The process must lead its process
	// group, and must not be reaped during the call.
	Enter(pid int)
	// SetCPUs sets the worker's share of contended CPUs, if the node has isolation.
	SetCPUs(cpus float64)
	// AllowShared lets the worker write a segment of the object store in addition to its limit. The kernel charges such
	// memory to the process that writes it first. writable is the size of all its segments, including that one.
	AllowShared(segment, writable uint64)
	// Killed reports whether the kernel has killed a process of the group.
	Killed() Kill
	// Remove kills the group's remaining processes, removes the group, and returns the last result of Killed.
	Remove() Kill
}

// Kill says why the kernel has killed a process.
type Kill uint8

// The reasons for a kill.
const (
	// NotKilled means that the kernel has killed no process.
	NotKilled Kill = iota
	// OverLimit means that the group has reached its own memory limit.
	OverLimit
	// MemoryShort means that the machine, or a group around this one, has run out of memory.
	MemoryShort
)

// Probe returns the way that a node would use. For Polling, it also returns why control groups cannot be used. It
// changes nothing.
func Probe(cfg Config) (Way, error) {
	l, err := locate(cfg)
	if err == nil {
		err = l.version().check(cfg)
	}
	if err != nil {
		return Polling, err
	}
	if cfg.Isolate && l.CPU == "" {
		return Version2WithoutCPU, nil
	}
	return l.Way, nil
}

// Open returns the groups of a node. With isolation, it moves this process into a group. It fails only if Config.Path
// cannot be used.
func Open(cfg Config, log *slog.Logger) (Groups, error) {
	l, err := locate(cfg)
	t := &tree{cfg: cfg, log: log, layout: l, err: err}
	if !cfg.Isolate {
		return t, nil
	}
	if err := t.prepare(); err != nil && cfg.Path != "" {
		return nil, fmt.Errorf("use the control group %s: %w", cfg.Path, err)
	}
	return t, nil
}

// locate finds the place for the groups of this process.
//
// A supervisor that restarts a crashed node is still in that node's group "others", and so is the new node. The guard
// of the crashed node is about to move them back, so a node with isolation waits for that.
func locate(cfg Config) (layout, error) {
	l, err := readLayout(cfg)
	if err == nil && cfg.Isolate && l.Way == Version2 && awaitRemovalIfAbandoned(filepath.Dir(l.Home)) {
		l, err = readLayout(cfg)
	}
	if err != nil || l.Way != Version2 {
		return l, err
	}
	l = l.besideOtherNode()
	// Before version 252, systemd gives users no controller cpu. A group that the user has named must have it.
	if cfg.Path == "" && !slices.Contains(words(filepath.Dir(l.Memory), "cgroup.controllers"), "cpu") {
		l.CPU = ""
	}
	return l, nil
}

// readLayout returns the layout for the group in which this process is now.
func readLayout(cfg Config) (layout, error) {
	switch {
	case !platform.Linux:
		return layout{}, errors.New("only the back end for Linux has control groups")
	case os.Getenv(Variable) == "0":
		return layout{}, errors.New(Variable + " is 0")
	}
	groups, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return layout{}, err
	}
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return layout{}, err
	}
	return newLayout(cfg, string(groups), string(mounts))
}
