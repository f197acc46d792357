//go:build !portable

package workerpool

import (
	"bufio"
	"bytes"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
)

// oomCounter detects out-of-memory kills in this process's cgroup. The count covers the whole cgroup, so it makes an
// out-of-memory kill of a given worker probable but not certain.
type oomCounter struct {
	file string // empty if the kernel provides no count

	mu   sync.Mutex
	seen int64 // kills accounted for; guarded by mu
}

func newOOMCounter() *oomCounter {
	c := &oomCounter{file: oomFile(os.DirFS("/"))}
	c.seen, _ = c.read()
	return c
}

// claim reports whether the kernel has counted a kill that is not yet attributed to a worker, and marks it as
// attributed.
func (c *oomCounter) claim() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, ok := c.read()
	if !ok || now <= c.seen {
		return false
	}
	c.seen++
	return true
}

func (c *oomCounter) read() (int64, bool) {
	if c.file == "" {
		return 0, false
	}
	b, err := os.ReadFile(c.file)
	if err != nil {
		return 0, false
	}
	return parseOOMKills(b)
}

// parseOOMKills finds the line "oom_kill N", the same in memory.events (cgroup v2) and memory.oom_control (v1).
func parseOOMKills(b []byte) (int64, bool) {
	for line := range bytes.Lines(b) {
		if number, ok := bytes.CutPrefix(bytes.TrimSpace(line), []byte("oom_kill ")); ok {
			n, err := strconv.ParseInt(string(number), 10, 64)
			return n, err == nil
		}
	}
	return 0, false
}

// oomFile finds the file that counts the out-of-memory kills in this process's cgroup. The cgroup's path is relative to
// the host, but in a container the mount starts at the container's own cgroup. So the full path is tried first, and
// then the root of the mount. If no cgroup has a count, the machine's count is used.
func oomFile(root fs.FS) string {
	if file := groupOOMFile(root); file != "" {
		return file
	}
	if file := "proc/vmstat"; countsKills(root, file) {
		return "/" + file
	}
	return ""
}

func groupOOMFile(root fs.FS) string {
	groups, err := root.Open("proc/self/cgroup")
	if err != nil {
		return ""
	}
	defer func() { _ = groups.Close() }() // Only read from.
	for scan := bufio.NewScanner(groups); scan.Scan(); {
		f := strings.SplitN(scan.Text(), ":", 3)
		if len(f) != 3 {
			continue
		}
		var mounts []string
		name := "memory.oom_control"
		switch {
		case strings.Contains(","+f[1]+",", ",memory,"):
			mounts = []string{"sys/fs/cgroup/memory"}
		case f[0] == "0" && f[1] == "":
			name, mounts = "memory.events", []string{"sys/fs/cgroup", "sys/fs/cgroup/unified"}
		}
		for _, mount := range mounts {
			for _, dir := range []string{filepath.Join(mount, f[2]), mount} {
				if file := filepath.Join(dir, name); countsKills(root, file) {
					return "/" + file
				}
			}
		}
	}
	return ""
}

func countsKills(root fs.FS, name string) bool {
	f, err := root.Open(name)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }() // Only read from.
	b, err := io.ReadAll(io.LimitReader(f, 64<<10))
	if err != nil {
		return false
	}
	_, ok := parseOOMKills(b)
	return ok
}
