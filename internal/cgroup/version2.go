package cgroup

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/mobula-dev/mobula/internal/machine"
)

const (
	subtreeFile = "cgroup.subtree_control"
	// threadWeight is the weight of an ordinary thread or group, and weightMax is the largest weight.
	threadWeight, weightMax = 100, 10_000
	// cpuWeight is the weight of one CPU among the node's groups. It lets the weights express 0.025 to 250 CPUs.
	cpuWeight = 40
)

// version2 implements version. All controllers share one hierarchy. A group other than the root can give controllers to
// the groups below it only while it has no processes itself.
type version2 struct{ layout }

// base returns the group in which the node has its directory.
func (v version2) base() string { return filepath.Dir(v.Memory) }

// controllers returns the controllers that the node needs, each after a prefix.
func (v version2) controllers(prefix string) string {
	if v.CPU == "" {
		return prefix + "memory"
	}
	return prefix + "memory " + prefix + "cpu"
}

// isRoot reports whether the base is the root of the machine's hierarchy.
func (v version2) isRoot() bool { return len(words(v.base(), "cgroup.type")) == 0 }

func (v version2) check(cfg Config) error {
	base := v.base()
	if err := mayWrite(base); err != nil {
		return err
	}
	for name := range strings.FieldsSeq(v.controllers("")) {
		if !slices.Contains(words(base, "cgroup.controllers"), name) {
			return fmt.Errorf("%s is not a group of version 2 with the controller %s", base, name)
		}
	}
	// A memory limit on a single task does not justify moving other processes, such as the user's shell.
	isForeign := func(pid int) bool { return isOutside(pid, cmp.Or(cfg.Driver, os.Getpid())) }
	if !cfg.Isolate && !v.isRoot() && slices.ContainsFunc(members(base), isForeign) {
		return fmt.Errorf("%s also has other processes than the node's, which only resource isolation moves", base)
	}
	return nil
}

// isOutside reports whether a process is neither the ancestor nor one of its descendants, and has not exited.
func isOutside(pid, ancestor int) bool {
	m := machine.This()
	for pid != ancestor {
		if pid == 0 {
			return true
		}
		var alive bool
		if pid, alive = m.Parent(pid); !alive {
			return false
		}
	}
	return false
}

func (v version2) arrange(cfg Config) error {
	top := v.Memory
	node, others := filepath.Join(top, nodeName), filepath.Join(top, othersName)
	workers := filepath.Join(top, workersName)
	err := cmp.Or(makeGroup(node), makeGroup(others), makeGroup(workers))
	if err == nil && (cfg.Isolate || !v.isRoot()) {
		err = move(os.Getpid(), node)
	}
	if err == nil && !v.isRoot() {
		err = moveAll(v.base(), others)
	}
	for _, dir := range []string{v.base(), top, workers} {
		if err == nil {
			err = write(dir, subtreeFile, v.controllers("+"))
		}
	}
	if err != nil || !cfg.Isolate {
		return err
	}
	if v.CPU != "" {
		err = cmp.Or(
			write(top, "cpu.weight", int(min(threadWeight*cfg.CPUs, weightMax))),
			v.setCPUs(node, cfg.ReservedCPUs),
			v.setCPUs(others, 1),
			v.setCPUs(workers, cfg.CPUs-cfg.ReservedCPUs),
		)
	}
	return cmp.Or(
		err,
		write(top, "memory.min", cfg.ReservedBytes),
		write(node, "memory.min", cfg.ReservedBytes),
		write(workers, "memory.max", cfg.MemoryBytes-cfg.ReservedBytes),
	)
}

func (v version2) leave() error {
	return cmp.Or(
		v.moveBack(filepath.Join(v.Memory, othersName), v.base()),
		v.moveBack(filepath.Join(v.Memory, nodeName), v.Home),
	)
}

// moveBack returns processes to their original group. That group refuses them while it gives controllers to its
// subgroups. If another node still needs those controllers, the processes go to that node's group "others" instead.
func (v version2) moveBack(from, to string) error {
	if err := moveAll(from, to); !errors.Is(err, unix.EBUSY) {
		return err
	}
	removeAbandoned(to)
	for _, top := range nodeDirs(to) {
		if top != v.Memory {
			heir := filepath.Join(top, othersName)
			if err := makeGroup(heir); err != nil && !errors.Is(err, fs.ErrExist) { // It is gone if its node has died.
				return err
			}
			return moveAll(from, heir)
		}
	}
	// The group had processes before the first node, so none of its controllers were enabled for subgroups then.
	for _, dir := range []string{v.Memory, to} {
		// The kernel accepts the name of a controller that is not enabled. An earlier node may have enabled cpu.
		if err := write(dir, subtreeFile, "-memory -cpu"); err != nil {
			return err
		}
	}
	return moveAll(from, to)
}

// setLimit also forbids swapping, because the group would swap instead of reaching its limit. It makes the kernel kill
// the whole group, so that a worker does not wait for a killed subprocess.
func (version2) setLimit(dir string, bytes uint64) error {
	swap := write(dir, "memory.swap.max", 0)
	if errors.Is(swap, fs.ErrNotExist) { // The kernel has no swap.
		swap = nil
	}
	return errors.Join(write(dir, "memory.max", bytes), write(dir, "memory.oom.group", 1), swap)
}

func (version2) setCPUs(dir string, cpus float64) error {
	return write(dir, "cpu.weight", int(min(max(cpuWeight*cpus, 1), weightMax)))
}

func (version2) sharedBytes(dir string) uint64 { return counter(dir, "memory.stat", "shmem") }

func (version2) killed(dir string) Kill {
	switch {
	case counter(dir, "memory.events", "oom_kill") == 0:
		return NotKilled
	case counter(dir, "memory.events", "oom") == 0:
		return MemoryShort
	default:
		return OverLimit
	}
}
