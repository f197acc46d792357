package gpu

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"

	"github.com/mobula-dev/mobula/internal/accelerator"
)

// DetectAMD returns the AMD GPUs that this process may use, in the order in which HIP numbers them. The name of each is
// its accelerator type, or empty for an unknown product.
func DetectAMD() []Device { return visibleAMD(fromKFD(os.DirFS("/"), mayOpen), os.LookupEnv) }

// visibleAMD applies ROCm's variables. HIP selects among the GPUs that ROCR_VISIBLE_DEVICES leaves, by its own variable
// or else by CUDA's.
func visibleAMD(devices []Device, lookup func(string) (string, bool)) []Device {
	if value, set := lookup("ROCR_VISIBLE_DEVICES"); set {
		devices = Visible(devices, value)
	}
	hip, hipSet := lookup(accelerator.AMD)
	cuda, cudaSet := lookup(accelerator.NVIDIA)
	if len(devices) > 0 && (hipSet || cudaSet) {
		devices = Visible(devices, cmp.Or(hip, cuda))
	}
	return devices
}

// fromKFD reads the topology of AMD's compute driver, which lists CPUs and GPUs, and returns the GPUs whose device
// files may be opened.
func fromKFD(root fs.FS, mayOpen func(file string) bool) []Device {
	const dir, amd = "sys/class/kfd/kfd/topology/nodes", 0x1002
	entries, err := fs.ReadDir(root, dir)
	if err != nil || !mayOpen("/dev/kfd") {
		return nil
	}
	var devices []Device
	for i := range entries { // The entries are numbered from 0, and their names would sort 10 before 2.
		text, err := fs.ReadFile(root, fmt.Sprintf("%s/%d/properties", dir, i))
		if err != nil {
			continue // The device control group hides the GPUs of other containers.
		}
		properties := make(map[string]uint64)
		for line := range strings.Lines(string(text)) {
			name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
			properties[name], _ = strconv.ParseUint(value, 10, 64) // Anything else counts as 0.
		}
		if properties["vendor_id"] == amd && properties["simd_count"] > 0 &&
			mayOpen(fmt.Sprintf("/dev/dri/renderD%d", properties["drm_render_minor"])) {
			devices = append(devices, Device{
				Name: amdTypes[properties["device_id"]], UUID: fmt.Sprintf("GPU-%016x", properties["unique_id"]),
			})
		}
	}
	return devices
}

// amdTypes maps PCI device ids to the accelerator types that programs for Ray request.
var amdTypes = map[uint64]string{
	0x66a1: "AMD-Instinct-MI50",
	0x738c: "AMD-Instinct-MI100",
	0x740f: "AMD-Instinct-MI210",
	0x7408: "AMD-Instinct-MI250X",
	0x740c: "AMD-Instinct-MI250X-MI250",
	0x74a0: "AMD-Instinct-MI300A",
	0x74a1: "AMD-Instinct-MI300X-OAM",
	0x74a9: "AMD-Instinct-MI300X-HF",
	0x74a2: "AMD-Instinct-MI308X-OAM",
	0x74a5: "AMD-Instinct-MI325X-OAM",
	0x75a0: "AMD-Instinct-MI350X-OAM",
	0x75a3: "AMD-Instinct-MI355X-OAM",
}
