// Package machine reads how much memory and how many CPUs this process may use, and how much of them is in use. It
// takes the limits of control groups, version 1 or 2, into account, so the figures are right in a container and in a
// Slurm job.
//
// Python's mobula.ray._private.utils computes the same figures. The tests of both read testdata/machines.json.
package machine

import (
	"io/fs"
	"os"
	"runtime"

	"github.com/mobula-dev/mobula/internal/platform"
)

// Machine is a view of the machine from this process. Its methods read the current figures, and may be called from any
// goroutine.
type Machine struct {
	root fs.FS
	// affinity is the number of CPUs that the process may run on.
	affinity int
	// groups are the directories of the process's control groups, innermost first.
	groups []string
	// total returns the machine's memory on a system without /proc. It is nil on Linux.
	total func() (uint64, error)
}

// This returns the machine on which the process runs.
func This() *Machine {
	m := New(os.DirFS("/"), runtime.NumCPU())
	if !platform.Linux {
		m.total = platform.Memory
	}
	return m
}

// New returns the machine whose /proc and /sys are below root, for a process that may run on affinity CPUs.
func New(root fs.FS, affinity int) *Machine {
	return &Machine{root: root, affinity: affinity, groups: groupDirectories(root, "memory", "cpu")}
}
