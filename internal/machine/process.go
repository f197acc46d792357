package machine

import (
	"bytes"
	"io/fs"
	"path"
	"strconv"
	"strings"
	"time"
)

// ProcessUse is the CPU time and the memory that one process uses.
type ProcessUse struct {
	// CPU is the time that its threads have run since it started.
	CPU time.Duration
	// ChildrenCPU is that time for the subprocesses that it has reaped.
	ChildrenCPU time.Duration
	// Memory is its resident memory in bytes, without mapped files and shared memory.
	Memory uint64
}

// ProcessUse returns what a process uses. It returns false if the process has exited, or if the system does not report
// it.
func (m *Machine) ProcessUse(pid int) (ProcessUse, bool) {
	s, ok := m.stat(pid)
	if ok {
		s.use.Memory, _ = m.privateMemory(strconv.Itoa(pid))
	}
	return s.use, ok
}

// ReportsProcessMemory reports whether the system tells a process's private memory from its shared memory.
func (m *Machine) ReportsProcessMemory() bool {
	_, ok := m.privateMemory("self")
	return ok
}

func (m *Machine) privateMemory(pid string) (uint64, bool) {
	status, _ := fs.ReadFile(m.root, path.Join("proc", pid, "status")) // Without the file, the line is missing.
	return ProcBytes(status, "RssAnon:")
}

// Parent returns the parent of a process, which is 0 if it is outside this PID namespace. It returns false if the
// process has exited.
func (m *Machine) Parent(pid int) (int, bool) {
	s, ok := m.stat(pid)
	return s.parent, ok
}

// processStat is the part of /proc/PID/stat that this package uses.
type processStat struct {
	parent, group int
	use           ProcessUse // without the memory
}

func (m *Machine) stat(pid int) (processStat, bool) {
	// Without the file, there are too few fields.
	text, _ := fs.ReadFile(m.root, path.Join("proc", strconv.Itoa(pid), "stat"))
	// The format is "pid (name) state parent group …", and the name may contain any character. Fields 14 and 15 are the
	// user and the system time, and fields 16 and 17 are those of the children.
	fields := strings.Fields(string(text[bytes.LastIndexByte(text, ')')+1:]))
	if len(fields) < 15 {
		return processStat{}, false
	}
	field := func(number int) int {
		n, _ := strconv.Atoi(fields[number-3]) // Anything else counts as 0.
		return n
	}
	return processStat{parent: field(4), group: field(5), use: ProcessUse{
		CPU:         time.Duration(field(14)+field(15)) * tick,
		ChildrenCPU: time.Duration(field(16)+field(17)) * tick,
	}}, true
}

// CommandLine returns the arguments of a process as one line, with quotes where a shell needs them. It returns "" if
// the process has exited, or if the system does not report it.
func (m *Machine) CommandLine(pid int) string {
	// Without the file, the line is empty.
	text, _ := fs.ReadFile(m.root, path.Join("proc", strconv.Itoa(pid), "cmdline"))
	if text = bytes.TrimRight(text, "\x00"); len(text) == 0 {
		return ""
	}
	args := strings.Split(string(text), "\x00")
	for i, arg := range args {
		if arg == "" || strings.ContainsAny(arg, " \t\n'\"\\$`;&|<>()*?#") {
			args[i] = "'" + strings.ReplaceAll(arg, "'", `'\''`) + "'"
		}
	}
	return strings.Join(args, " ")
}
