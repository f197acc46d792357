//go:build !portable

package oom

import (
	"io/fs"
	"os"
	"runtime"

	"github.com/mobula-dev/mobula/internal/machine"
)

// procSource reads /proc and the cgroups below the root of a file system.
type procSource struct{ machine *machine.Machine }

func systemSource() Source { return newProcSource(os.DirFS("/")) }

func newProcSource(root fs.FS) *procSource {
	return &procSource{machine: machine.New(root, runtime.NumCPU())}
}

// Use implements Source.
func (m *procSource) Use() (used, total uint64, err error) {
	fullest, err := m.machine.FullestMemory()
	return fullest.Used, fullest.Total, err
}

// Groups implements Source. It counts the anonymous memory of a group's processes and their descendants. Memory that
// they share with the object store belongs to the store.
func (m *procSource) Groups(pids []int) map[int]uint64 {
	uses, sizes := m.machine.FamilyMeter(0).Measure(pids), make(map[int]uint64, len(pids))
	for _, pid := range pids {
		sizes[pid] = uses[pid].Memory
	}
	return sizes
}
