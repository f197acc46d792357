//go:build !portable

package oom

import (
	"os"
	"testing"
	"testing/fstest"
)

func TestUseReportsTheFullerOfMachineAndCgroup(t *testing.T) {
	t.Parallel()
	file := func(text string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(text)} }
	meminfo := file("MemTotal:  1000 kB\nMemFree: 1 kB\nMemAvailable:   600 kB\n")
	for _, c := range []struct {
		name        string
		files       fstest.MapFS
		used, total uint64
	}{
		{"the machine", fstest.MapFS{}, 400 << 10, 1000 << 10},
		{"a cgroup without a limit", fstest.MapFS{
			"proc/self/cgroup":               file("0::/a\n"),
			"sys/fs/cgroup/a/memory.max":     file("max\n"),
			"sys/fs/cgroup/a/memory.current": file("5\n"),
		}, 400 << 10, 1000 << 10},
		{"a cgroup that is nearly full", fstest.MapFS{
			"proc/self/cgroup":               file("0::/a/b\n"),
			"sys/fs/cgroup/a/memory.max":     file("1000\n"),
			"sys/fs/cgroup/a/memory.current": file("990\n"),
			"sys/fs/cgroup/a/memory.stat":    file("anon 1\ninactive_file 90\n"),
		}, 900, 1000},
		{"a cgroup that is full of reclaimable page cache", fstest.MapFS{ // 15 GiB in use, 47 GiB of cache, of 64
			"proc/self/cgroup":               file("0::/a\n"),
			"sys/fs/cgroup/a/memory.max":     file("64000\n"),
			"sys/fs/cgroup/a/memory.current": file("62000\n"),
			"sys/fs/cgroup/a/memory.stat":    file("anon 15000\ninactive_file 1000\nactive_file 35000\n"),
		}, 26000, 64000},
		{"a cgroup that is throttled by memory.high", fstest.MapFS{
			"proc/self/cgroup":               file("0::/a\n"),
			"sys/fs/cgroup/a/memory.max":     file("max\n"),
			"sys/fs/cgroup/a/memory.high":    file("1000\n"),
			"sys/fs/cgroup/a/memory.current": file("960\n"),
		}, 960, 1000},
		{"a cgroup that is less full than the machine", fstest.MapFS{
			"proc/self/cgroup":               file("0::/a\n"),
			"sys/fs/cgroup/a/memory.max":     file("1000\n"),
			"sys/fs/cgroup/a/memory.current": file("100\n"),
		}, 400 << 10, 1000 << 10},
		{"cgroup v1", fstest.MapFS{
			"proc/self/cgroup": file("4:memory:/x\n"),
			"sys/fs/cgroup/memory/x/memory.limit_in_bytes": file("1000\n"),
			"sys/fs/cgroup/memory/x/memory.usage_in_bytes": file("990\n"),
			"sys/fs/cgroup/memory/x/memory.stat":           file("total_inactive_file 10\ntotal_active_file 20\n"),
		}, 960, 1000},
		{"cgroup v1 without a limit", fstest.MapFS{
			"proc/self/cgroup": file("4:memory:/x\n"),
			"sys/fs/cgroup/memory/x/memory.limit_in_bytes": file("9223372036854771712\n"),
			"sys/fs/cgroup/memory/x/memory.usage_in_bytes": file("990\n"),
		}, 400 << 10, 1000 << 10},
	} {
		c.files["proc/meminfo"] = meminfo
		used, total, err := newProcSource(c.files).Use()
		if err != nil || used != c.used || total != c.total {
			t.Errorf("%s: %d of %d, error %v; want %d of %d", c.name, used, total, err, c.used, c.total)
		}
	}
	if _, _, err := newProcSource(fstest.MapFS{}).Use(); err == nil {
		t.Error("there is no error although /proc/meminfo is missing")
	}
}

func TestTheMemoryOfAProcessGroupIsThatOfItsProcesses(t *testing.T) {
	t.Parallel()
	file := func(text string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(text)} }
	const times = " 0 0 0 0 0 0 0 0 0 0"
	m := newProcSource(fstest.MapFS{
		"proc/10/stat":   file("10 (a) b) S 1 10 10 0" + times),
		"proc/10/status": file("RssAnon:\t 5 kB\nRssShmem:\t 99 kB\n"),
		"proc/11/stat":   file("11 (c) S 10 10 10 0" + times),
		"proc/11/status": file("RssAnon:\t 7 kB\n"),
		"proc/12/stat":   file("12 (d) S 1 12 12 0" + times),
		"proc/12/status": file("RssAnon:\t 9 kB\n"),
		"proc/13/stat":   file("nonsense"), "proc/meminfo": file(""),
	})
	if got := m.Groups([]int{10, 99}); got[10] != 12<<10 || got[99] != 0 || len(got) != 2 {
		t.Errorf("groups use %v", got)
	}
	if _, total, err := systemSource().Use(); err != nil || total == 0 {
		t.Errorf("this machine has %d bytes, error %v", total, err)
	}
	if own := os.Getpid(); systemSource().Groups([]int{own})[own] == 0 {
		t.Error("this process has no memory")
	}
}
