package cgroup

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
)

// version1 implements version. Each controller has its own hierarchy, and a group may have both processes and groups.
type version1 struct{ layout }

func (v version1) check(Config) error {
	for _, top := range v.tops() {
		if err := mayWrite(filepath.Dir(top)); err != nil {
			return err
		}
	}
	return nil
}

func (v version1) arrange(cfg Config) error {
	// Before Linux 5.11, a limit may cover only the group's own processes. The kernel refuses a needless change.
	_ = write(v.Memory, "memory.use_hierarchy", 1)
	for _, top := range v.tops() {
		if err := makeGroup(filepath.Join(top, workersName)); err != nil {
			return err
		}
	}
	if !cfg.Isolate {
		return nil
	}
	node := filepath.Join(v.CPU, nodeName)
	return cmp.Or(
		makeGroup(node),
		v.setCPUs(v.CPU, cfg.CPUs),
		v.setCPUs(node, cfg.ReservedCPUs),
		v.setCPUs(filepath.Join(v.CPU, workersName), cfg.CPUs-cfg.ReservedCPUs),
		write(filepath.Join(v.Memory, workersName), "memory.limit_in_bytes", cfg.MemoryBytes-cfg.ReservedBytes),
		move(os.Getpid(), node),
	)
}

func (v version1) leave() error {
	if v.CPU == "" {
		return nil
	}
	return moveAll(filepath.Join(v.CPU, nodeName), v.Home)
}

// setLimit also turns swapping off, because the group would swap instead of reaching its limit.
func (version1) setLimit(dir string, bytes uint64) error {
	return errors.Join(write(dir, "memory.limit_in_bytes", bytes), write(dir, "memory.swappiness", 0))
}

// setCPUs gives one CPU the weight of one ordinary thread.
func (version1) setCPUs(dir string, cpus float64) error {
	return write(dir, "cpu.shares", int(min(max(1024*cpus, 2), 1<<18)))
}

func (version1) sharedBytes(dir string) uint64 { return counter(dir, "memory.stat", "shmem") }

func (version1) killed(dir string) Kill {
	switch {
	case counter(dir, "memory.oom_control", "oom_kill") == 0:
		return NotKilled
	case slices.Equal(words(dir, "memory.failcnt"), []string{"0"}):
		return MemoryShort
	default:
		return OverLimit
	}
}
