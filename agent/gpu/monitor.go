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

// Parse returns the load of the node's GPUs, with each figure that is a number. nvidia-smi prints "[N/A]" for the
// utilization of a GPU in MIG mode, and for the memory of one that uses the machine's. It has no line for a MIG
// instance. Parse returns false if there is no figure at all.
func (m *Monitor) Parse(output []byte) (load activity.GPULoad, known bool) {
	var devices []Device
	figures := make(map[string][3]string)
	for line := range strings.Lines(string(output)) {
		if fields := strings.Split(strings.TrimSpace(line), ", "); len(fields) == 4 {
			devices = append(devices, Device{UUID: fields[0]})
			if strings.HasPrefix(fields[0], "GPU-") { // The UUID of a broken GPU can be missing too.
				figures[fields[0]] = [3]string(fields[1:])
			}
		}
	}
	if m.visible != nil {
		devices = Visible(devices, *m.visible)
	}
	for _, d := range devices[:min(len(devices), m.count)] {
		device := parseFigures(d.UUID, figures[d.UUID])
		known = known || device.UUID != ""
		load.Devices = append(load.Devices, device)
		load.Busy += max(device.Utilization, 0)
		load.MemoryBytes += float64(device.MemoryBytes)
		load.MemoryCapacityBytes += float64(device.MemoryCapacityBytes)
	}
	return load, known
}

// parseFigures returns the load of one GPU, or the zero value if nothing is known. The two sizes count only together.
func parseFigures(uuid string, figures [3]string) activity.DeviceLoad {
	percent, percentErr := strconv.ParseUint(figures[0], 10, 32)
	used, usedErr := strconv.ParseUint(figures[1], 10, 32)
	total, totalErr := strconv.ParseUint(figures[2], 10, 32)
	hasMemory := usedErr == nil && totalErr == nil
	if percentErr != nil && !hasMemory {
		return activity.DeviceLoad{}
	}
	d := activity.DeviceLoad{UUID: uuid, Utilization: activity.UnknownUtilization}
	if percentErr == nil {
		d.Utilization = float64(percent) / 100
	}
	if hasMemory {
		d.MemoryBytes, d.MemoryCapacityBytes = used<<20, total<<20
	}
	return d
}
