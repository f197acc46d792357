package machine

import (
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

// groupDirectories returns the directories of this process's control groups that have one of the controllers, and those
// of their ancestors, innermost first. root is the root of the file system. Inside a container, the path of a group may
// refer to the host's hierarchy. In that case, the inner directories do not exist, and the last one, the mount point
// itself, is the container's own group.
func groupDirectories(root fs.FS, controllers ...string) []string {
	const mount = "sys/fs/cgroup"
	text, err := fs.ReadFile(root, "proc/self/cgroup")
	if err != nil {
		return nil // no control groups
	}
	var dirs []string
	for line := range strings.Lines(string(text)) {
		// The format is "0::/path" in version 2, and "4:memory:/path" in version 1.
		parts := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(parts) != 3 {
			continue
		}
		base := mount
		for controller := range strings.SplitSeq(parts[1], ",") {
			if slices.Contains(controllers, controller) {
				base = path.Join(mount, controller)
			}
		}
		if parts[1] != "" && base == mount {
			continue // another controller
		}
		for dir := path.Clean("/" + parts[2]); ; dir = path.Dir(dir) {
			dirs = append(dirs, path.Join(base, dir))
			if dir == "/" {
				break
			}
		}
	}
	return dirs
}

// ThreadLimit returns the lowest limit that the control groups of this process set on processes and threads, or false
// if they set none.
func (m *Machine) ThreadLimit() (limit uint64, found bool) {
	for _, group := range groupDirectories(m.root, "pids") {
		if n, ok := readNumber(m.root, path.Join(group, "pids.max")); ok && (!found || n < limit) {
			limit, found = n, true
		}
	}
	return limit, found
}

// KillsWholeGroup reports whether the kernel kills all processes of the control group whenever it kills this process or
// a child for lack of memory.
func (m *Machine) KillsWholeGroup() bool {
	return slices.ContainsFunc(m.groups, func(group string) bool {
		n, _ := readNumber(m.root, path.Join(group, "memory.oom.group"))
		return n == 1
	})
}

// readNumber reads a file that contains one number. It returns false for anything else, including "max".
func readNumber(root fs.FS, name string) (uint64, bool) {
	text, err := fs.ReadFile(root, name)
	if err != nil {
		return 0, false
	}
	n, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
	return n, err == nil
}

// readField returns the number of a field in a file whose lines have the form "name number", such as memory.stat.
func readField(root fs.FS, name, field string) (uint64, bool) {
	text, err := fs.ReadFile(root, name)
	if err != nil {
		return 0, false
	}
	for line := range strings.Lines(string(text)) {
		if value, ok := strings.CutPrefix(line, field+" "); ok {
			n, err := strconv.ParseUint(strings.TrimSpace(value), 10, 64)
			return n, err == nil
		}
	}
	return 0, false
}
