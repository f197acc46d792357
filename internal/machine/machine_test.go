package machine

import (
	"encoding/json"
	"os"
	"testing"
	"testing/fstest"
	"time"
)

// with returns a machine with eight CPUs and these files.
func with(files map[string]string) *Machine {
	root := fstest.MapFS{}
	for name, text := range files {
		root[name] = &fstest.MapFile{Data: []byte(text)}
	}
	return New(root, 8)
}

func TestLimitsOfControlGroupsCount(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("testdata/machines.json")
	if err != nil {
		t.Fatal(err)
	}
	var cases []struct {
		Name        string
		Files       map[string]string
		CPUs        float64
		Total, Used uint64
	}
	if err := json.Unmarshal(text, &cases); err != nil || len(cases) == 0 {
		t.Fatal(cases, err)
	}
	for _, c := range cases {
		m := with(c.Files)
		if got := m.CPUs(); got != c.CPUs {
			t.Errorf("%s: %v CPUs, want %v", c.Name, got, c.CPUs)
		}
		if got, err := m.MemoryLimit(); err != nil || got != c.Total {
			t.Errorf("%s: the limit is %d, %v, want %d", c.Name, got, err, c.Total)
		}
		if got, err := m.Memory(); err != nil || got != (Memory{Used: c.Used, Total: c.Total}) {
			t.Errorf("%s: the memory is %+v, %v, want %d of %d", c.Name, got, err, c.Used, c.Total)
		}
	}
}

func TestUnknownMemoryIsAssumedAndReported(t *testing.T) {
	t.Parallel()
	for _, files := range []map[string]string{
		nil, {"proc/meminfo": "MemFree: 1 kB\n"}, {"proc/meminfo": "MemTotal: lots\n"},
	} {
		if got, err := with(files).MemoryLimit(); err == nil || got != assumedMemory {
			t.Errorf("%q: %d, %v", files, got, err)
		}
	}
}

func TestCPUTimeIsThatOfTheGroupWithTheQuota(t *testing.T) {
	t.Parallel()
	const stat = "cpu 9 9 9 9 9 9 9 9 9 9\ncpu0 1 2 3 1000 1000 4 5 6 1000 1000\ncpu1 79 0 0 0 0 0 0 0 0 0\n" +
		"intr 1 2 3 4 5 6 7 8 9\n"
	for want, files := range map[CPUTime]map[string]string{
		{}:               nil,
		{time.Second, 2}: {"proc/stat": stat, "proc/self/cgroup": "0::/\n", "sys/fs/cgroup/cpu.stat": "usage_usec 7\n"},
		{7 * time.Microsecond, 0.5}: {
			"proc/stat":              stat,
			"proc/self/cgroup":       "0::/\n",
			"sys/fs/cgroup/cpu.stat": "usage_usec 7\n",
			"sys/fs/cgroup/cpu.max":  "1 2\n",
		},
		{7, 3}: {
			"proc/self/cgroup": "1:cpu,cpuacct:/\n", "sys/fs/cgroup/cpu/cpuacct.usage": "7\n",
			"sys/fs/cgroup/cpu/cpu.cfs_quota_us": "3\n", "sys/fs/cgroup/cpu/cpu.cfs_period_us": "1\n",
		},
	} {
		if got, ok := with(files).CPUTime(); got != want || ok != (files != nil) {
			t.Errorf("%q: %+v, %v, want %+v", files, got, ok, want)
		}
	}
}

func TestTrafficLeavesOutLoopback(t *testing.T) {
	t.Parallel()
	m := with(map[string]string{"proc/net/dev": `Inter-|   Receive |  Transmit
    lo: 500 1 0 0 0 0 0 0 500 1 0 0 0 0 0 0
  eth0:10 1 0 0 0 0 0 0 20 1 0 0 0 0 0 0
   ib0: 1 1 0 0 0 0 0 0 2 1 0 0 0 0 0 0
`})
	if got := m.Traffic(); got != (Traffic{Received: 11, Sent: 22}) {
		t.Errorf("got %+v", got)
	}
}

func TestAGroupThatIsKilledAsAWholeIsFound(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]bool{"1\n": true, "0\n": false, "": false} {
		m := with(map[string]string{"proc/self/cgroup": "0::/pod/node\n", "sys/fs/cgroup/pod/memory.oom.group": text})
		if got := m.KillsWholeGroup(); got != want {
			t.Errorf("memory.oom.group is %q, and the answer is %v", text, got)
		}
	}
}
