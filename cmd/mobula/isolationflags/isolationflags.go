// Package isolationflags has the flags of a node's resource isolation. They have the names of Ray's flags.
package isolationflags

import (
	"errors"
	"fmt"
	"path/filepath"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/internal/bytesize"
)

// The names of the flags. All others need Enable.
const (
	Enable = "enable-resource-isolation"
	CPU    = "system-reserved-cpu"
	Memory = "system-reserved-memory"
	Path   = "cgroup-path"
)

// Flags holds the values of the flags. They stay text until Isolation is called, because "ray start" accepts any
// values without Enable.
type Flags struct {
	enabled            bool
	cpus, memory, path string
}

// Add adds the flags to a command.
func (i *Flags) Add(cmd *cobra.Command) {
	f := cmd.Flags()
	f.BoolVar(&i.enabled, Enable, false,
		"give each worker its share of contended CPUs, and reserve CPUs and memory for the node (default: on if $"+
			agent.IsolationVariable+" is 1)")
	f.StringVar(&i.cpus, CPU, "",
		"with isolation: `number` of CPUs reserved for the node (default: 5 % of the CPUs, from 1 to 3)")
	f.StringVar(
		&i.memory,
		Memory,
		"",
		"with isolation: `size` of the memory reserved for the node (default: 10 % of the memory, from 500MiB to 10GiB)",
	)
	f.StringVar(&i.path, Path, "",
		"with isolation: `directory` of the control group, of version 2, in which the node creates its groups "+
			"(default: the node's own group)")
}

// Enabled reports whether the flag Enable was given.
func (i *Flags) Enabled() bool { return i.enabled }

// Isolation returns the settings. The node checks them against the machine.
func (i *Flags) Isolation(cmd *cobra.Command) (s agent.Isolation, err error) {
	s = agent.Isolation{Enabled: i.enabled}
	if cmd.Flags().Changed(CPU) {
		if s.ReservedCPUs, err = strconv.ParseFloat(i.cpus, 64); err != nil {
			return s, fmt.Errorf("--%s %q: want a number of CPUs, such as 1.5", CPU, i.cpus)
		}
	}
	if i.memory != "" {
		if s.ReservedBytes, err = bytesize.Parse(i.memory); err != nil {
			return s, fmt.Errorf("--%s %q: %w", Memory, i.memory, err)
		}
	}
	if cmd.Flags().Changed(CPU) && s.ReservedCPUs == 0 || i.memory != "" && s.ReservedBytes == 0 {
		return s, errors.New("--" + CPU + " and --" + Memory + " must be above 0")
	}
	if i.path != "" {
		s.CgroupPath, err = filepath.Abs(i.path)
	}
	return s, err
}
