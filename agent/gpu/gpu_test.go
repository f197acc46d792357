package gpu

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/mobula-dev/mobula/nodemanager/pure/activity"
)

func names(devices []Device) []string {
	var out []string
	for _, d := range devices {
		out = append(out, d.Name)
	}
	return out
}

func TestTheDriversDirectoryTellsOfDevices(t *testing.T) {
	t.Parallel()
	file := func(text string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(text)} }
	root := fstest.MapFS{
		"proc/driver/nvidia/gpus/0000:0a:00.0/information": file(
			"Model: \t\t NVIDIA H200\nIRQ:   \t\t 16\nGPU UUID: \t GPU-aa\nDevice Minor: \t 3\n",
		),
		"proc/driver/nvidia/gpus/0000:01:00.0/information": file(
			"Model: NVIDIA A100-SXM4-80GB\nGPU UUID: GPU-bb\nDevice Minor: 0\n",
		),
		"proc/driver/nvidia/gpus/0000:02:00.0/information": file("Model: of another container\nDevice Minor: 1\n"),
		"proc/driver/nvidia/gpus/0000:03:00.0/information": file("nonsense\n"),
	}
	only := func(files ...string) func(string) bool {
		return func(file string) bool { return slices.Contains(files, file) }
	}
	want := []Device{{"NVIDIA A100-SXM4-80GB", "GPU-bb"}, {"NVIDIA H200", "GPU-aa"}}
	if got := fromProc(root, only("/dev/nvidia0", "/dev/nvidia3")); !slices.Equal(got, want) {
		t.Errorf("got %v", got)
	}
	if got := fromProc(fstest.MapFS{}, only("/dev/nvidia0")); got != nil {
		t.Errorf("without a driver got %v", got)
	}
	if got := fromProc(root, only()); got != nil {
		t.Errorf("a job without GPUs got %v", got)
	}
	// Slurm sets CUDA_VISIBLE_DEVICES=0 for a job with one GPU, wherever that GPU is on the bus.
	if got := Visible(fromProc(root, only("/dev/nvidia3")), "0"); !slices.Equal(got, want[1:]) {
		t.Errorf("a job with the last GPU got %v", got)
	}
}

func TestDeviceFileMustBeReadableAndWritable(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, mode := range []os.FileMode{0o600, 0o400, 0} {
		name := filepath.Join(dir, mode.String())
		if err := os.WriteFile(name, nil, mode); err != nil {
			t.Fatal(err)
		}
		f, err := os.OpenFile(name, os.O_RDWR, 0)
		if got := mayOpen(name); got != (err == nil) {
			t.Errorf("mayOpen is %v for mode %v, and opening gives %v", got, mode, err)
		}
		_ = f.Close() // The file is nil if it could not be opened.
	}
	if mayOpen(filepath.Join(dir, "missing")) {
		t.Error("a missing file may be opened")
	}
}

func TestTheListOfNvidiaSMIIsRead(t *testing.T) {
	t.Parallel()
	got := parseList(
		[]byte("GPU 0: NVIDIA H200 (UUID: GPU-aa)\n  MIG 1g.18gb     Device  0: (UUID: MIG-cc)\n" +
			"GPU 1: Tesla V100-SXM2-16GB (UUID: GPU-bb)\nnonsense\n"),
	)
	if want := []Device{{"NVIDIA H200", "GPU-aa"}, {"Tesla V100-SXM2-16GB", "GPU-bb"}}; !slices.Equal(got, want) {
		t.Errorf("got %v", got)
	}
}

func TestVisibleDevicesAreThoseThatTheVariableLeaves(t *testing.T) {
	t.Parallel()
	all := []Device{{"a", "GPU-aa1"}, {"b", "GPU-bb2"}, {"c", "GPU-cc3"}}
	for value, want := range map[string][]string{
		"":            nil,
		"-1":          nil,
		"NoDevFiles":  nil,
		"0":           {"a"},
		"2, 0":        {"c", "a"},
		"0,9,1":       {"a"},
		"1,1":         {"b"},
		"GPU-cc,0":    {"c", "a"},
		"GPU-":        {"a"},
		"GPU-xx":      nil,
		"MIG-1,MIG-2": {"a", "a"},
	} {
		if got := names(Visible(all, value)); !slices.Equal(got, want) {
			t.Errorf("%q leaves %q, want %q", value, got, want)
		}
	}
}

func TestTypesAreNamedAsProgramsAskForThem(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{
		"Tesla V100-SXM2-16GB":  "V100",
		"NVIDIA A100-SXM4-40GB": "A100",
		"NVIDIA H200":           "H200",
		"NVIDIA H100 80GB HBM3": "H100",
		"Tesla T4":              "T4",
		"NVIDIA RTX PRO 6000 Blackwell Server Edition": "RTX-PRO-6000",
		"NVIDIA GeForce RTX 5090":                      "GeForce-RTX-5090",
		"":                                             "",
		"NVIDIA L40S":                                  "L40S",
	} {
		if got := Type(name); got != want {
			t.Errorf("%q is of type %q, want %q", name, got, want)
		}
	}
}

