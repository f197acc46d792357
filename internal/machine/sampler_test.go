package machine

import (
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"
)

func TestASamplingMachineSeesItsUseAtOnceAndANewLimitLater(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		root := fstest.MapFS{
			"proc/self/cgroup":             {Data: []byte("0::/\n")},
			"proc/meminfo":                 {Data: []byte("MemTotal: 1000 kB\nMemAvailable: 900 kB\n")},
			"sys/fs/cgroup/memory.max":     {Data: []byte("5000\n")},
			"sys/fs/cgroup/memory.current": {Data: []byte("100\n")},
		}
		m := New(root, 8).ForSampling()
		check := func(want Memory) {
			t.Helper()
			if got, err := m.Memory(); err != nil || got != want {
				t.Errorf("the memory is %v, %v, want %v", got, err, want)
			}
		}
		check(Memory{Used: 100, Total: 5000})
		root["sys/fs/cgroup/memory.current"].Data = []byte("200\n")
		root["sys/fs/cgroup/memory.high"] = &fstest.MapFile{Data: []byte("4000\n")}
		check(Memory{Used: 200, Total: 5000})
		time.Sleep(limitsAge)
		check(Memory{Used: 200, Total: 4000})
	})
}
