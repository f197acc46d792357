package machine

import (
	"bytes"
	"errors"
	"io/fs"
	"path"
	"strconv"
	"strings"
)

// assumedMemory is the memory in bytes of a machine that does not report any: a small development machine.
const assumedMemory = 8 << 30

// unlimited is a lower bound of what version 1 of control groups reports for no limit.
const unlimited = 1 << 60

// Memory is an amount of memory and its use, in bytes. Used leaves out the file cache and the kernel's own caches,
// because the kernel drops them before it kills or throttles a process.
type Memory struct{ Used, Total uint64 }

// MemoryLimit returns how many bytes this process may use: the machine's memory, or the lowest limit of its control
// groups. If the system does not report its memory, MemoryLimit assumes 8 GiB, and returns an error together with the
// result.
func (m *Machine) MemoryLimit() (uint64, error) {
	text, err := fs.ReadFile(m.root, "proc/meminfo")
	total, ok := ProcBytes(text, "MemTotal:")
	if !ok && m.total != nil {
		total, err = m.total()
		ok = err == nil
	}
	if !ok {
		total, err = assumedMemory, errors.Join(errors.New("/proc/meminfo has no MemTotal"), err)
	}
	for _, group := range m.groups {
		if limit, ok := m.groupLimit(group); ok {
			total = min(total, limit)
		}
	}
	return total, err
}

// HostMemory returns the memory of the whole machine, whatever the control groups allow.
func (m *Machine) HostMemory() (Memory, error) {
	text, err := fs.ReadFile(m.root, "proc/meminfo")
	if err != nil {
		return Memory{}, err
	}
	total, okTotal := ProcBytes(text, "MemTotal:")
	available, okAvailable := ProcBytes(text, "MemAvailable:")
	if !okTotal || !okAvailable || available > total {
		return Memory{}, errors.New("/proc/meminfo has no valid MemTotal and MemAvailable")
	}
	return Memory{Used: total - available, Total: total}, nil
}

// Memory returns the memory of the machine or control group that has the lowest limit.
func (m *Machine) Memory() (Memory, error) {
	return m.choose(func(a, b Memory) bool { return a.Total < b.Total })
}

// FullestMemory returns the memory of the machine or control group that has used the largest part of its limit.
func (m *Machine) FullestMemory() (Memory, error) {
	return m.choose(func(a, b Memory) bool {
		return float64(a.Used)/float64(a.Total) > float64(b.Used)/float64(b.Total)
	})
}

// choose returns the memory that sorts first according to before, among the machine and its limited control groups.
func (m *Machine) choose(before func(a, b Memory) bool) (Memory, error) {
	chosen, err := m.HostMemory()
	if err != nil {
		return Memory{}, err
	}
	for _, group := range m.groups {
		if memory, ok := m.groupMemory(group); ok && before(memory, chosen) {
			chosen = memory
		}
	}
	return chosen, nil
}

// groupLimit returns the memory limit of a control group, or false if it has none. Above memory.high the kernel
// throttles processes until they hardly run, so that counts as a limit too.
func (m *Machine) groupLimit(group string) (uint64, bool) {
	limit := uint64(unlimited)
	for _, file := range []string{"memory.max", "memory.high", "memory.limit_in_bytes"} {
		if n, ok := readNumber(m.root, path.Join(group, file)); ok && n > 0 {
			limit = min(limit, n)
		}
	}
	return limit, limit < unlimited
}

// groupMemory returns the limit of a control group and its use, or false if the group has no limit.
func (m *Machine) groupMemory(group string) (Memory, bool) {
	limit, ok := m.groupLimit(group)
	if !ok {
		return Memory{}, false
	}
	prefix := ""
	used, ok := readNumber(m.root, path.Join(group, "memory.current"))
	if !ok {
		prefix = "total_"
		used, ok = readNumber(m.root, path.Join(group, "memory.usage_in_bytes"))
	}
	for _, field := range []string{"inactive_file", "active_file"} {
		cache, _ := readField(m.root, path.Join(group, "memory.stat"), prefix+field)
		used -= min(used, cache)
	}
	return Memory{Used: used - min(used, m.kernelCaches(group)), Total: limit}, ok
}

// kernelCaches returns the reclaimable kernel memory of a control group, which is mostly the cache of file names and
// inodes. Version 1 reports only the sum of the group's kernel memory. The part of that sum that exceeds all
// unreclaimable kernel memory of the machine is certain to be reclaimable.
func (m *Machine) kernelCaches(group string) uint64 {
	if caches, ok := readField(m.root, path.Join(group, "memory.stat"), "slab_reclaimable"); ok {
		return caches
	}
	kernel, _ := readNumber(m.root, path.Join(group, "memory.kmem.usage_in_bytes"))
	text, _ := fs.ReadFile(m.root, "proc/meminfo") // Without the file, nothing counts as reclaimable.
	for _, name := range []string{"SUnreclaim:", "KernelStack:", "PageTables:"} {
		fixed, _ := ProcBytes(text, name)
		kernel -= min(kernel, fixed)
	}
	reclaimable, _ := ProcBytes(text, "SReclaimable:")
	return min(kernel, reclaimable)
}

// ProcBytes finds the line "name 123 kB" in a file of /proc, and returns its value in bytes.
func ProcBytes(text []byte, name string) (uint64, bool) {
	for line := range bytes.Lines(text) {
		if value, ok := bytes.CutPrefix(line, []byte(name)); ok {
			n, err := strconv.ParseUint(strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(string(value)), "kB")),
				10, 54)
			return n << 10, err == nil
		}
	}
	return 0, false
}
