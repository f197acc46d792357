//go:build !portable

package oom

import (
	"bytes"
	"io/fs"
	"os"
	"path"
	"runtime"
	"strconv"
	"strings"

	"github.com/mobula-dev/mobula/internal/machine"
)

// procSource reads /proc and the cgroups below the root of a file system.
type procSource struct {
	root    fs.FS
	machine *machine.Machine
}

func systemSource() Source { return newProcSource(os.DirFS("/")) }

func newProcSource(root fs.FS) *procSource {
	return &procSource{root: root, machine: machine.New(root, runtime.NumCPU())}
}

// Use implements Source.
func (m *procSource) Use() (used, total uint64, err error) {
	fullest, err := m.machine.FullestMemory()
	return fullest.Used, fullest.Total, err
}

// Groups implements Source. It counts the anonymous memory of a group's processes. Memory that they share with the
// object store belongs to the store.
func (m *procSource) Groups(pids []int) map[int]uint64 {
	sizes := make(map[int]uint64, len(pids))
	for _, pid := range pids {
		sizes[pid] = 0
	}
	entries, err := fs.ReadDir(m.root, "proc")
	if err != nil {
		return sizes
	}
	for _, e := range entries {
		if c := e.Name()[0]; c < '0' || c > '9' {
			continue
		}
		group, ok := groupOf(m.root, e.Name())
		if _, asked := sizes[group]; !ok || !asked {
			continue
		}
		if text, err := fs.ReadFile(m.root, path.Join("proc", e.Name(), "status")); err == nil {
			anonymous, _ := machine.ProcBytes(text, "RssAnon:")
			sizes[group] += anonymous
		}
	}
	return sizes
}

// groupOf returns the process group of a process.
func groupOf(root fs.FS, pid string) (int, bool) {
	text, err := fs.ReadFile(root, path.Join("proc", pid, "stat"))
	if err != nil {
		return 0, false // the process has exited
	}
	// The format is "pid (name) state parent group …", and the name may contain any character.
	fields := strings.Fields(string(text[bytes.LastIndexByte(text, ')')+1:]))
	if len(fields) < 3 {
		return 0, false
	}
	group, err := strconv.Atoi(fields[2])
	return group, err == nil
}
