//go:build !portable

package doctor

import (
	"testing"
	"testing/fstest"
)

func TestOnlyNVIDIAsDisplayControllersCountAsGPUs(t *testing.T) {
	t.Parallel()
	root := fstest.MapFS{}
	for address, device := range map[string][2]string{
		"0000:01:00.0": {"0x10de\n", "0x030200\n"}, "0000:02:00.0": {"0x10de\n", "0x030000\n"},
		"0000:02:00.1": {"0x10de\n", "0x040300\n"}, // the GPU's sound device
		"0000:03:00.0": {"0x8086\n", "0x030000\n"},
	} {
		root["sys/bus/pci/devices/"+address+"/vendor"] = &fstest.MapFile{Data: []byte(device[0])}
		root["sys/bus/pci/devices/"+address+"/class"] = &fstest.MapFile{Data: []byte(device[1])}
	}
	if got := gpusOnBus(root); got != 2 {
		t.Errorf("%d GPUs, want 2", got)
	}
}
