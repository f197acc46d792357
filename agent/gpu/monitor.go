package gpu

import (
	"os"
	"os/exec"
	"strconv"
	"strings"

	"github.com/mobula-dev/mobula/nodemanager/pure/activity"
)

// Monitor says how to ask nvidia-smi for the load of a node's GPUs, and reads the answer.
type Monitor struct {
	program string
	count   int     // the node uses the first count visible GPUs
	visible *string // the value of CUDA_VISIBLE_DEVICES; nil if it is not set
}

// NewMonitor returns the monitor of the first count GPUs that this process may use. It returns false if nvidia-smi is
// not installed.
func NewMonitor(count int) (*Monitor, bool) {
	program, err := exec.LookPath("nvidia-smi")
	m := &Monitor{program: program, count: count}
	if visible, set := os.LookupEnv(Environment); set {
		m.visible = &visible
	}
	return m, err == nil
}

// Command returns the program and its arguments. It prints a line such as "GPU-…, 87, 1024, 81920" for each GPU, with
// the sizes in MiB.
func (m *Monitor) Command() (path string, args []string) {
	return m.program, []string{
		"--query-gpu=uuid,utilization.gpu,memory.used,memory.total", "--format=csv,noheader,nounits",
	}
}

// Parse returns the load of the node's GPUs. It returns false if a figure is missing, as it is for a MIG instance.
func (m *Monitor) Parse(output []byte) (activity.GPULoad, bool) {
	var devices []Device
	figures := make(map[string][]string)
	for line := range strings.Lines(string(output)) {
		if fields := strings.Split(strings.TrimSpace(line), ", "); len(fields) == 4 {
			devices, figures[fields[0]] = append(devices, Device{UUID: fields[0]}), fields[1:]
		}
	}
	if m.visible != nil {
		devices = Visible(devices, *m.visible)
	}
	var load activity.GPULoad
	for _, d := range devices[:min(len(devices), m.count)] {
		if figures[d.UUID] == nil {
			return activity.GPULoad{}, false
		}
		var n [3]uint64
		for i, text := range figures[d.UUID] {
			var err error
			if n[i], err = strconv.ParseUint(text, 10, 32); err != nil {
				return activity.GPULoad{}, false
			}
		}
		device := activity.DeviceLoad{
			UUID: d.UUID, Utilization: float64(n[0]) / 100, MemoryBytes: n[1] << 20, MemoryCapacityBytes: n[2] << 20,
		}
		load.Devices = append(load.Devices, device)
		load.Busy += device.Utilization
		load.MemoryBytes += float64(device.MemoryBytes)
		load.MemoryCapacityBytes += float64(device.MemoryCapacityBytes)
	}
	return load, len(devices) > 0
}
