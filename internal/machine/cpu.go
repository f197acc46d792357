package machine

import (
	"io/fs"
	"math"
	"path"
	"strconv"
	"strings"
	"time"
)

// cpuSteps is the number of units into which a node divides a CPU.
const cpuSteps = 10_000

// tick is the unit of /proc/stat on every architecture that Go supports.
const tick = 10 * time.Millisecond

// CPUs returns how many CPUs this process may use: those of its affinity, or the lowest quota of its control groups,
// which may be a fraction. The result is at least 1, because a task asks for one CPU by default and could not run
// otherwise.
func (m *Machine) CPUs() float64 {
	cpus, _ := m.lowestQuota()
	return max(1, math.Round(cpus*cpuSteps)/cpuSteps)
}

// CPUTime is the time that some CPUs have been busy.
type CPUTime struct {
	// Busy is the sum over the CPUs, since an arbitrary start.
	Busy time.Duration
	// CPUs is how fast Busy can grow, in seconds per second.
	CPUs float64
}

// CPUTime returns the time used by the control group whose quota limits this process, or else by the whole machine. It
// returns false if the system reports neither.
func (m *Machine) CPUTime() (CPUTime, bool) {
	if quota, group := m.lowestQuota(); group != "" {
		if us, ok := readField(m.root, path.Join(group, "cpu.stat"), "usage_usec"); ok {
			return CPUTime{Busy: time.Duration(us) * time.Microsecond, CPUs: quota}, true
		}
		if ns, ok := readNumber(m.root, path.Join(group, "cpuacct.usage")); ok {
			return CPUTime{Busy: time.Duration(ns), CPUs: quota}, true
		}
	}
	text, _ := fs.ReadFile(m.root, "proc/stat") // Without the file, no CPU is counted.
	var t CPUTime
	for line := range strings.Lines(string(text)) {
		// The fields are "cpuN", user, nice, system, idle, iowait, irq, softirq and steal. The line "cpu" has the sums.
		fields := strings.Fields(line)
		if len(fields) < 9 || fields[0] == "cpu" || !strings.HasPrefix(fields[0], "cpu") {
			continue
		}
		t.CPUs++
		for _, i := range []int{1, 2, 3, 6, 7, 8} {
			ticks, _ := strconv.ParseInt(fields[i], 10, 64)
			t.Busy += time.Duration(ticks) * tick
		}
	}
	return t, t.CPUs > 0
}

// lowestQuota returns the lowest quota in CPUs and its control group. If no quota is below the affinity, it returns the
// affinity and "".
func (m *Machine) lowestQuota() (cpus float64, group string) {
	cpus = float64(m.affinity)
	for _, g := range m.groups {
		if quota, ok := m.groupQuota(g); ok && quota < cpus {
			cpus, group = quota, g
		}
	}
	return cpus, group
}

// groupQuota returns how many CPUs a control group may use, or false if it has no quota.
func (m *Machine) groupQuota(group string) (float64, bool) {
	// A group without a quota has "max" or -1, which are read as 0.
	var quota, period uint64
	if text, err := fs.ReadFile(m.root, path.Join(group, "cpu.max")); err == nil {
		q, p, _ := strings.Cut(strings.TrimSpace(string(text)), " ")
		quota, _ = strconv.ParseUint(q, 10, 63)
		period, _ = strconv.ParseUint(p, 10, 63)
	} else {
		quota, _ = readNumber(m.root, path.Join(group, "cpu.cfs_quota_us"))
		period, _ = readNumber(m.root, path.Join(group, "cpu.cfs_period_us"))
	}
	if quota == 0 || period == 0 {
		return 0, false
	}
	return float64(quota) / float64(period), true
}