func TestTheGPUsOfThisMachineAreFound(t *testing.T) {
	t.Parallel()
	program, err := exec.LookPath("nvidia-smi")
	if err != nil {
		t.Skip("this machine has no nvidia-smi to compare with, and so no GPU of NVIDIA")
	}
	out, err := exec.CommandContext(t.Context(), program, "-L").Output()
	if err != nil || !strings.HasPrefix(string(out), "GPU ") {
		t.Skipf("nvidia-smi lists no GPU: %v", err)
	}
	got, err := All(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	want := parseList(out)
	if len(got) != len(want) {
		t.Fatalf("found %v, nvidia-smi lists %v", got, want)
	}
	for i := range got {
		if got[i] != want[i] {
			t.Errorf("device %d is %v, nvidia-smi says %v", i, got[i], want[i])
		}
	}
	if _, set := os.LookupEnv(Environment); !set {
		if d, err := Detect(t.Context()); err != nil || len(d) != len(want) {
			t.Errorf("detected %v, error %v", d, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("GPU 0: NVIDIA H200 (UUID: GPU-aa)\n", "Model: x\nDevice Minor: 0\n", "0,GPU-aa,MIG-x")
	f.Fuzz(func(_ *testing.T, list, information, visible string) {
		devices := parseList([]byte(list))
		d, _ := parseInformation([]byte(information))
		for _, d := range Visible(append(devices, d), visible) {
			Type(d.Name)
		}
	})
}

// Until a GPU is first used the driver does not say its UUID, by which CUDA_VISIBLE_DEVICES may name it.
func TestAGPUThatSleepsIsFoundByItsUUID(t *testing.T) {
	t.Parallel()
	all := []Device{
		{"a", "GPU-????????-????-????-????-????????????"}, {"b", "GPU-????????-????-????-????-????????????"},
	}
	if !slices.ContainsFunc(all, lacksUUID) {
		t.Fatal("they seem to be awake")
	}
	named := []Device{{"a", "GPU-aa1"}, {"b", "GPU-bb2"}}
	if got := names(Visible(withUUIDs(all, named), "GPU-bb2")); !slices.Equal(got, []string{"b"}) {
		t.Errorf("got %q", got)
	}
	if got := withUUIDs(all, named[:1]); !slices.Equal(got, all) {
		t.Errorf("a list of other GPUs names these: %v", got)
	}
}

func TestAMissingFigureKeepsTheOthers(t *testing.T) {
	t.Parallel()
	const output = "GPU-a, [N/A], 1, 2\nGPU-b, 50, [N/A], [N/A]\n[Unknown Error], 9, 9, 9\n" +
		"GPU-d, [Not Supported], [Insufficient Permissions], 8\nGPU-e, 25, 3, 4\n"
	want := []activity.DeviceLoad{
		{UUID: "GPU-a", Utilization: activity.UnknownUtilization, MemoryBytes: 1 << 20, MemoryCapacityBytes: 2 << 20},
		{UUID: "GPU-b", Utilization: 0.5},
		{},
		{},
		{UUID: "GPU-e", Utilization: 0.25, MemoryBytes: 3 << 20, MemoryCapacityBytes: 4 << 20},
	}
	got, known := (&Monitor{count: 5}).Parse([]byte(output))
	if !known || !slices.Equal(got.Devices, want) || got.Busy != 0.75 || got.MemoryBytes != 4<<20 ||
		got.MemoryCapacityBytes != 6<<20 {
		t.Errorf("got %+v, %t", got, known)
	}
}

func TestTheLoadIsThatOfTheNodesGPUs(t *testing.T) {
	t.Parallel()
	const output = "GPU-aa, 50, 1, 10\nGPU-bb, 25, 2, 10\r\nGPU-cc, [N/A], 3, 10\nnonsense\n"
	for _, c := range []struct {
		monitor         Monitor
		busy, mebibytes float64 // 0 if the load is not known
	}{
		{Monitor{count: 2}, 0.75, 3},
		{Monitor{count: 1, visible: new("GPU-b,0")}, 0.25, 2},
		{Monitor{count: 3}, 0.75, 6},
		{Monitor{count: 2, visible: new("MIG-dd,1")}, 0.25, 2},
		{Monitor{count: 1, visible: new("MIG-dd")}, 0, 0},
		{Monitor{count: 1, visible: new("7")}, 0, 0},
	} {
		if got, known := c.monitor.Parse([]byte(output)); known != (c.busy > 0) || got.Busy != c.busy ||
			got.MemoryBytes != c.mebibytes*(1<<20) || known && len(got.Devices) != c.monitor.count {
			t.Errorf("%+v reads %+v, %t", c, got, known)
		}
	}
}
