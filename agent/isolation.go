package agent

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/mobula-dev/mobula/internal/bytesize"
	"github.com/mobula-dev/mobula/internal/cgroup"
	"github.com/mobula-dev/mobula/internal/machine"
	"github.com/mobula-dev/mobula/internal/platform"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// IsolationVariable is the environment variable that turns resource isolation on if it is "1".
const IsolationVariable = "MOBULA_RESOURCE_ISOLATION"

// The node's reservations have Ray's bounds and defaults.
const (
	reservedCPUsMin, reservedCPUsDefaultMax, reservedCPUsDivisor    = 1, 3, 20
	reservedBytesMin, reservedBytesDefaultMax, reservedBytesDivisor = 500 << 20, 10 << 30, 10
)

// subprocessSettle is how old a worker's subprocess must be before its memory counts.
const subprocessSettle = 50 * time.Millisecond

// Isolation says whether each worker gets its share of contended CPUs, and what is reserved for the node itself.
type Isolation struct {
	// Enabled turns resource isolation on, as IsolationVariable does. The other fields need one of the two.
	Enabled bool
	// CgroupPath is the absolute path of a control group of version 2, which replaces the node's own group.
	CgroupPath string
	// ReservedCPUs is the node's share of contended CPUs. 0 means 5 % of the CPUs, from 1 to 3.
	ReservedCPUs float64
	// ReservedBytes is the memory that workers cannot take. 0 means 10 % of the memory, from 500 MiB to 10 GiB.
	ReservedBytes uint64
}

// groups validates the settings, and applies the defaults for a machine. A default is at most half of the machine.
func (i Isolation) groups(cpus float64, memory uint64) (cgroup.Config, error) {
	switch variable := os.Getenv(IsolationVariable); {
	case variable != "" && variable != "0" && variable != "1":
		return cgroup.Config{}, fmt.Errorf("%s=%q: want 0 or 1", IsolationVariable, variable)
	case i == Isolation{} && variable != "1":
		return cgroup.Config{}, nil
	case !i.Enabled && variable != "1":
		return cgroup.Config{}, errors.New("a cgroup path and reservations for the system need resource isolation")
	case i.CgroupPath != "" && !filepath.IsAbs(i.CgroupPath):
		return cgroup.Config{}, fmt.Errorf("the cgroup path %q is not absolute", i.CgroupPath)
	case i.ReservedCPUs != 0 && !(i.ReservedCPUs >= reservedCPUsMin && i.ReservedCPUs < cpus):
		return cgroup.Config{}, fmt.Errorf("%v CPUs are reserved for the system: want at least %d, and less than the "+
			"%v that the machine or container has", i.ReservedCPUs, reservedCPUsMin, cpus)
	case i.ReservedBytes != 0 && (i.ReservedBytes < reservedBytesMin || i.ReservedBytes >= memory):
		return cgroup.Config{}, fmt.Errorf("%s of memory are reserved for the system: want at least %s, and less than "+
			"the %s that the machine or container has", bytesize.Format(i.ReservedBytes),
			bytesize.Format(reservedBytesMin), bytesize.Format(memory))
	}
	return cgroup.Config{
		Isolate: true, Path: i.CgroupPath, CPUs: cpus, MemoryBytes: memory,
		ReservedCPUs: cmp.Or(i.ReservedCPUs,
			min(max(cpus/reservedCPUsDivisor, reservedCPUsMin), reservedCPUsDefaultMax, cpus/2)),
		ReservedBytes: cmp.Or(i.ReservedBytes,
			min(max(memory/reservedBytesDivisor, reservedBytesMin), reservedBytesDefaultMax, memory/2)),
	}, nil
}

// Check returns why a node on this machine would refuse the settings, or nil. It changes nothing.
func (i Isolation) Check() error {
	m := machine.This()
	memory, _ := m.MemoryLimit() // A node assumes this size despite the error.
	cfg, err := i.groups(m.CPUs(), memory)
	if err != nil || cfg.Path == "" {
		return err
	}
	if _, err := cgroup.Probe(cfg); err != nil {
		return fmt.Errorf("use the control group %s: %w", cfg.Path, err)
	}
	return nil
}

// openGroups opens the control groups of the workers, and takes the node's reservation from what workers may use.
func (a *Agent) openGroups(c *capacity) error {
	m := machine.This()
	memory, _ := m.MemoryLimit() // The node has warned of the error, and assumes this size.
	cfg, err := a.cfg.Isolation.groups(m.CPUs(), memory)
	if err != nil {
		return err
	}
	cfg.Driver = a.cfg.driver
	if a.groups, err = cgroup.Open(cfg, a.log); err != nil || !cfg.Isolate {
		return err
	}
	if a.cfg.Memory == 0 {
		c.request.Memory -= min(c.request.Memory, int64(cfg.ReservedBytes))
	}
	// The monitor must act before the kernel does, because it chooses the better victim.
	if threshold := c.memory.WithDefaults().Threshold; threshold < 1 {
		c.memory.Threshold = min(threshold, 1-float64(cfg.ReservedBytes)/float64(memory))
	}
	return nil
}

// processMeter returns the meter of the workers' processes, or nil if the system does not report their memory.
func processMeter() kernel.ProcessMeter {
	if m := machine.This(); platform.Linux && m.ReportsProcessMemory() {
		return m.FamilyMeter(subprocessSettle)
	}
	return nil
}
