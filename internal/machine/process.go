package machine

import (
	"bytes"
	"io/fs"
	"path"
	"strconv"
	"strings"
	"time"
)

// ProcessUse is what one process uses.
type ProcessUse struct {
	// CPU is the time that its threads have run since it started.
	CPU time.Duration
	// Memory is its resident memory in bytes, without mapped files and shared memory.
	Memory uint64
}

// ProcessUse returns what a process uses. It returns false if the process has exited, or if the system does not report
// it.
func (m *Machine) ProcessUse(pid int) (ProcessUse, bool) {
	// Without the file, there are too few fields.
	stat, _ := fs.ReadFile(m.root, path.Join("proc", strconv.Itoa(pid), "stat"))
	// The format is "pid (name) state …", and the name may contain any character. The user and the system time are
	// fields 14 and 15.
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	if len(fields) < 13 {
		return ProcessUse{}, false
	}
	var use ProcessUse
	for _, field := range fields[11:13] {
		ticks, _ := strconv.ParseInt(field, 10, 64)
		use.CPU += time.Duration(ticks) * tick
	}
	if status, err := fs.ReadFile(m.root, path.Join("proc", strconv.Itoa(pid), "status")); err == nil {
		use.Memory, _ = ProcBytes(status, "RssAnon:")
	}
	return use, true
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
